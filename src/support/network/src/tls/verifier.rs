//! Certificate validation. A certificate is trusted if it chains to a CA in the CA file or, as in etcd, is itself in
//! that file.

use super::version1::upgrade;
use super::{Revocations, provider};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use std::sync::Arc;
use x509_parser::prelude::{ExtendedKeyUsage, FromDer, X509Certificate};

/// Verifies the certificates of clients or of servers, depending on `V`.
#[derive(Debug)]
pub struct Verifier<V: ?Sized> {
    /// Verifies chains; `None` if the file holds no CA.
    chains: Option<Arc<V>>,
    /// The certificates in the file.
    listed: Vec<CertificateDer<'static>>,
    revocations: Revocations,
    /// Issuer hints sent to clients for choosing a certificate.
    issuers: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier<dyn ClientCertVerifier> {
    /// Verifies clients against the certificates of a CA file and revocation lists.
    ///
    /// # Errors
    /// A revocation list is malformed.
    pub fn of_clients(
        trusted: &[CertificateDer<'static>],
        lists: &[CertificateRevocationListDer<'static>],
    ) -> Result<Self, VerifierBuilderError> {
        Verifier::new(trusted, lists, |roots| {
            let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
            builder.with_crls(lists.to_vec()).build()
        })
    }
}

impl Verifier<WebPkiServerVerifier> {
    /// Verifies servers against the certificates of a CA file and revocation lists.
    ///
    /// # Errors
    /// A revocation list is malformed.
    pub fn of_servers(
        trusted: &[CertificateDer<'static>],
        lists: &[CertificateRevocationListDer<'static>],
    ) -> Result<Self, VerifierBuilderError> {
        Verifier::new(trusted, lists, |roots| {
            let builder = WebPkiServerVerifier::builder_with_provider(roots, provider());
            builder.with_crls(lists.to_vec()).build()
        })
    }
}

impl<V: ?Sized> Verifier<V> {
    fn new(
        trusted: &[CertificateDer<'static>],
        lists: &[CertificateRevocationListDer<'static>],
        chains: impl FnOnce(Arc<RootCertStore>) -> Result<Arc<V>, VerifierBuilderError>,
    ) -> Result<Self, VerifierBuilderError> {
        let (mut roots, mut listed, mut issuers) = (RootCertStore::empty(), Vec::new(), Vec::new());
        for der in trusted {
            let Ok((_, certificate)) = X509Certificate::from_der(der) else {
                continue;
            };
            listed.push(der.clone());
            // webpki lets every trust anchor sign, so a client that is listed as CA:FALSE could name itself root.
            if matches!(certificate.basic_constraints(), Ok(Some(found)) if !found.value.ca) {
                issuers.push(certificate.issuer().as_raw().to_vec().into());
            } else {
                issuers.push(certificate.subject().as_raw().to_vec().into());
                roots.add_parsable_certificates([der.clone()]);
            }
        }
        let chains = (!roots.is_empty()).then(|| chains(Arc::new(roots)));
        Ok(Verifier {
            chains: chains.transpose()?,
            listed,
            revocations: Revocations::of(lists),
            issuers,
            algorithms: provider().signature_verification_algorithms,
        })
    }

    /// Whether the certificate itself is in the CA file; an error if it is, but may not be used.
    fn is_listed(
        &self,
        certificate: &CertificateDer<'_>,
        now: UnixTime,
        has_purpose: fn(&ExtendedKeyUsage<'_>) -> bool,
    ) -> Result<bool, Error> {
        if !self.listed.contains(certificate) {
            return Ok(false);
        }
        // Rejects unknown critical extensions.
        ParsedCertificate::try_from(&upgrade(certificate))?;
        let parsed = X509Certificate::from_der(certificate);
        let (_, parsed) = parsed.map_err(|_| CertificateError::BadEncoding)?;
        let usage = parsed.extended_key_usage();
        let usage = usage.map_err(|_| CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let fault = if now < parsed.validity().not_before.timestamp() {
            CertificateError::NotValidYet
        } else if now > parsed.validity().not_after.timestamp() {
            CertificateError::Expired
        } else if usage.is_some_and(|usage| !usage.value.any && !has_purpose(usage.value)) {
            CertificateError::InvalidPurpose
        } else {
            return Ok(true);
        };
        Err(fault.into())
    }

    /// The certificates that the lists revoke.
    pub fn revocations(&self) -> &Revocations {
        &self.revocations
    }

    fn check_revocations<'a>(
        &self,
        certificate: &'a CertificateDer<'a>,
        intermediates: &'a [CertificateDer<'a>],
    ) -> Result<(), CertificateError> {
        let mut chain = std::iter::once(certificate).chain(intermediates);
        if chain.any(|link| self.revocations.contains(link)) {
            return Err(CertificateError::Revoked);
        }
        Ok(())
    }

    fn chains(&self) -> Result<&V, CertificateError> {
        let chains = self.chains.as_deref();
        chains.ok_or(CertificateError::UnknownIssuer)
    }
}

/// The methods that both traits have: the proof that the other side holds the certificate's private key.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, &upgrade(certificate), signature, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, &upgrade(certificate), signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier<dyn ClientCertVerifier> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_revocations(certificate, intermediates)?;
        if self.is_listed(certificate, now, |usage| usage.client_auth)? {
            return Ok(ClientCertVerified::assertion());
        }
        let chains = self.chains()?;
        chains.verify_client_cert(&upgrade(certificate), intermediates, now)
    }

    handshake_signatures!();
}

impl ServerCertVerifier for Verifier<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_revocations(certificate, intermediates)?;
        let upgraded = upgrade(certificate);
        if self.is_listed(certificate, now, |usage| usage.server_auth)? {
            verify_server_name(&ParsedCertificate::try_from(&upgraded)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        let chains = self.chains()?;
        chains.verify_server_cert(&upgraded, intermediates, name, ocsp_response, now)
    }

    handshake_signatures!();
}
