//! The connecting side: opens an HTTP/2 connection and one authenticated call on it.

use super::executor::Executor;
use super::meter::{Meter, Metered};
use super::{
    CONNECTION_WINDOW_BYTES, HEADERS_BYTES_MAX, HTTP2_FRAME_BYTES_MAX, MESSAGE_BYTES_MAX,
    SEND_BUFFER_BYTES, STREAM_WINDOW_BYTES, checksum, failure, metadata,
};
use crate::peer::batch::{self, Outgoing, malformed};
use crate::peer::connection::{Connection, Local, Negotiated};
use crate::peer::dial::{Call, WRONG_PORT};
use crate::peer::handshake::{Greeting, HANDSHAKE_BYTES_MAX, Refused};
use crate::peer::outdated;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::rt::Executor as _;
use hyper_util::rt::TokioIo;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::peer::v1::peer_client::PeerClient;
use protocol::placement::peer::v1::{Batch, ChallengeRequest};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Streaming};

/// The shortest keepalive interval, so that a short election timeout does not turn a brief stall into a reconnect.
const KEEPALIVE_MIN: Duration = Duration::from_millis(500);
/// A connection is dead after this many keepalive intervals without data: within two election timeouts.
const SILENT_INTERVALS_MAX: u32 = 3;

/// Why a call was not established.
#[derive(Debug)]
pub(in crate::peer) enum ConnectError {
    /// No gRPC server responded.
    NoResponse(io::Error),
    Refused(Refused),
}

/// One HTTP/2 connection, as a service for tonic's clients.
#[derive(Clone)]
pub(super) struct Http2 {
    requests: SendRequest<Body>,
    meter: Arc<Meter>,
    /// Cancelled once the connection takes no more requests.
    closed: CancellationToken,
    /// The connection closes when its last handle is dropped.
    _open: Arc<DropGuard>,
}

impl Http2 {
    pub(super) async fn open<S>(stream: S, local: &Local) -> io::Result<Http2>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (executor, guard) = Executor::new(&local.tasks);
        let (stream, meter) = Metered::new(stream);
        let handshake = Builder::new(executor.clone())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(HTTP2_FRAME_BYTES_MAX)
            .max_header_list_size(HEADERS_BYTES_MAX)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .handshake(TokioIo::new(stream));
        let (requests, dispatcher) = handshake.await.map_err(io::Error::other)?;
        let closed = CancellationToken::new();
        let closing = closed.clone().drop_guard();
        executor.execute(dispatcher.map(move |_| drop(closing)));
        Ok(Http2 {
            requests,
            meter,
            closed,
            _open: Arc::new(guard),
        })
    }
}

impl tower::Service<http::Request<Body>> for Http2 {
    type Response = http::Response<hyper::body::Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn poll_ready(&mut self, task: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.requests.poll_ready(task)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.requests.send_request(request).boxed()
    }
}

/// Performs the connecting side of the handshake on a stream that is connected to `address`.
pub(in crate::peer) async fn connect<S>(
    stream: S,
    address: SocketAddr,
    call: &Call<'_>,
) -> Result<Connection, ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let opened = Http2::open(stream, call.local).await;
    let http2 = opened.map_err(ConnectError::NoResponse)?;
    let mut client = PeerClient::with_origin(http2.clone(), origin(address, call.local))
        .max_decoding_message_size(HANDSHAKE_BYTES_MAX);
    // Another kind of server may end the connection at once, and hyper may never fail a request queued just then.
    let response = tokio::select! {
        biased;
        response = client.challenge(ChallengeRequest {}) => response,
        () = http2.closed.cancelled() => Err(tonic::Status::unavailable("the connection was closed")),
    };
    let challenge = match response {
        Ok(response) => response.into_inner().nonce,
        Err(status) if status.code() == Code::Unimplemented => {
            return Err(ConnectError::Refused(io::Error::other(WRONG_PORT).into()));
        }
        Err(status) => return Err(ConnectError::NoResponse(failure(&status))),
    };
    let client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
    let authenticated = authenticate(client, http2, call, challenge).await;
    authenticated.map_err(ConnectError::Refused)
}

/// The scheme and authority of calls to `address`.
pub(super) fn origin(address: SocketAddr, local: &Local) -> http::Uri {
    let scheme = match local.settings.tls {
        Some(_) => "https",
        None => "http",
    };
    // Without the IPv6 zone, which is not valid in a URI.
    let address = SocketAddr::new(address.ip(), address.port());
    let origin = format!("{scheme}://{address}").parse();
    origin.expect("a socket address is a valid authority")
}

async fn authenticate(
    mut client: PeerClient<Http2>,
    http2: Http2,
    call: &Call<'_>,
    challenge: Bytes,
) -> Result<Connection, Refused> {
    let greeting = Greeting::new(call, &challenge)?;
    // The call starts without batches. They follow once the member has proved the token.
    let (outgoing_tx, outgoing_rx) = oneshot::channel::<Outgoing>();
    let batches = outgoing_rx.map(|outgoing| outgoing.unwrap_or_else(|_| stream::empty().boxed()));
    let mut request = Request::new(batches.flatten_stream().map(checksum::seal).boxed());
    let headers = request.metadata_mut();
    headers.insert_bin(metadata::CHALLENGE, MetadataValue::from_bytes(&challenge));
    metadata::put(headers, metadata::HELLO, &greeting.proven);
    // Snapshots and joins have their own time limits.
    let keepalive = matches!(
        call.purpose,
        Purpose::Messages | Purpose::Requests | Purpose::Heartbeats
    )
    .then(|| (call.local.settings.dead_after / 2).max(KEEPALIVE_MIN));
    if let Some(interval) = keepalive {
        let millis = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
        headers.insert(metadata::KEEPALIVE, millis.into());
    }
    let response = start(&mut client, call.purpose, request).await;
    let response =
        response.map_err(
            |status| match metadata::get(status.metadata(), metadata::REFUSED) {
                Some(refusal) => greeting.refused(refusal),
                None => failure(&status).into(),
            },
        )?;
    let welcome = metadata::get(response.metadata(), metadata::WELCOME);
    greeting
        .verify(&welcome.ok_or_else(|| malformed("the response has no proof of the token"))?)?;
    http2.meter.authenticated();
    let version = metadata::text(response.metadata(), metadata::VERSION);
    let version = version
        .ok_or_else(|| malformed("the response has no version"))?
        .to_owned();
    outdated::check(&version)?;
    let negotiated = Negotiated { version };
    let incoming = checksum::verified(response.into_inner());
    Ok(Connection::new(negotiated, move |outgoing| {
        // If the call has already ended, `incoming` reports why.
        let _ = outgoing_tx.send(outgoing);
        batch::until(incoming, silence(http2, keepalive))
    }))
}

/// Starts the RPC for a purpose.
pub(super) fn start<'a>(
    client: &'a mut PeerClient<Http2>,
    purpose: Purpose,
    request: Request<stream::BoxStream<'static, Batch>>,
) -> BoxFuture<'a, tonic::Result<Response<Streaming<Batch>>>> {
    match purpose {
        Purpose::Messages | Purpose::Unspecified => client.raft(request).boxed(),
        Purpose::Heartbeats => client.heartbeats(request).boxed(),
        Purpose::Requests => client.forward(request).boxed(),
        Purpose::Snapshot => client.snapshot(request).boxed(),
        Purpose::Join => client.join(request).boxed(),
    }
}

/// Holds the connection open, and resolves when the member's keepalives stop. Unlike TCP's probes, this also detects a
/// frozen process or a failure behind a proxy. Unlike HTTP/2 pings, it tolerates a large message on a slow network,
/// because every received byte counts. Counting intervals makes it immune to a pause of this process.
async fn silence(http2: Http2, keepalive: Option<Duration>) -> io::Error {
    let Some(interval) = keepalive else {
        return std::future::pending().await;
    };
    let mut silent = 0;
    while silent < SILENT_INTERVALS_MAX {
        let before = http2.meter.received();
        sleep(interval).await;
        silent = if http2.meter.received() == before {
            silent + 1
        } else {
            0
        };
    }
    let reason = format!("the member sent nothing for {:?}", interval * silent);
    io::Error::new(io::ErrorKind::TimedOut, reason)
}
