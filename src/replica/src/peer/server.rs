//! The listener of the peer port: accepts connections, limits unauthenticated ones, and applies TLS.

use super::grpc::StandardServices;
use super::handshake::{self, HANDSHAKE_TIME};
use super::port::{Origin, Port};
use super::{LOG_TARGET, negotiation};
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
        let (stream, address) = tokio::select! {
            () = port.stop.cancelled() => return,
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => (stream, address.ip()),
                Err(error) => {
                    accept_failed(LOG_TARGET, &error).await;
                    continue;
                }
            },
        };
        let (tasks, port, services) = (&port.local.tasks, Arc::clone(&port), Arc::clone(&services));
        tasks.spawn(async move {
            let serving = Box::pin(serve(&port, &services, stream, address));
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
) -> io::Result<()> {
    // At the limit, close the connection at once; the peer retries.
    let Some(permit) = port.incoming.unauthenticated(address) else {
        return Ok(());
    };
    let (settings, deadline) = (&port.local.settings, Instant::now() + HANDSHAKE_TIME);
    prepare(&stream, settings.dead_after)?;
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
        ended = negotiation::serve(port, services, socket, Arc::clone(&origin)) => ended,
        () = revoked => {
            origin.revoked.cancel();
            port.refused(address, *origin.member.lock(), "its certificate was revoked");
            Ok(())
        }
    }
}
