//! Opens a connection to a member, and recognizes an address that is a client port instead of a peer port.

use super::STALL_TIME;
use super::connection::{Connection, Local};
use super::grpc::{self, ConnectError};
use super::handshake::{HANDSHAKE_TIME, Refused};
use super::outdated::OutdatedVersion;
use crate::encryption::TlsMismatch;
use crate::socket::{Socket, prepare};
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long the probe of a port may take.
const PROBE_TIME: Duration = Duration::from_secs(2);
/// Both client ports respond to this, with HTTP or with a TLS alert.
const PROBE: &[u8] = b"GET /version HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
/// The error for an address that is a client port.
pub(super) const WRONG_PORT: &str =
    "this is a gRPC or HTTP port, not a peer port: use the member's peer_port";
/// The error of a node without TLS for a port that responds with a TLS alert.
const EXPECTS_TLS: &str = "this port expects TLS: it is a gRPC or HTTP port, not a peer port, or the member has \
                           tls.peer_cert and this node does not";
/// How the peer port of version 0.1.0, which has no gRPC, begins every connection: the length of its challenge.
const FIRST_RELEASE_START: [u8; 4] = 35_u32.to_le_bytes();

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
        match timeout(HANDSHAKE_TIME, Box::pin(self.greet(stream, socket))).await {
            Ok(Ok(connection)) => {
                self.local.outdated.remove(self.to);
                Ok((connection.counted(self.local.traffic(self.to)), socket))
            }
            Ok(Err(ConnectError::NoResponse(error))) if !self.is_callback => Err(self
                .probe(socket, &error)
                .await
                .unwrap_or(Refused::Io(error))),
            Ok(Err(ConnectError::NoResponse(error))) => Err(error.into()),
            Ok(Err(ConnectError::Refused(refused))) => {
                if let Refused::Outdated(version) = &refused {
                    self.local.outdated.insert(self.to, version.clone());
                }
                Err(refused)
            }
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

    /// Performs the TLS handshake if TLS is configured, and then that of the members.
    async fn greet(
        &self,
        stream: TcpStream,
        address: SocketAddr,
    ) -> Result<Connection, ConnectError> {
        let settings = &self.local.settings;
        let socket = match &settings.tls {
            Some(tls) => tls
                .connect(stream, self.to)
                .await
                .map_err(ConnectError::NoResponse)?,
            None => Socket::Plain(stream),
        };
        let revoked = settings.revocation(&socket);
        let connection = grpc::connect(socket, address, self).await?;
        Ok(connection.until_revoked(revoked))
    }

    /// Sends an HTTP request on a second connection, after the first has ended in `failure`. Returns an error if the
    /// response shows what the port is.
    async fn probe(&self, socket: SocketAddr, failure: &io::Error) -> Option<Refused> {
        // A port that speaks TLS as it should would log the request as a caller without TLS.
        if self.local.settings.tls.is_some() && failure.kind() != io::ErrorKind::InvalidData {
            return self.probe_certificate(socket).await;
        }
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
        } else if start.starts_with(&FIRST_RELEASE_START) {
            return Some(OutdatedVersion("0.1.0".to_owned()).into());
        } else {
            return None;
        };
        Some(error.into())
    }

    /// Returns an error if the port rejects this node's certificate. In TLS 1.3, that alert follows the handshake, and
    /// a caller that writes first may see only a closed connection.
    async fn probe_certificate(&self, socket: SocketAddr) -> Option<Refused> {
        let tls = self.local.settings.tls.as_ref()?;
        let reading = async {
            let stream = TcpStream::connect(socket).await?;
            tls.connect(stream, self.to).await?.read_u8().await
        };
        let error = timeout(PROBE_TIME, reading).await.ok()?.err()?;
        TlsMismatch::reason_of(&error).map(|_| error.into())
    }
}
