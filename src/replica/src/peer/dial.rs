//! Opens a connection to a member, and recognizes an address that is a client port instead of a peer port.

use super::connection::{Connection, Local};
use super::handshake::{HANDSHAKE_TIME, Refused};
use super::negotiation;
use super::snapshot::STALL_TIME;
use crate::encryption::{Revocation, TlsMismatch};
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
/// The error of a node without TLS for a port that responds with a TLS alert.
const EXPECTS_TLS: &str = "this port expects TLS: it is a gRPC or HTTP port, not a peer port, or the member has \
                           tls.peer_cert and this node does not";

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
    /// The member is asked to open the TCP connection.
    pub(super) is_callback: bool,
}

impl<'a> Call<'a> {
    pub(super) fn new(local: &'a Local, to: u64, purpose: Purpose) -> Call<'a> {
        Call {
            local,
            to,
            purpose,
            own_address: "",
            is_callback: false,
        }
    }

    /// Connects to one of the resolved addresses, completes the handshake, and returns which one it was.
    pub(super) async fn connect(
        &self,
        sockets: &[SocketAddr],
    ) -> Result<(Connection, SocketAddr), Refused> {
        self.handshake(self.open(sockets).await?).await
    }

    /// Completes the handshake on a stream from [`Call::open`], and returns the address of its other end.
    pub(super) async fn handshake(
        &self,
        stream: TcpStream,
    ) -> Result<(Connection, SocketAddr), Refused> {
        let socket = stream.peer_addr()?;
        let negotiating = Box::pin(negotiation::connect(self, stream, socket));
        match timeout(HANDSHAKE_TIME, negotiating).await {
            Ok(Ok(connection)) => Ok((connection.counted(self.local.traffic(self.to)), socket)),
            Ok(Err(Refused::Io(error)))
                if error.kind() == io::ErrorKind::InvalidData && !self.is_callback =>
            {
                Err(self.probe(socket).await.unwrap_or(Refused::Io(error)))
            }
            Ok(Err(refused)) => Err(refused),
            Err(_) => {
                let reason = format!("connected, but no handshake within {HANDSHAKE_TIME:?}");
                Err(io::Error::new(io::ErrorKind::TimedOut, reason).into())
            }
        }
    }

    /// Opens a TCP connection to one of the addresses, or has the member open one.
    pub(super) async fn open(&self, sockets: &[SocketAddr]) -> io::Result<TcpStream> {
        let settings = &self.local.settings;
        let stream = if self.is_callback {
            timeout(HANDSHAKE_TIME, self.local.callbacks.request(self.to)).await??
        } else {
            network::connect(sockets, settings.dead_after).await?
        };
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

    /// Probes a port that sends no challenge of protocol 1: an HTTP or TLS port waits for a request instead. A port
    /// that has completed a member's TLS handshake is the right one, and would log the probe as a caller without TLS.
    pub(super) async fn probe_silent_port(&self, socket: SocketAddr) -> Option<Refused> {
        if self.local.settings.tls.is_some() {
            return None;
        }
        sleep(PROBE_TIME).await;
        self.probe(socket).await
    }

    /// Sends an HTTP request on a second connection; returns an error if the response shows what the port is.
    pub(super) async fn probe(&self, socket: SocketAddr) -> Option<Refused> {
        let exchange = async {
            let mut stream = TcpStream::connect(socket).await?;
            stream.write_all(PROBE).await?;
            let mut start = [0; 5];
            stream.read_exact(&mut start).await.map(|_| start)
        };
        let start = timeout(PROBE_TIME, exchange).await.ok()?.ok()?;
        let error = if &start == b"HTTP/" {
            io::Error::other(WRONG_PORT)
        } else if network::tls::is_alert(&start) && self.local.settings.tls.is_none() {
            io::Error::other(TlsMismatch::new(EXPECTS_TLS))
        } else {
            return None;
        };
        Some(error.into())
    }
}
