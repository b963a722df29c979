//! Mutual TLS between members. Both sides present a certificate from the peer CA, and each is checked against the
//! member's id, so one member cannot impersonate another.

use super::reloadable::Reloadable;
use super::validity::Validity;
use super::{Error, RevocationWatch, Socket, provider, server_config};
use config::MemberNames;
use config::TlsFiles;
use network::tls::Verifier;
use replica::{Encryption, Revocation, Securing, TlsMismatch};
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

/// Offered in every handshake. A peer port accepts it and a client port rejects it, which tells the two apart.
const PROTOCOL: &[u8] = b"placement-peer";
/// Accepted for standard gRPC clients, which require it.
const HTTP_2: &[u8] = b"h2";

#[derive(Debug)]
struct Configs {
    accepting: Arc<ServerConfig>,
    connecting: Arc<ClientConfig>,
    joining: Arc<ClientConfig>,
    trusts_itself: bool,
}

/// TLS for peer links; cheap to clone.
#[derive(Clone, Debug)]
pub struct Peers {
    reloadable: Arc<Reloadable<Configs>>,
    names: MemberNames,
}

impl Peers {
    pub(super) fn open(files: &TlsFiles, names: MemberNames) -> Result<Peers, Error> {
        Ok(Peers {
            reloadable: Arc::new(Reloadable::open(files, make)?),
            names,
        })
    }

    /// Performs the client handshake with member `to`. A joining server that knows no ids yet passes 0, which accepts
    /// any certificate from the peer CA; that CA signs only members. The caller must apply a timeout.
    ///
    /// # Errors
    /// If the peer is another member or does not speak TLS.
    pub async fn connect(&self, stream: TcpStream, to: u64) -> io::Result<Socket> {
        let configs = self.reloadable.current();
        let config = match to {
            0 => &configs.joining,
            _ => &configs.connecting,
        };
        let name = self.names.of(to).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(config));
        let stream = connector.connect(name, stream).await.map_err(explained)?;
        Ok(Socket::Tls(Box::new(stream.into())))
    }

    /// Performs the server handshake, requiring a certificate from the peer CA. The caller must apply a timeout.
    ///
    /// # Errors
    /// If the peer has no such certificate or does not speak TLS.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Socket> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.reloadable.current().accepting));
        let stream = acceptor.accept(stream).await.map_err(explained)?;
        Ok(Socket::Tls(Box::new(stream.into())))
    }

    /// Checks that the peer's certificate belongs to `member`.
    ///
    /// # Errors
    /// If it is missing or belongs to another member.
    pub fn check(
        &self,
        certificate: Option<&CertificateDer<'_>>,
        member: u64,
    ) -> Result<(), String> {
        let certificate = certificate.ok_or("the peer presented no certificate")?;
        super::names::check_member(&self.names, certificate, member)
    }

    /// Watches the peer's certificate for revocation.
    pub fn standing(&self, socket: &Socket) -> RevocationWatch {
        let mut verifier = self.reloadable.verifier();
        // The files may have changed since the handshake, so check immediately.
        verifier.mark_changed();
        RevocationWatch::new(socket.certificates(), verifier)
    }

    /// Whether a member with the same CAs accepts this one's certificate.
    pub(super) fn trusts_itself(&self) -> bool {
        self.reloadable.current().trusts_itself
    }

    pub(super) fn validity(&self) -> Validity {
        self.reloadable.validity()
    }

    pub(super) fn reload(&self) -> Option<Result<(), Error>> {
        self.reloadable.reload()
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
            TlsMismatch::new(
                "the other side does not speak TLS: set tls.peer_cert on all members or on none",
            ),
        ),
        Some(cause) => io::Error::other(TlsMismatch::new(network::tls::describe(cause))),
        None => error,
    }
}

fn make(files: &TlsFiles, material: super::files::Material) -> Result<Configs, Error> {
    let path = files.ca.clone().unwrap_or_default();
    let invalid = |reason: String| Error::content(&path, reason);
    if material.authorities.is_empty() {
        return Err(invalid("no CA is configured for peers".to_owned()));
    }
    let verifier = Verifier::of_servers(&material.authorities, &material.revoked);
    let verifier = Arc::new(verifier.map_err(|error| invalid(error.to_string()))?);
    let connecting = |verifier: Arc<dyn ServerCertVerifier>| {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(error.to_string()))?;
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
    let trusts_itself = material.trusts_itself;
    if !trusts_itself {
        log::warn!(target: super::LOG_TARGET, "tls.peer_ca does not accept tls.peer_cert, so members with these files cannot reconnect");
    }
    let mut accepting = server_config::config(files, material)?;
    accepting.alpn_protocols = vec![PROTOCOL.to_vec(), HTTP_2.to_vec()];
    Ok(Configs {
        accepting: Arc::new(accepting),
        connecting,
        joining,
        trusts_itself,
    })
}

/// Verifies everything but the name.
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
            // The name is checked last, after the chain was verified.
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
