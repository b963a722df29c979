//! TLS between members. Both sides show a certificate of the authority of members, and each is checked against the
//! number of the member that it belongs to: a member cannot pose as another, whatever else it knows.

use super::kept::Kept;
use super::names::MemberNames;
use super::validity::Validity;
use super::{Error, Socket, Standing, accepting, provider};
use crate::config::TlsFiles;
use network::tls::Verifier;
use replica::{Encryption, Revocation, Securing};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, ServerConfig,
    SignatureScheme,
};
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Offered in every handshake. A peer port ignores it and a client port rejects it, which tells the two apart.
const PROTOCOL: &[u8] = b"placement-peer";

#[derive(Debug)]
struct Configs {
    accepting: Arc<ServerConfig>,
    connecting: Arc<ClientConfig>,
    joining: Arc<ClientConfig>,
}

/// TLS of the links between members; cheap to clone.
#[derive(Clone, Debug)]
pub struct Peers {
    kept: Arc<Kept<Configs>>,
    names: MemberNames,
}

impl Peers {
    pub(super) fn open(files: &TlsFiles, names: MemberNames) -> Result<Peers, Error> {
        Ok(Peers {
            kept: Arc::new(Kept::open(files, make)?),
            names,
        })
    }

    /// Connects as this node. `to` is the member that must answer, or 0 for a node that joins and knows no numbers
    /// yet: any certificate of the authority will do then, which signs nobody but members. Give it a deadline.
    ///
    /// # Errors
    /// Whoever answers is another one, or does not speak TLS.
    pub async fn connect(&self, stream: TcpStream, to: u64) -> io::Result<Socket> {
        let configs = self.kept.current();
        let config = match to {
            0 => &configs.joining,
            _ => &configs.connecting,
        };
        let name = self.names.of(to).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(config));
        let stream = connector.connect(name, stream).await.map_err(explained)?;
        Ok(Socket::Tls(Box::new(stream.into())))
    }

    /// Lets somebody in who has a certificate of the authority. Give it a deadline.
    ///
    /// # Errors
    /// It has none, or does not speak TLS.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Socket> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.kept.current().accepting));
        let stream = acceptor.accept(stream).await.map_err(explained)?;
        Ok(Socket::Tls(Box::new(stream.into())))
    }

    /// Whether the other side, who has shown this certificate, is the member that it says it is.
    ///
    /// # Errors
    /// Why not.
    pub fn check(
        &self,
        certificate: Option<&CertificateDer<'_>>,
        member: u64,
    ) -> Result<(), String> {
        let certificate = certificate.ok_or("it has shown no certificate")?;
        self.names.check(certificate, member)
    }

    /// Whether the certificate at the other end of a connection is taken back while it lasts.
    pub fn standing(&self, socket: &Socket) -> Standing {
        let mut judge = self.kept.judge();
        // The files may have changed since the handshake: the first look is at once.
        judge.mark_changed();
        Standing::new(socket.certificates(), judge)
    }

    pub(super) fn validity(&self) -> Validity {
        self.kept.validity()
    }

    pub(super) fn renew(&self) -> Option<Result<(), Error>> {
        self.kept.renew()
    }
}

impl Encryption for Peers {
    fn connect(&self, stream: TcpStream, to: u64) -> Securing<'_> {
        Box::pin(Peers::connect(self, stream, to))
    }

    fn accept(&self, stream: TcpStream) -> Securing<'_> {
        Box::pin(Peers::accept(self, stream))
    }

    fn check(&self, certificate: Option<&CertificateDer<'_>>, member: u64) -> Result<(), String> {
        Peers::check(self, certificate, member)
    }

    fn revocation(&self, socket: &Socket) -> Revocation {
        let mut standing = self.standing(socket);
        Box::pin(async move { standing.revoked().await })
    }
}

/// Names the cause and the remedy of a failed handshake.
fn explained(error: io::Error) -> io::Error {
    match network::tls::cause(&error) {
        Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            io::Error::other(
                "this is a gRPC or HTTP port, not a peer port: use the member's peer_port",
            )
        }
        Some(rustls::Error::InvalidMessage(_)) => io::Error::new(
            io::ErrorKind::InvalidData,
            "the other side does not speak TLS: set tls.peer_cert on all members or on none",
        ),
        Some(cause) => io::Error::other(network::tls::describe(cause)),
        None => error,
    }
}

fn make(files: &TlsFiles, material: super::files::Material) -> Result<Configs, Error> {
    let path = files.ca.clone().unwrap_or_default();
    let wrong = |reason: String| Error::content(&path, reason);
    if material.authorities.is_empty() {
        return Err(wrong("nobody vouches for other members".to_owned()));
    }
    let verifier = Verifier::of_servers(&material.authorities, &material.revoked);
    let verifier = Arc::new(verifier.map_err(|error| wrong(error.to_string()))?);
    let connecting = |verifier: Arc<dyn ServerCertVerifier>| {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| wrong(error.to_string()))?;
        let mut config = builder
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(material.identity.clone());
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    };
    let joining = connecting(Arc::new(AnyMember(verifier.clone())))?;
    let connecting = connecting(verifier)?;
    Ok(Configs {
        accepting: Arc::new(accepting::config(files, material)?),
        connecting,
        joining,
    })
}

/// Checks everything but the name.
#[derive(Debug)]
struct AnyMember(Arc<dyn ServerCertVerifier>);

impl ServerCertVerifier for AnyMember {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verified =
            self.0
                .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        match verified {
            // The name is looked at last, once the authority has vouched for the certificate.
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
