//! Opens a connection to a member, and recognizes an address that is a client port instead of a peer port.

use super::connection::{Connection, Local};
use super::handshake::{HANDSHAKE_TIME, Refused};
use super::negotiation;
use super::snapshot::STALL_TIME;
use crate::encryption::Revocation;
use crate::socket::{Socket, prepare};
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// How long a handshake runs before the port is probed, and how long the probe may take.
const PROBE_TIME: Duration = Duration::from_secs(2);
/// Both client ports respond to this, with HTTP or with a TLS alert.
const PROBE: &[u8] = b"GET /version HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
/// The error for an address that is a client port.
pub(super) const WRONG_PORT: &str =
    "this is a gRPC or HTTP port, not a peer port: use the member's peer_port";

/// Looks the address up, connects, and completes the handshake.
pub(super) async fn connect(
    address: &str,
    local: &Local,
    to: u64,
    purpose: Purpose,
) -> Result<Connection, Refused> {
    let sockets = network::lookup(address).await?;
    Ok(Call::new(local, to, purpose).connect(&sockets).await?.0)
}

/// A connection to be made.
pub(super) struct Call<'a> {
    pub(super) local: &'a Local,
    /// The member that must respond; 0 for any.
    pub(super) to: u64,
    pub(super) purpose: Purpose,
    /// The address that this node advertises in its hello; empty for none.
    pub(super) own_address: &'a str,
}

impl<'a> Call<'a> {
    pub(super) fn new(local: &'a Local, to: u64, purpose: Purpose) -> Call<'a> {
        Call {
            local,
            to,
            purpose,
            own_address: "",
        }
    }

    /// Connects to one of the resolved addresses, completes the handshake, and returns which one it was.
    pub(super) async fn connect(
        &self,
        sockets: &[SocketAddr],
    ) -> Result<(Connection, SocketAddr), Refused> {
        let stream = self.open(sockets).await?;
        let socket = stream.peer_addr()?;
        // An HTTP or TLS port fails the first attempt, and then waits for a request while the fallback waits for a
        // challenge.
        let silence = async {
            sleep(PROBE_TIME).await;
            self.probe(socket).await
        };
        let handshake_result = tokio::select! {
            biased;
            handshake_result = timeout(HANDSHAKE_TIME, Box::pin(negotiation::connect(self, stream, socket))) => handshake_result,
            Some(wrong_port) = silence => return Err(wrong_port),
        };
        match handshake_result {
            Ok(Ok(connection)) => Ok((connection, socket)),
            Ok(Err(Refused::Io(error))) if error.kind() == io::ErrorKind::InvalidData => {
                Err(self.probe(socket).await.unwrap_or(Refused::Io(error)))
            }
            Ok(Err(refused)) => Err(refused),
            Err(_) => {
                let reason = format!("connected, but no handshake within {HANDSHAKE_TIME:?}");
                Err(io::Error::new(io::ErrorKind::TimedOut, reason).into())
            }
        }
    }

    /// Opens a TCP connection to one of the addresses.
    pub(super) async fn open(&self, sockets: &[SocketAddr]) -> io::Result<TcpStream> {
        let settings = &self.local.settings;
        let stream = network::connect(sockets, settings.dead_after).await?;
        let dead_after = match self.purpose {
            // The receiver reads nothing while its disk stalls.
            Purpose::Snapshot => STALL_TIME,
            _ => settings.dead_after,
        };
        prepare(&stream, dead_after)?;
        Ok(stream)
    }

    /// Performs the TLS handshake if TLS is configured, and watches the member's certificate.
    pub(super) async fn secure(&self, stream: TcpStream) -> io::Result<(Socket, Revocation)> {
        let settings = &self.local.settings;
        let socket = match &settings.tls {
            Some(tls) => tls.connect(stream, self.to).await?,
            None => Socket::Plain(stream),
        };
        let revoked = settings.revocation(&socket);
        Ok((socket, revoked))
    }

    /// Sends an HTTP request on a second connection; returns an error if the response shows what the port is.
    async fn probe(&self, socket: SocketAddr) -> Option<Refused> {
        let exchange = async {
            let mut stream = TcpStream::connect(socket).await?;
            stream.write_all(PROBE).await?;
            let mut start = [0; 5];
            stream.read_exact(&mut start).await.map(|_| start)
        };
        let start = timeout(PROBE_TIME, exchange).await.ok()?.ok()?;
        let reason = if &start == b"HTTP/" {
            WRONG_PORT
        } else if network::tls::is_alert(&start) && self.local.settings.tls.is_none() {
            "this port expects TLS: it is a gRPC or HTTP port, not a peer port, or the member has tls.peer_cert and \
             this node does not"
        } else {
            return None;
        };
        Some(io::Error::other(reason).into())
    }
}
