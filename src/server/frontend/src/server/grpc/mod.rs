//! The gRPC listener: limits connections, owns their tasks, and drains them on shutdown.

mod admission;
pub mod call;
mod connection;
pub mod dispatch;
pub mod feed;
mod health;
pub mod metrics;
pub mod native;
pub mod rpc;
mod standby;
pub mod streaming;
pub mod unary;

use super::Frontend;
use crate::raft::Client;
use crate::raft::Deadline;
use crate::tls::{AcceptedClient, ClientAcceptor, Refused};
use admission::{Admission, Permits};
use axum::Router;
use connection::{Ended, RequestExecutor, Streams, WRITE_TIME};
use dispatch::Dispatch;
use dispatch::GrpcServices;
use futures::future::BoxFuture;
use replica::{accept_failed, prepare};
use standby::{Standby, Standing};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Where this listener logs.
pub(crate) const LOG_TARGET: &str = "grpc";

/// Time for aborted requests to send their responses.
const CLOSE_TIME: Duration = Duration::from_millis(500);

/// Serves the gRPC services, the JSON gateway and `pages` until `stop` is cancelled. It then accepts no more
/// connections or requests, and returns when those in flight are complete. Requests still running after
/// `limits.shutdown_timeout`, or when `Raft::abort` is cancelled, fail with "server stopped".
pub fn serve(
    listener: TcpListener,
    acceptor: ClientAcceptor,
    frontend: Arc<Frontend>,
    services: GrpcServices,
    pages: Router,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    let connections = Connections {
        acceptor,
        dispatch: Dispatch::new(Arc::clone(&frontend), services, pages),
        requests: TaskTracker::new(),
        running: JoinSet::new(),
        admission: Admission::new(&frontend.raft.limits, frontend.raft.draining.clone()),
        frontend,
    };
    Box::pin(run(listener, connections, stop))
}

async fn run(
    listener: TcpListener,
    mut connections: Connections,
    stop: CancellationToken,
) -> Result<(), !> {
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            ((stream, address), permit) = accept(&listener, connections.admission.permits()) => {
                connections.serve(stream, address, permit);
            }
            Some(ended) = connections.running.join_next() => connections.ended(ended),
        }
    }
    drop(listener);
    let frontend = Arc::clone(&connections.frontend);
    let requests = connections.requests.clone();
    frontend.raft.draining.cancel();
    requests.close();
    let deadline = Deadline::after(frontend.raft.limits.shutdown_timeout);
    if deadline
        .within(&frontend.raft.abort, connections.join())
        .await
        .is_err()
    {
        frontend.raft.abort.cancel();
        if tokio::time::timeout(CLOSE_TIME, connections.join())
            .await
            .is_err()
        {
            log::warn!(target: LOG_TARGET, "{} connections did not close in time", connections.running.len());
        }
    }
    connections.running.shutdown().await;
    // A request whose client is gone may still wait for its reply. Aborting ends that, but also ends the HTTP API's
    // requests, so try waiting first.
    if tokio::time::timeout(CLOSE_TIME, requests.wait())
        .await
        .is_err()
    {
        frontend.raft.abort.cancel();
        if tokio::time::timeout(CLOSE_TIME, requests.wait())
            .await
            .is_err()
        {
            log::warn!(target: LOG_TARGET, "{} requests did not end in time", requests.len());
        }
    }
    Ok(())
}

/// Accepts the next connection, with a permit for it. While no permit is free, clients wait in the kernel's bounded
/// backlog. Cancel-safe.
async fn accept(
    listener: &TcpListener,
    permits: Permits,
) -> ((TcpStream, SocketAddr), OwnedSemaphorePermit) {
    let permit = permits.acquire().await;
    loop {
        match listener.accept().await {
            Ok((stream, address)) => match prepare(&stream, WRITE_TIME) {
                Ok(()) => return ((stream, address), permit),
                Err(error) => {
                    log::debug!(target: LOG_TARGET, "a connection ended at once: {error}");
                }
            },
            Err(error) => accept_failed(LOG_TARGET, &error).await,
        }
    }
}

struct Connections {
    acceptor: ClientAcceptor,
    frontend: Arc<Frontend>,
    dispatch: Dispatch,
    requests: TaskTracker,
    running: JoinSet<Ended>,
    admission: Admission,
}

impl Connections {
    fn serve(&mut self, stream: TcpStream, address: SocketAddr, permit: OwnedSemaphorePermit) {
        let frontend = Arc::clone(&self.frontend);
        // Close silently: no response is possible before the client has sent a request, and it will retry.
        let Some(mut seat) = self.admission.admit(address.ip(), permit) else {
            return refuse(&frontend, address);
        };
        let standby = seat.standby.clone();
        frontend.metrics.connections_accepted.fetch_add(1, Relaxed);
        let counting = count_as_open(Arc::clone(&frontend), standby.clone());
        frontend.raft.memory.limit_send_buffer(&stream);
        let streams = Streams::new(&frontend.raft.limits, &frontend.raft.memory);
        let (executor, inline) = RequestExecutor::new(self.requests.clone(), streams);
        let builder = connection::builder(&frontend, &executor);
        let (acceptor, dispatch) = (self.acceptor.clone(), self.dispatch.clone());
        let serving = async move {
            let entered = tokio::select! {
                entered = acceptor.enter(stream) => entered,
                () = frontend.raft.draining.cancelled() => return Ended::Closed,
            };
            match entered {
                Ok(AcceptedClient {
                    socket,
                    name,
                    mut standing,
                }) => {
                    let client = Client {
                        address: Some(address),
                        certificate_name: name,
                        certificate_id: standing.certificate_id(),
                    };
                    let dispatch = dispatch.for_client(client, executor.streams(), standby);
                    let streams = executor.streams();
                    let evicted = streams.memory.evicted.clone();
                    tokio::select! {
                        () = evicted.cancelled() => Ended::Closed,
                        ended = connection::serve(
                            socket, builder, streams, inline, dispatch, frontend
                        ) => ended,
                        () = standing.revoked() => {
                            log::info!(
                                target: LOG_TARGET,
                                "disconnected {address}: its certificate was revoked"
                            );
                            Ended::Closed
                        }
                    }
                }
                Err(Refused::TimedOut) => Ended::HandshakeTimedOut,
                Err(refused) => {
                    log::debug!(target: LOG_TARGET, "rejected a client: {refused}");
                    Ended::Closed
                }
            }
        };
        let frontend = Arc::clone(&self.frontend);
        self.running.spawn(async move {
            let ended = tokio::select! {
                biased;
                never = counting => never,
                ended = Box::pin(serving) => ended,
                () = seat.evicted() => Ended::Closed,
            };
            // The client may have closed the connection first, when its requests were refused.
            if seat.is_evicted() {
                refuse(&frontend, address);
            }
            ended
        });
    }

    fn ended(&self, ended: Result<Ended, tokio::task::JoinError>) {
        match ended {
            Ok(Ended::Closed) => {}
            Ok(Ended::HandshakeTimedOut) => {
                self.frontend
                    .metrics
                    .handshakes_timed_out
                    .fetch_add(1, Relaxed);
            }
            Err(error) => {
                self.frontend.metrics.panics.fetch_add(1, Relaxed);
                log::error!(target: LOG_TARGET, "a connection's task failed: {error}");
            }
        }
    }

    /// Waits until all connections have ended. Cancel-safe.
    async fn join(&mut self) {
        while let Some(ended) = self.running.join_next().await {
            self.ended(ended);
        }
    }
}

/// Counts a connection that is closed for being beyond the limits.
fn refuse(frontend: &Frontend, address: SocketAddr) {
    frontend.metrics.connections_refused.fetch_add(1, Relaxed);
    log::debug!(target: LOG_TARGET, "rejected a connection from {address}: too many connections");
}

/// Keeps a connection in the gauge until it is dropped. One in the reserve counts once it is admitted.
async fn count_as_open(frontend: Arc<Frontend>, standby: Option<Arc<Standby>>) -> ! {
    let is_admitted = match standby {
        Some(standby) => standby.decision().await == Standing::Admitted,
        None => true,
    };
    let _open = is_admitted.then(|| {
        frontend.metrics.connections.fetch_add(1, Relaxed);
        OpenConnectionGuard(frontend)
    });
    std::future::pending().await
}

/// Decrements the connection gauge on drop.
struct OpenConnectionGuard(Arc<Frontend>);

impl Drop for OpenConnectionGuard {
    fn drop(&mut self) {
        self.0.metrics.connections.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn accepted_sockets_detect_dead_peers() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("an address");
        let _client = TcpStream::connect(address).await.expect("connect");
        let ((accepted, _), _) = accept(
            &listener,
            Admission::new(&config::LimitsConfig::default(), CancellationToken::new()).permits(),
        )
        .await;
        let socket = socket2::SockRef::from(&accepted);
        assert!(socket.keepalive().expect("an option"));
        let timeout = socket.tcp_user_timeout().expect("an option");
        assert_eq!(timeout, Some(WRITE_TIME));
    }
}
