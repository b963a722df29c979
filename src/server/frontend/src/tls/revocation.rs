//! Revocation checks for open connections: revoking a certificate also closes the connections that use it.

use network::tls::{Verifier, certificate_id};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error};
use std::sync::Arc;
use tokio::sync::watch;

/// The current client certificate verifier; `None` if client certificates are not required.
pub(super) type ClientVerifier = Option<Arc<Verifier<dyn ClientCertVerifier>>>;

/// Watches a connection's peer certificate for revocation.
#[derive(Debug, Default)]
pub struct RevocationWatch(Option<Presented>);

#[derive(Debug)]
struct Presented {
    chain: Vec<CertificateDer<'static>>,
    /// The handshake time. Verification uses it, so that later expiry does not close the connection.
    at: UnixTime,
    verifier: watch::Receiver<ClientVerifier>,
}

impl RevocationWatch {
    /// Watches `chain`. `verifier` must have been subscribed to before the handshake verified it.
    pub(super) fn new(
        chain: Option<&[CertificateDer<'static>]>,
        verifier: watch::Receiver<ClientVerifier>,
    ) -> RevocationWatch {
        RevocationWatch(chain.map(|chain| Presented {
            chain: chain.to_vec(),
            at: UnixTime::now(),
            verifier,
        }))
    }

    /// The id of the watched certificate, if there is one.
    pub fn certificate_id(&self) -> Option<Arc<str>> {
        certificate_id(self.0.as_ref()?.chain.first()?).map(Arc::from)
    }

    /// Resolves when the certificate is revoked; never if there is none. Cancel-safe.
    pub async fn revoked(&mut self) {
        let Some(presented) = &mut self.0 else {
            return std::future::pending().await;
        };
        while presented.verifier.changed().await.is_ok() {
            if presented.is_revoked() {
                return;
            }
        }
        std::future::pending().await
    }
}

impl Presented {
    fn is_revoked(&mut self) -> bool {
        let verifier = self.verifier.borrow_and_update().clone();
        let (Some(verifier), Some((leaf, intermediates))) = (verifier, self.chain.split_first())
        else {
            return false;
        };
        let result = verifier.verify_client_cert(leaf, intermediates, self.at);
        matches!(
            result,
            Err(Error::InvalidCertificate(CertificateError::Revoked))
        )
    }
}
