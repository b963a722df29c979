//! Chooses the protocol of each connection. This is the only module that refers to protocol 1.
//!
//! No choice is remembered. Every connection tries gRPC first, so a link follows an upgrade or a rollback of its member
//! as soon as it reconnects. Two members that both support gRPC never use protocol 1, whatever happens on the path: the
//! proof of the token covers the caller's supported versions, and the receiver then refuses the older one.

use super::connection::{Connection, Protocol};
use super::dial::Call;
use super::handshake::Refused;
use super::port::{Origin, Port};
use super::{grpc, v1};
use crate::socket::Socket;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long the port waits for a caller's first bytes. A gRPC client sends its preface as soon as it has connected,
/// whereas a protocol 1 client waits for the challenge.
const FIRST_BYTES_TIME: Duration = Duration::from_millis(100);
/// Size of the buffer for the first bytes. Larger reads bypass it.
const FIRST_BYTES: usize = 24;

/// Completes the handshake on `stream`, which is connected to `address`, or on a further connection to that address.
pub(super) async fn connect(
    call: &Call<'_>,
    mut stream: TcpStream,
    address: SocketAddr,
) -> Result<Connection, Refused> {
    if call.local.supports(Protocol::Grpc) {
        match connect_grpc(call, stream, address).await? {
            Ok(connection) => return Ok(connection),
            Err(_no_response) => stream = call.open(&[address]).await?,
        }
    }
    let (socket, revoked) = call.secure(stream).await?;
    match v1::connect(socket, call).await {
        Ok(connection) => Ok(connection.until_revoked(revoked)),
        // The first failure was transient.
        Err(Refused::ByPeer(refusal)) if refusal.reason == v1::USE_GRPC => {
            let stream = call.open(&[address]).await?;
            Ok(connect_grpc(call, stream, address).await??)
        }
        Err(refused) => Err(refused),
    }
}

/// The inner error means that no gRPC server responded.
async fn connect_grpc(
    call: &Call<'_>,
    stream: TcpStream,
    address: SocketAddr,
) -> Result<io::Result<Connection>, Refused> {
    let (socket, revoked) = call.secure(stream).await?;
    match grpc::connect(socket, address, call).await {
        Ok(connection) => Ok(Ok(connection.until_revoked(revoked))),
        Err(grpc::ConnectError::NoResponse(error)) => Ok(Err(error)),
        Err(grpc::ConnectError::Refused(refused)) => Err(refused),
    }
}

/// Serves an incoming connection.
///
/// # Errors
/// If it ended before the caller made a request.
pub(super) async fn serve(
    port: &Arc<Port>,
    services: &grpc::StandardServices,
    socket: Socket,
    origin: Arc<Origin>,
) -> io::Result<()> {
    let chose_http2 =
        matches!(&socket, Socket::Tls(stream) if stream.get_ref().1.alpn_protocol() == Some(b"h2"));
    let mut socket = BufReader::with_capacity(FIRST_BYTES, socket);
    // HTTP/2 checks that the bytes are its preface.
    let is_grpc = port.local.supports(Protocol::Grpc)
        && (chose_http2 || timeout(FIRST_BYTES_TIME, socket.fill_buf()).await.is_ok());
    match is_grpc {
        true => grpc::serve(port, services, socket, origin).await,
        false => v1::serve(port, socket.into_inner(), &origin).await,
    }
}
