//! Opens a connection to a member, and recognizes an address that is a client port instead of a peer port.

use super::handshake::{self, Refused};
use super::link::HANDSHAKE_TIME;
use super::settings::Settings;
use super::snapshot::STALL_TIME;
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

/// Looks the address up, connects, and completes the handshake.
pub(super) async fn connect(
    address: &str,
    settings: &Settings,
    to: u64,
    purpose: Purpose,
) -> Result<Socket, Refused> {
    let sockets = network::lookup(address).await?;
    Ok(Call::new(settings, to, purpose).connect(&sockets).await?.0)
}

/// A connection to be made.
pub(super) struct Call<'a> {
    settings: &'a Settings,
    /// The member that must respond; 0 for any.
    to: u64,
    purpose: Purpose,
    /// The address that this node advertises in its hello; empty for none.
    pub(super) own_address: &'a str,
}

impl<'a> Call<'a> {
    pub(super) fn new(settings: &'a Settings, to: u64, purpose: Purpose) -> Call<'a> {
        Call {
            settings,
            to,
            purpose,
            own_address: "",
        }
    }

    /// Connects to one of the resolved addresses, completes the handshake, and returns which one it was.
    pub(super) async fn connect(
        &self,
        sockets: &[SocketAddr],
    ) -> Result<(Socket, SocketAddr), Refused> {
        let stream = network::connect(sockets, self.settings.dead_after).await?;
        let socket = stream.peer_addr()?;
        let dead_after = match self.purpose {
            // The receiver reads nothing while its disk stalls.
            Purpose::Snapshot => STALL_TIME,
            _ => self.settings.dead_after,
        };
        prepare(&stream, dead_after)?;
        // A peer port speaks first and a client port does not, so both sides wait.
        let silence = async {
            sleep(PROBE_TIME).await;
            self.probe(socket).await
        };
        let handshake_result = tokio::select! {
            biased;
            handshake_result = timeout(HANDSHAKE_TIME, Box::pin(self.handshake(stream))) => handshake_result,
            Some(wrong_port) = silence => return Err(wrong_port),
        };
        match handshake_result {
            Ok(Ok(stream)) => Ok((stream, socket)),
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

    async fn handshake(&self, stream: TcpStream) -> Result<Socket, Refused> {
        let mut stream = match &self.settings.tls {
            Some(tls) => tls.connect(stream, self.to).await?,
            None => Socket::Plain(stream),
        };
        handshake::connect(
            &mut stream,
            self.settings,
            self.to,
            self.purpose,
            self.own_address,
        )
        .await?;
        Ok(stream)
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
            "this is a gRPC or HTTP port, not a peer port: use the member's peer_port"
        } else if network::tls::is_alert(&start) && self.settings.tls.is_none() {
            "this port expects TLS: it is a gRPC or HTTP port, not a peer port, or the member has tls.peer_cert and \
             this node does not"
        } else {
            return None;
        };
        Some(io::Error::other(reason).into())
    }
}
