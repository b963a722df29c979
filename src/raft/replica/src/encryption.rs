//! The interface through which peer links use TLS. The implementation loads and renews the certificates.

use crate::socket::Socket;
use rustls::pki_types::CertificateDer;
use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use tokio::net::TcpStream;

/// A handshake in progress.
pub type Securing<'a> = Pin<Box<dyn Future<Output = io::Result<Socket>> + Send + 'a>>;

/// Resolves when a certificate is revoked, which may be never.
pub type Revocation = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The payload of an I/O error that shows that a peer runs with incompatible TLS settings. A connection that is merely
/// closed does not show that.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TlsMismatch(String);

impl TlsMismatch {
    /// `reason` names the cause and the remedy.
    pub fn new(reason: impl Into<String>) -> TlsMismatch {
        TlsMismatch(reason.into())
    }

    /// The cause and the remedy, if `error` shows a mismatch.
    pub(crate) fn reason_of(error: &io::Error) -> Option<String> {
        match error.get_ref()?.downcast_ref() {
            Some(TlsMismatch(reason)) => Some(reason.clone()),
            // In TLS 1.3, a client learns only at its first read that its certificate was rejected.
            None => network::tls::cause(error).map(network::tls::describe),
        }
    }
}

/// Mutual TLS between members. Each side's certificate must match the member that it claims to be.
pub trait Encryption: Debug + Send + Sync + 'static {
    /// Performs the client handshake with member `to`, or with any member if that is 0. The caller must apply a
    /// timeout.
    ///
    /// # Errors
    /// If the peer is another member or does not speak TLS. Such an error should hold a [`TlsMismatch`].
    fn connect(&self, stream: TcpStream, to: u64) -> Securing<'_>;

    /// Performs the server handshake, requiring a member's certificate. The caller must apply a timeout.
    ///
    /// # Errors
    /// If the peer has no such certificate or does not speak TLS.
    fn accept(&self, stream: TcpStream) -> Securing<'_>;

    /// Checks that the peer's certificate belongs to `member`.
    ///
    /// # Errors
    /// If it is missing or belongs to another member.
    fn check(&self, certificate: Option<&CertificateDer<'_>>, member: u64) -> Result<(), String>;

    /// Watches the peer's certificate for revocation.
    fn revocation(&self, socket: &Socket) -> Revocation;
}
