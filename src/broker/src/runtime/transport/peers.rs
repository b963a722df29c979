//! Replication over gRPC. A follower opens one stream to each of its leaders, which carries all their shards: positions
//! one way, and records the other. A second connection is the bulk lane.
//! This module has the side that listens, where [relayed requests](super::RelayService) and beats arrive too.

use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt, future, stream};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use placement_client::cluster::{ClusterView, IsrMember, Layout};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::Transport;
use super::crashes::StreamGuard;
use super::peer_access::{authenticate, is_admitted};
use crate::APPEND_BYTES_MAX;
use crate::core::{Beat, Envelope, Lane, Link, Message};
use crate::runtime::driver::Driver;

pub(crate) const METHOD: &str = "/placement.broker.v1.Replication/Follow";
pub(crate) const BULK_METHOD: &str = "/placement.broker.v1.Replication/FollowBulk";
pub(super) const BEATS_METHOD: &str = "/placement.broker.v1.Replication/Beats";
pub(crate) const MESSAGE_BYTES_MAX: usize = 2 * APPEND_BYTES_MAX;
pub(crate) const WINDOW_BYTES: u32 = 4 << 20;
/// The largest window that HTTP/2 allows for a connection. The senders' limits bound the memory.
const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;
pub(crate) const CONNECT_TIME: Duration = Duration::from_secs(2);
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(2);
/// The timeout of a leader's ping, which is long because the ping queues behind records. It only cleans up dead
/// connections, since the follower is the side that reconnects.
const LEADER_PING_TIME: Duration = Duration::from_secs(60);
const CONNECTIONS_MAX: usize = 4_096;

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The outgoing messages of a lane, until a newer stream replaces this one.
pub(crate) fn outgoing(
    driver: Arc<Driver>,
    link: Link,
    lane: Lane,
) -> impl Stream<Item = Envelope> + Send {
    let number = driver.with(|state| {
        // A follower opens its bulk lane after the main one, and gives up both together.
        state.core.set_bulk_lane(link, lane == Lane::Bulk);
        let outlet = state.outlets.entry((link, lane)).or_default();
        outlet.wake();
        outlet.number += 1;
        outlet.number
    });
    stream::poll_fn(move |context| {
        driver.with(|state| {
            let outlet = state.outlets.entry((link, lane)).or_default();
            if outlet.number != number {
                return Poll::Ready(None);
            }
            match state.core.take_message_on(link, lane) {
                Some(Message(envelope)) => Poll::Ready(Some(envelope)),
                None => {
                    outlet.waker = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
    })
}

/// The leader's side: serves the connections of followers.
pub(super) async fn serve(
    transport: Arc<Transport>,
    mut connections: mpsc::Receiver<std::net::TcpStream>,
) {
    let mut tasks = JoinSet::new();
    while let Some(connection) = connections.recv().await {
        while tasks.try_join_next().is_some() {}
        if tasks.len() < CONNECTIONS_MAX {
            tasks.spawn(accept(Arc::clone(&transport), connection));
        }
    }
}

/// Serves one follower's connection. The caller drops the error, because the follower logs why a connection has failed.
async fn accept(transport: Arc<Transport>, connection: std::net::TcpStream) -> Result<(), Failure> {
    let connection = TcpStream::from_std(connection)?;
    connection.set_nodelay(true)?;
    let Some(identity) = &transport.identity else {
        timeout(CONNECT_TIME, connection.readable()).await??;
        return serve_admitted(transport, connection, None).await;
    };
    let (connection, key) = timeout(CONNECT_TIME, identity.accept(connection)).await??;
    if !transport
        .driver
        .view
        .layout()
        .nodes
        .values()
        .any(|node| node.peer_key == key)
    {
        return Ok(());
    }
    serve_admitted(transport, connection, Some(key)).await
}

/// Serves a connection until it ends, or the broker that it comes from is no longer admitted.
async fn serve_admitted(
    transport: Arc<Transport>,
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    key: Option<String>,
) -> Result<(), Failure> {
    let (callers, callers_rx) = mpsc::channel(1);
    let refused = await_refusal(transport.driver.view.clone(), callers_rx, key.clone());
    let view = transport.driver.view.clone();
    let admit = move |metadata: &MetadataMap| {
        let caller = authenticate(&view.layout(), metadata, key.as_ref())?;
        // Only the first one is taken, because all requests of a connection come from one registration.
        let _ = callers.try_send(caller);
        Ok(caller)
    };
    tokio::select! {
        biased;
        () = refused => Ok(()),
        result = serve_http2(transport, connection, admit) => result,
    }
}

/// Waits for the first of the `callers` on a connection with this `key`, and then until that is no longer admitted.
async fn await_refusal(
    mut view: ClusterView,
    mut callers: mpsc::Receiver<IsrMember>,
    key: Option<String>,
) {
    let Some(caller) = callers.recv().await else {
        return;
    };
    let is_refused = |layout: &Layout| !is_admitted(layout, caller, key.as_ref());
    // A view that has ended changes no more.
    if view.wait_for(is_refused).await.is_err() {
        future::pending::<()>().await;
    }
}

async fn serve_http2(
    transport: Arc<Transport>,
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    admit: impl Fn(&MetadataMap) -> Result<IsrMember, Status> + Send + 'static,
) -> Result<(), Failure> {
    let is_relay = Arc::new(Notify::new());
    // The reference is weak, because a connection that has left this thread must not keep the log open.
    let (weak, relayed) = (Arc::downgrade(&transport), Arc::clone(&is_relay));
    let relay = transport.relay.clone();
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        let caller = admit(&MetadataMap::from_headers(request.headers().clone()));
        if request.uri().path() == relay.method {
            relayed.notify_one();
            let responding = (relay.respond)(caller, request);
            return responding.map(Ok).left_future();
        }
        respond(weak.clone(), caller, request).right_future()
    });
    let mut server = http2::Builder::new(TokioExecutor::new());
    server
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(LEADER_PING_TIME)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(transport.relay.streams_max as u32)
        .max_pending_accept_reset_streams(transport.relay.streams_max)
        .max_local_error_reset_streams(None);
    let mut serving = Box::pin(server.serve_connection(TokioIo::new(connection), service));
    tokio::select! {
        result = &mut serving => return Ok(result?),
        () = is_relay.notified() => {}
    }
    // Relayed requests are decrypted and decoded on the application's runtime, so that they do not delay the
    // replication.
    let mut moved = JoinSet::new();
    moved.spawn_on(serving, &transport.driver.outside);
    moved.join_next().await;
    Ok(())
}

async fn respond(
    transport: Weak<Transport>,
    caller: Result<IsrMember, Status>,
    request: hyper::Request<Incoming>,
) -> Result<hyper::Response<tonic::body::Body>, !> {
    let Some(transport) = transport.upgrade() else {
        return Ok(Status::unavailable("the broker has stopped").into_http());
    };
    let lane = match request.uri().path() {
        METHOD => Lane::Main,
        BULK_METHOD => Lane::Bulk,
        BEATS_METHOD => return Ok(respond_to_beats(&transport.driver, caller, request).await),
        _ => {
            return Ok(
                Status::unimplemented("this is a broker's port for replication").into_http(),
            );
        }
    };
    let follower = match caller {
        Ok(follower) => follower,
        Err(status) => return Ok(status.into_http()),
    };
    let follow = tower::service_fn(move |request| {
        future::ready(Ok(lead(Arc::clone(&transport), follower, lane, request)))
    });
    let mut grpc = tonic::server::Grpc::new(ProstCodec::<Envelope, Envelope>::default())
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(grpc.streaming(follow, request).await)
}

async fn respond_to_beats(
    driver: &Arc<Driver>,
    caller: Result<IsrMember, Status>,
    request: hyper::Request<Incoming>,
) -> hyper::Response<tonic::body::Body> {
    // A follower relies on the code of this refusal to tell this broker from one before 0.8.0.
    let neighbor = match caller {
        Ok(neighbor) => neighbor,
        Err(status) => return status.into_http(),
    };
    let receive = tower::service_fn(|request| receive_beats(Arc::clone(driver), neighbor, request));
    let mut grpc = tonic::server::Grpc::new(ProstCodec::<(), Beat>::default());
    grpc.client_streaming(receive, request).await
}

/// Passes a neighbor's beats to the core. A pause of the driver's thread delays them, but does not count as silence.
async fn receive_beats(
    driver: Arc<Driver>,
    neighbor: IsrMember,
    request: Request<Streaming<Beat>>,
) -> Result<Response<()>, Status> {
    if driver.silence_limit_ms().is_none() {
        return Err(Status::unimplemented("this broker watches for no silence"));
    }
    let mut beats = request.into_inner();
    while let Some(beat) = beats.message().await? {
        driver.with(|state| state.core.receive_beat(neighbor, &beat));
    }
    Ok(Response::new(()))
}

/// Passes a follower's positions to the core, and responds with the messages of `lane`.
fn lead(
    transport: Arc<Transport>,
    follower: IsrMember,
    lane: Lane,
    request: Request<Streaming<Envelope>>,
) -> Response<impl Stream<Item = Result<Envelope, Status>> + Send + use<>> {
    let mut positions = request.into_inner();
    let mut updates = outgoing(
        Arc::clone(&transport.driver),
        Link::ToFollower(follower.node),
        lane,
    );
    // The positions are received in a task of their own, because the response is not polled while the link is full.
    let mut receiving = JoinSet::from_iter([async move {
        let _guard = (lane == Lane::Main).then(|| StreamGuard {
            peer: follower,
            closed: transport.closed_streams.clone(),
        });
        while let Some(envelope) = positions.message().await? {
            let message = Message(envelope);
            let checked = message.check_level(follower.node);
            transport
                .driver
                .with(|state| state.core.receive(follower, message));
            checked.map_err(|outdated| Status::failed_precondition(outdated.to_string()))?;
        }
        Ok(())
    }]);
    Response::new(stream::poll_fn(move |context| {
        if lane == Lane::Main
            && let Poll::Ready(ended) = receiving.poll_join_next(context)
        {
            // The follower logs the error.
            return Poll::Ready(ended.and_then(|joined| joined.ok()?.err()).map(Err));
        }
        updates
            .poll_next_unpin(context)
            .map(|envelope| envelope.map(Ok))
    }))
}
