//! Chooses the protocol of each connection. This is the only module that refers to protocol 1.
//!
//! No choice is remembered. Every connection tries gRPC first, so a link follows an upgrade or a rollback of its member
//! as soon as it reconnects. A member refuses protocol 1 from a caller that supports gRPC, whatever happens on the
//! path, because the proof of the token covers what the caller supports.

use super::connection::{Connection, Protocol};
use super::dial::Call;
use super::handshake::Refused;
use super::port::{Origin, Port};
use super::{grpc, v1};
use crate::socket::Socket;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// How long a caller may be silent before it is taken for one of protocol 1, which waits five seconds for the
/// challenge. A gRPC client sends its preface as soon as it has connected, but a tunnel or a proxy delays it.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The wait while a member is known to use protocol 1, and no gRPC client has been that late. A wrong guess costs the
/// caller one more connection.
const SILENCE_EXPECTED: Duration = Duration::from_millis(100);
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
            Err(no_response) if call.is_callback => return Err(no_response.into()),
            Err(_no_response) => stream = call.open(&[address]).await?,
        }
    }
    let (socket, revoked) = call.secure(stream).await?;
    let connected = tokio::select! {
        biased;
        connected = v1::connect(socket, call) => connected,
        Some(wrong_port) = call.probe_silent_port(address) => Err(wrong_port),
    };
    match connected {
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

/// Whether `first_bytes` resolves before the caller has to be taken for one of protocol 1.
pub(super) async fn speaks_first(port: &Port, first_bytes: impl Future) -> bool {
    let silence = async {
        let deadline = Instant::now() + SILENCE_MAX;
        let is_expected = || {
            !port.has_late_callers.load(Relaxed)
                && port
                    .group()
                    .is_ok_and(|group| group.links.use_protocol(Protocol::V1))
        };
        loop {
            sleep(SILENCE_EXPECTED).await;
            if is_expected() || Instant::now() >= deadline {
                return;
            }
        }
    };
    port.local.supports(Protocol::Grpc)
        && tokio::select! {
            biased;
            _ = first_bytes => true,
            () = silence => false,
        }
}

/// Serves an incoming connection. `has_spoken` is the result of [`speaks_first`] for its TCP stream.
///
/// # Errors
/// If it ended before the caller made a request.
pub(super) async fn serve(
    port: &Arc<Port>,
    services: &grpc::StandardServices,
    socket: Socket,
    origin: Arc<Origin>,
    has_spoken: bool,
) -> io::Result<()> {
    let is_plain = matches!(socket, Socket::Plain(_));
    let chose_http2 =
        matches!(&socket, Socket::Tls(stream) if stream.get_ref().1.alpn_protocol() == Some(b"h2"));
    let mut socket = BufReader::with_capacity(FIRST_BYTES, socket);
    // HTTP/2 checks that the bytes are its preface.
    let is_grpc = if is_plain {
        has_spoken
    } else {
        chose_http2 || speaks_first(port, socket.fill_buf()).await
    };
    if is_grpc {
        grpc::serve(port, services, socket, origin).await
    } else {
        v1::serve(port, socket.into_inner(), &origin).await
    }
}
