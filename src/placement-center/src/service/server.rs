//! The gRPC listener: accepts no more connections than allowed, owns each one's task, and drains them.

use super::connection::{self, Ended, RequestExecutor, WRITE_TIME};
use super::dispatch::{Dispatch, ServicesError};
use super::{Context, Deadline};
use crate::auth::Client;
use crate::guests::Guests;
use crate::tls::{Door, Entered, Refused};
use axum::Router;
use replica::{accept_failed, prepare};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

/// Where this listener logs.
pub(super) const LOG_TARGET: &str = "grpc";

/// What requests get to send their answers once they have been cut.
const CLOSE_TIME: Duration = Duration::from_millis(500);

/// Serves the services, and `pages` beside the JSON gateway, until `shutdown`, then takes no more connections or requests, and returns when those in flight
/// are answered. Requests that are not by `limits.shutdown_timeout` are answered with "server stopped", and
/// so are all when the node cuts them earlier (see [`super::Parts::cut`]).
///
/// # Errors
/// Before anything is served, when the services cannot be put together.
pub async fn serve(
    listener: TcpListener,
    door: Door,
    context: Arc<Context>,
    pages: Router,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServicesError> {
    let requests = TaskTracker::new();
    let mut connections = Connections {
        door,
        dispatch: Dispatch::new(Arc::clone(&context), pages)?,
        requests: requests.clone(),
        running: JoinSet::new(),
        places: Arc::new(Semaphore::new(context.limits.connections_max)),
        guests: Guests::new(
            context.limits.connections_max,
            context.limits.connections_per_address_max,
        ),
        context: Arc::clone(&context),
    };
    {
        let mut shutdown = pin!(shutdown);
        let mut listener = Some(listener);
        while let Some(open) = &listener {
            tokio::select! {
                () = shutdown.as_mut() => listener = None,
                (accepted, place) = accept(open, Arc::clone(&connections.places)) => connections.serve(accepted, place),
                Some(ended) = connections.running.join_next() => connections.ended(ended),
            }
        }
    }
    context.draining.cancel();
    requests.close();
    let deadline = Deadline::after(context.limits.shutdown_timeout);
    if deadline
        .within(&context.cut, connections.join())
        .await
        .is_err()
    {
        context.cut.cancel();
        if tokio::time::timeout(CLOSE_TIME, connections.join())
            .await
            .is_err()
        {
            log::warn!(target: LOG_TARGET, "{} connections did not close in time", connections.running.len());
        }
    }
    connections.running.shutdown().await;
    // A request whose client has gone may still wait for its reply. `cut` ends that, but it also ends
    // what the HTTP API has in flight, so it comes only when waiting did not help.
    if tokio::time::timeout(CLOSE_TIME, requests.wait())
        .await
        .is_err()
    {
        context.cut.cancel();
        if tokio::time::timeout(CLOSE_TIME, requests.wait())
            .await
            .is_err()
        {
            log::warn!(target: LOG_TARGET, "{} requests did not end in time", requests.len());
        }
    }
    Ok(())
}

/// The next connection and its place among those allowed. Without a place nothing is accepted: clients wait
/// in the kernel's queue, which has a bound of its own. Cancel-safe.
async fn accept(
    listener: &TcpListener,
    places: Arc<Semaphore>,
) -> ((TcpStream, SocketAddr), Option<OwnedSemaphorePermit>) {
    // The semaphore is never closed, so there is always a place in the end.
    let place = places.acquire_owned().await.ok();
    loop {
        match listener.accept().await {
            Ok((stream, address)) => match prepare(&stream, WRITE_TIME) {
                Ok(()) => return ((stream, address), place),
                Err(error) => {
                    log::debug!(target: LOG_TARGET, "a connection ended at once: {error}");
                }
            },
            Err(error) => accept_failed(LOG_TARGET, &error).await,
        }
    }
}

struct Connections {
    door: Door,
    context: Arc<Context>,
    dispatch: Dispatch,
    requests: TaskTracker,
    running: JoinSet<Ended>,
    places: Arc<Semaphore>,
    guests: Arc<Guests>,
}

impl Connections {
    fn serve(
        &mut self,
        (stream, address): (TcpStream, SocketAddr),
        place: Option<OwnedSemaphorePermit>,
    ) {
        let context = Arc::clone(&self.context);
        // Closed without a word: there is none before the client has spoken, and it tries again.
        let guest = match self.guests.enter(address.ip()) {
            Ok(guest) => guest,
            Err(full) => {
                context.metrics.connections_refused.fetch_add(1, Relaxed);
                log::debug!(target: LOG_TARGET, "{address} was not let in: {full}");
                return;
            }
        };
        context.metrics.connections_accepted.fetch_add(1, Relaxed);
        context.metrics.connections.fetch_add(1, Relaxed);
        let (executor, inline) = RequestExecutor::new(self.requests.clone(), &context.limits);
        let builder = connection::builder(&context, &executor);
        let (door, dispatch) = (self.door.clone(), self.dispatch.clone());
        self.running.spawn(async move {
            let _places = (place, guest);
            let _open = Open(Arc::clone(&context));
            let entered = tokio::select! {
                entered = door.enter(stream) => entered,
                () = context.draining.cancelled() => return Ended::Closed,
            };
            match entered {
                Ok(Entered {
                    socket,
                    name,
                    mut standing,
                }) => {
                    let client = Client {
                        address: Some(address),
                        certificate_name: name,
                    };
                    let dispatch = dispatch.for_client(client, executor.streams());
                    let http = (builder, executor.streams(), inline);
                    tokio::select! {
                        ended = connection::serve(socket, http, dispatch, context) => ended,
                        () = standing.revoked() => {
                            log::info!(target: LOG_TARGET, "{address} is cut off: its certificate was taken back");
                            Ended::Closed
                        }
                    }
                }
                Err(Refused::TimedOut) => Ended::HandshakeTimedOut,
                Err(refused) => {
                    log::debug!(target: LOG_TARGET, "a client was not let in: {refused}");
                    Ended::Closed
                }
            }
        });
    }

    fn ended(&self, ended: Result<Ended, tokio::task::JoinError>) {
        match ended {
            Ok(Ended::Closed) => {}
            Ok(Ended::HandshakeTimedOut) => {
                self.context
                    .metrics
                    .handshakes_timed_out
                    .fetch_add(1, Relaxed);
            }
            Err(error) => {
                self.context.metrics.panics.fetch_add(1, Relaxed);
                log::error!(target: LOG_TARGET, "a connection's task failed: {error}");
            }
        }
    }

    /// Waits until all have ended. Cancel-safe.
    async fn join(&mut self) {
        while let Some(ended) = self.running.join_next().await {
            self.ended(ended);
        }
    }
}

/// Counts a connection down, however it ends.
struct Open(Arc<Context>);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.metrics.connections.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_vanishes_without_a_word_is_noticed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("an address");
        let _client = TcpStream::connect(address).await.expect("connect");
        let ((accepted, _), _) = accept(&listener, Arc::new(Semaphore::new(1))).await;
        let socket = socket2::SockRef::from(&accepted);
        assert!(socket.keepalive().expect("an option"));
        let patience = socket.tcp_user_timeout().expect("an option");
        assert_eq!(patience, Some(WRITE_TIME));
    }
}
