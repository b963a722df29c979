//! The listener of the peer port: accepts connections, limits unauthenticated ones, and applies TLS.

use super::grpc::{self, StandardServices};
use super::handshake::{self, HANDSHAKE_TIME};
use super::port::{Origin, Port};
use super::{LOG_TARGET, callback};
use crate::accept_errors::accept_failed;
use crate::socket::{Socket, prepare};
use parking_lot::Mutex;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// Accepts connections until stopped.
pub(super) async fn run(port: Arc<Port>, listener: TcpListener) {
    let services = Arc::new(StandardServices::new().await);
    loop {
        let (stream, is_callback) = tokio::select! {
            () = port.stop.cancelled() => return,
            Some(stream) = port.local.callbacks.opened() => (stream, true),
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => (stream, false),
                Err(error) => {
                    accept_failed(LOG_TARGET, &error).await;
                    continue;
                }
            },
        };
        // Fails if the connection is already reset.
        let Ok(address) = stream.peer_addr().map(|address| address.ip()) else {
            continue;
        };
        let (tasks, port, services) = (&port.local.tasks, Arc::clone(&port), Arc::clone(&services));
        tasks.spawn(async move {
            let serving = Box::pin(serve(&port, &services, stream, address, is_callback));
            if let Some(Err(error)) = port.stop.run_until_cancelled(serving).await {
                port.refused(address, 0, &error.to_string());
            }
        });
    }
}

/// Serves one connection. Fails if it ends before the caller has made a request.
async fn serve(
    port: &Arc<Port>,
    services: &StandardServices,
    stream: TcpStream,
    address: IpAddr,
    is_callback: bool,
) -> io::Result<()> {
    // At the limit, close the connection at once; the peer retries.
    let Some(permit) = port.incoming.unauthenticated(address) else {
        return Ok(());
    };
    let (settings, deadline) = (&port.local.settings, Instant::now() + HANDSHAKE_TIME);
    prepare(&stream, settings.dead_after)?;
    let mut first = [0];
    let peeked = timeout_at(deadline, stream.peek(&mut first)).await;
    // A connection that has failed is reported by whichever reads it next.
    let _ = peeked.map_err(|_| handshake::timed_out())?;
    if first == [callback::MARKER] {
        let accepted = timeout_at(deadline, port.local.callbacks.accept(stream)).await;
        return accepted.map_err(|_| handshake::timed_out())?;
    }
    if is_callback && first == [0] {
        // The member has connected otherwise in the meantime.
        return Ok(());
    }
    let socket = match &settings.tls {
        Some(tls) => {
            let accepted = timeout_at(deadline, tls.accept(stream)).await;
            accepted.map_err(|_| handshake::timed_out())??
        }
        None => Socket::Plain(stream),
    };
    let revoked = settings.revocation(&socket);
    let origin = Arc::new(Origin {
        address,
        certificate: socket.certificate().cloned(),
        deadline,
        permit: Mutex::new(Some(permit)),
        member: Mutex::new(0),
        revoked: CancellationToken::new(),
    });
    tokio::select! {
        ended = grpc::serve(port, services, socket, Arc::clone(&origin)) => ended,
        () = revoked => {
            origin.revoked.cancel();
            port.refused(address, *origin.member.lock(), "its certificate was revoked");
            Ok(())
        }
    }
}
