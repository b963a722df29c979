//! Mutual TLS between brokers without certificates to distribute. Each run of a broker generates a certificate, and
//! registers its hash with the center. A peer is therefore trusted exactly if the center has admitted it to this
//! cluster, which a certificate authority (CA) that several clusters share could not establish.

use std::io;
use std::sync::Arc;

use network::Connector;
use network::tls::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
};
use sha2::{Digest, Sha256};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const NAME: &str = "broker";

/// The self-signed certificate of one run of a broker.
pub(crate) struct Identity {
    /// The SHA-256 hash of the certificate in hexadecimal, which is registered with the center.
    pub(crate) key: String,
    certificate: Arc<SingleCertAndKey>,
    acceptor: TlsAcceptor,
}

fn key_of(certificate: &CertificateDer<'_>) -> String {
    const_hex::encode(Sha256::digest(certificate))
}

impl Identity {
    pub(crate) fn generate() -> io::Result<Identity> {
        let made =
            rcgen::generate_simple_self_signed([NAME.to_owned()]).map_err(io::Error::other)?;
        let certificate = network::tls::identity(
            vec![made.cert.der().clone()],
            PrivatePkcs8KeyDer::from(made.signing_key.serialize_der()).into(),
        )?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(io::Error::other)?
            .with_client_cert_verifier(Arc::new(AnyKey))
            .with_cert_resolver(certificate.clone());
        server.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Identity {
            key: key_of(made.cert.der()),
            certificate,
            acceptor: Arc::new(server).into(),
        })
    }

    /// Performs the server's handshake, and returns the connection with the key that the client has proven to have. The
    /// caller must check that key.
    pub(crate) async fn accept(
        &self,
        connection: TcpStream,
    ) -> io::Result<(TlsStream<TcpStream>, String)> {
        let connection = self.acceptor.accept(connection).await?;
        let certificate = connection
            .get_ref()
            .1
            .peer_certificates()
            .and_then(<[_]>::first);
        let key = key_of(certificate.ok_or(io::ErrorKind::PermissionDenied)?);
        Ok((connection, key))
    }

    /// Makes a connector accept only the server with this key.
    pub(crate) fn secure(&self, connector: Connector, key: &str) -> io::Result<Connector> {
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(OneKey(key.to_owned())))
            .with_client_cert_resolver(self.certificate.clone());
        connector.tls(config, Some(NAME))
    }
}

/// The methods that both verifiers share. They check that the peer has the private key of its certificate.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("brokers use TLS 1.3".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(
                message,
                certificate,
                signature,
                &provider().signature_verification_algorithms,
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            provider()
                .signature_verification_algorithms
                .supported_schemes()
        }
    };
}

/// Accepts any client certificate, so that the handshake only proves the key. The key is checked against the layout
/// afterwards, and again once the follower has named its registration.
#[derive(Debug)]
struct AnyKey;

impl ClientCertVerifier for AnyKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

/// Accepts only the server certificate with this key.
#[derive(Debug)]
struct OneKey(String);

impl ServerCertVerifier for OneKey {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if key_of(certificate) == self.0 {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(Error::General(
                "another program than that broker has its address".to_owned(),
            ))
        }
    }

    handshake_signatures!();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_side_proves_its_key() {
        let [leader, follower, impostor] = [(); 3].map(|()| Identity::generate().unwrap());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        for (server, proven) in [(&leader, Some(&follower.key)), (&impostor, None)] {
            let mut connector = follower
                .secure(
                    Connector::new(&address, std::time::Duration::from_secs(60)),
                    &leader.key,
                )
                .unwrap();
            let accepting = async { server.accept(listener.accept().await?.0).await };
            let (connected, accepted) = tokio::join!(
                tower::Service::call(&mut connector, Default::default()),
                accepting
            );
            assert_eq!(connected.is_ok(), proven.is_some());
            assert_eq!(accepted.as_ref().ok().map(|(_, key)| key), proven);
        }
    }
}
