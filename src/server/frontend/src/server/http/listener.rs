//! The HTTP/1.1 listener: accepts connections, limits them, and shuts them down gracefully.
//!
//! It limits the number of connections, the size and duration of a request head (also the idle timeout), and how long a
//! response may stall. Bodies and handlers are limited by `layers`. hyper is driven directly, because `axum::serve`
//! offers none of these limits.

use super::error::ApiError;
use super::write_deadline::WriteDeadline;
use crate::memory::{Account, Budget, Connection, Delivery, RequestBody, Responding};
use crate::raft::Client;
use crate::tls::{AcceptedClient, ClientAcceptor};
use axum::Router;
use axum::response::IntoResponse;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use replica::guests::{ConnectionLimiter, ConnectionPermit, Full};
use replica::{accept_failed, prepare};
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

/// Longest request head, which also bounds a percent-encoded key in the path.
const HEAD_BYTES_MAX: usize = 32 * 1024;

/// Read buffer of a connection; bodies stream through it.
const BUFFER_BYTES_MAX: usize = 2 * HEAD_BYTES_MAX;

/// Header lines of one request; ordinary clients send about ten.
const HEADERS_MAX: usize = 64;

/// How long an unfinished request head, or an idle connection, is kept.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a response may stall because the client does not read.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// At shutdown, how long a connection that has not finished its first request head is waited for.
const UNUSED_CONNECTION_GRACE: Duration = Duration::from_millis(100);

/// Connection limits and timeouts, which are configured or overridden in tests.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Maximum concurrent connections; further ones get 503 and are closed.
    pub connections_max: usize,
    /// Maximum concurrent connections from one address.
    pub connections_per_address_max: usize,
    /// See [`HEAD_TIMEOUT`].
    pub head_timeout: Duration,
    /// See [`WRITE_TIMEOUT`].
    pub write_timeout: Duration,
}

impl Bounds {
    /// The production bounds, with this many connections.
    pub fn with_connections(connections_max: usize) -> Bounds {
        Bounds {
            connections_max,
            connections_per_address_max: connections_max,
            head_timeout: HEAD_TIMEOUT,
            write_timeout: WRITE_TIMEOUT,
        }
    }
}

/// Serves `router` until `shutdown`, then returns once every connection has finished its request. The caller enforces a
/// deadline by dropping the future, which closes the remaining connections.
///
/// # Panics
/// Propagates a panic of a connection task. Handlers catch their own, so such a panic is a bug here and must stop the
/// server.
pub fn serve(
    listener: TcpListener,
    acceptor: ClientAcceptor,
    router: Router,
    bounds: Bounds,
    memory: Arc<Budget>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let limiter =
            ConnectionLimiter::new(bounds.connections_max, bounds.connections_per_address_max);
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                Some(finished) = connections.join_next() => {
                    propagate_panic(finished);
                    continue;
                }
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, address)) => match limiter.enter(address.ip()) {
                    Ok(slot) => {
                        memory.limit_send_buffer(&stream);
                        let serving = Serving {
                            router: router.clone(),
                            bounds,
                            memory: Connection::new(&memory),
                            shutdown: shutdown.clone(),
                        };
                        connections.spawn(connection(
                            stream,
                            address,
                            slot,
                            acceptor.clone(),
                            serving,
                        ));
                    }
                    // With TLS, a 503 would need a handshake, for which there is no capacity.
                    Err(_) if !acceptor.is_open() => drop(stream),
                    Err(full) => refuse(stream, full).await,
                },
                Err(error) => accept_failed(module_path!(), &error).await,
            }
        }
        drop(listener);
        while let Some(finished) = connections.join_next().await {
            propagate_panic(finished);
        }
    })
}

fn propagate_panic(finished: Result<(), tokio::task::JoinError>) {
    if let Err(error) = finished
        && let Ok(panic) = error.try_into_panic()
    {
        std::panic::resume_unwind(panic);
    }
}

/// What a connection is served with.
struct Serving {
    router: Router,
    bounds: Bounds,
    memory: Arc<Connection>,
    shutdown: CancellationToken,
}

fn builder(bounds: &Bounds) -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(bounds.head_timeout)
        .max_headers(HEADERS_MAX)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(BUFFER_BYTES_MAX);
    builder
}

async fn connection(
    stream: TcpStream,
    address: SocketAddr,
    slot: ConnectionPermit,
    acceptor: ClientAcceptor,
    serving: Serving,
) {
    // Otherwise an event stream cannot detect that its reader is gone. Fails if the connection is already closed.
    if let Err(error) = prepare(&stream, WRITE_TIMEOUT) {
        return log::debug!("HTTP connection closed before it was set up: {error}");
    }
    let entered = tokio::select! {
        entered = acceptor.enter(stream) => entered,
        () = serving.shutdown.cancelled() => return,
    };
    let AcceptedClient {
        socket,
        name,
        mut standing,
    } = match entered {
        Ok(entered) => entered,
        Err(refused) => return log::debug!("rejected an HTTP client: {refused}"),
    };
    let Serving {
        router,
        bounds,
        memory,
        shutdown,
    } = serving;
    let client = Client {
        address: Some(address),
        certificate_name: name,
        certificate_id: standing.certificate_id(),
    };
    let used = Arc::new(AtomicBool::new(false));
    let router = TowerToHyperService::new(router);
    let service = {
        let (used, memory) = (Arc::clone(&used), Arc::clone(&memory));
        hyper::service::service_fn(move |mut request: Request<Incoming>| {
            used.store(true, Ordering::Relaxed);
            request.extensions_mut().insert(client.clone());
            let account = Account::open(&memory);
            let handler = router.call(request.map(|body| {
                RequestBody::new(crate::memory::TrackedBody::new(body, None), &account)
            }));
            let handler = handler.map(|Ok(response)| response.map(Body::new));
            Responding::new(Box::pin(handler), account, Delivery::Http).map(Ok::<_, !>)
        })
    };
    let serving = builder(&bounds).serve_connection(
        TokioIo::new(WriteDeadline::new(socket, bounds.write_timeout)),
        service,
    );
    tokio::pin!(serving);
    let ended = tokio::select! {
        ended = serving.as_mut() => Some(ended),
        () = standing.revoked() => return log::info!("disconnected {address}: its certificate was revoked"),
        () = memory.evicted.cancelled() => return,
        () = shutdown.cancelled() => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            // hyper closes an idle connection immediately and a busy one after its response, but would wait out the
            // head timeout if the first request has only begun to arrive.
            serving.as_mut().graceful_shutdown();
            if used.load(Ordering::Relaxed) {
                serving.as_mut().await
            } else {
                finish_unused(serving.as_mut(), &used).await
            }
        }
    };
    if let Err(error) = ended {
        // Caused by the client (reset, bad syntax, too slow), so only of interest when debugging.
        log::debug!("HTTP connection: {error}");
    }
    drop(slot);
}

/// Gives an unused connection a short grace period, in case its first request is in flight.
async fn finish_unused<F>(mut serving: F, used: &AtomicBool) -> hyper::Result<()>
where
    F: Future<Output = hyper::Result<()>> + Unpin,
{
    match tokio::time::timeout(UNUSED_CONNECTION_GRACE, &mut serving).await {
        Ok(ended) => ended,
        Err(_) if used.load(Ordering::Relaxed) => serving.await,
        Err(_) => Ok(()),
    }
}

/// Sends 503 to a client over the connection limit. Best effort: one write into an empty socket buffer, without a task
/// or a wait.
async fn refuse(stream: TcpStream, full: Full) {
    let hint = match full {
        Full::Port => "close idle connections, or raise limits.connections_max",
        Full::Address => "close idle connections, or raise limits.connections_per_address_max",
    };
    let status = http::StatusCode::SERVICE_UNAVAILABLE;
    let error = ApiError::new(status, "too_many_connections", full.to_string(), hint);
    let response = error.into_response();
    let Ok(body) = response.into_body().collect().await else {
        return;
    };
    let body = body.to_bytes();
    let head = format!(
        "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\
         placement-outcome: not-applied\r\nconnection: close\r\n\r\n",
        body.len()
    );
    if let Ok(mut stream) = stream.into_std() {
        let _ = stream.write_all(&[head.as_bytes(), &body].concat());
    }
}
