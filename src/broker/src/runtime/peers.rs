//! Replication over gRPC. A follower opens one stream to each of its leaders, which carries all their shards: positions
//! one way, and records the other. A second connection is the bulk lane, which a leader of version 0.5.0 refuses.

use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, future, stream};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use input::labels::REPLICATION_LISTENER;
use network::Connector;
use placement_client::cluster::{IsrMember, Layout, NodeState};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::crashes::StreamGuard;
use super::driver::Driver;
use crate::APPEND_BYTES_MAX;
use crate::core::{Envelope, Lane, Link, Message, serves_without_center};

const METHOD: &str = "/placement.broker.v1.Replication/Follow";
const BULK_METHOD: &str = "/placement.broker.v1.Replication/FollowBulk";
/// The key of the gRPC metadata with the follower's public incarnation, which no broker of another cluster has.
const FOLLOWER_METADATA: &str = "follower-bin";
const MESSAGE_BYTES_MAX: usize = 2 * APPEND_BYTES_MAX;
const WINDOW_BYTES: u32 = 4 << 20;
const FRAME_BYTES: u32 = 256 << 10;
const CONNECT_TIME: Duration = Duration::from_secs(2);
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIME: Duration = Duration::from_secs(4);
/// The timeout of a leader's ping, which is long because the ping queues behind records. It only cleans up dead
/// connections, since the follower is the side that reconnects.
const LEADER_PING_TIME: Duration = Duration::from_secs(60);
const RECONNECT_BACKOFF_MIN: Duration = Duration::from_millis(25);
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_secs(2);
/// How long a follower does without the bulk lane after failing to open it.
const BULK_BACKOFF: Duration = Duration::from_secs(60);
/// The least time between two warnings about one leader.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// How long a leader must be unreachable before a warning. A dead leader is fenced sooner, which needs no warning.
const WARNING_DELAY: Duration = Duration::from_secs(8);
const CONNECTIONS_MAX: usize = 4_096;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The sending end of one lane of a link. Only the lane's newest stream takes messages.
#[derive(Default)]
pub(super) struct Outlet {
    /// The serial number of the newest stream.
    number: u64,
    /// The waker of the newest stream, while that stream waits for a message.
    waker: Option<Waker>,
}

impl Outlet {
    pub(super) fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

/// The outgoing messages of a lane, until a newer stream replaces this one.
fn outgoing(driver: Arc<Driver>, link: Link, lane: Lane) -> impl Stream<Item = Envelope> + Send {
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
    driver: Arc<Driver>,
    mut connections: mpsc::Receiver<std::net::TcpStream>,
) {
    let mut tasks = JoinSet::new();
    while let Some(connection) = connections.recv().await {
        while tasks.try_join_next().is_some() {}
        if tasks.len() < CONNECTIONS_MAX {
            tasks.spawn(accept(Arc::clone(&driver), connection));
        }
    }
}

/// Serves one follower's connection. The caller drops the error, because the follower logs why a connection has failed.
async fn accept(driver: Arc<Driver>, connection: std::net::TcpStream) -> Result<(), Failure> {
    let connection = TcpStream::from_std(connection)?;
    connection.set_nodelay(true)?;
    let Some(identity) = &driver.identity else {
        timeout(CONNECT_TIME, connection.readable()).await??;
        return serve_http2(driver, connection, None).await;
    };
    let (connection, key) = timeout(CONNECT_TIME, identity.accept(connection)).await??;
    if !driver
        .view
        .layout()
        .peer_keys
        .values()
        .any(|known| *known == key)
    {
        return Ok(());
    }
    serve_http2(driver, connection, Some(key)).await
}

async fn serve_http2(
    driver: Arc<Driver>,
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    key: Option<String>,
) -> Result<(), Failure> {
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        respond(Arc::clone(&driver), key.clone(), request)
    });
    let mut server = http2::Builder::new(TokioExecutor::new());
    server
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(LEADER_PING_TIME);
    Ok(server
        .serve_connection(TokioIo::new(connection), service)
        .await?)
}

async fn respond(
    driver: Arc<Driver>,
    key: Option<String>,
    request: hyper::Request<Incoming>,
) -> Result<hyper::Response<tonic::body::Body>, Infallible> {
    let lane = match request.uri().path() {
        METHOD => Lane::Main,
        BULK_METHOD => Lane::Bulk,
        _ => {
            return Ok(
                Status::unimplemented("this is a broker's port for replication").into_http(),
            );
        }
    };
    let follow = tower::service_fn(move |request| {
        future::ready(lead(Arc::clone(&driver), key.as_ref(), lane, request))
    });
    let mut grpc = tonic::server::Grpc::new(ProstCodec::<Envelope, Envelope>::default())
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(grpc.streaming(follow, request).await)
}

/// Authenticates a follower's stream, passes its positions to the core, and responds with the messages of `lane`.
fn lead(
    driver: Arc<Driver>,
    key: Option<&String>,
    lane: Lane,
    request: Request<Streaming<Envelope>>,
) -> Result<Response<impl Stream<Item = Result<Envelope, Status>> + Send + use<>>, Status> {
    let incarnation = request
        .metadata()
        .get_bin(FOLLOWER_METADATA)
        .and_then(|value| value.to_bytes().ok());
    let follower = member(&driver.view.layout(), incarnation.as_ref(), key)
        .ok_or_else(|| Status::permission_denied("the caller is not a broker of this cluster"))?;
    let mut positions = request.into_inner();
    let mut updates = outgoing(Arc::clone(&driver), Link::ToFollower(follower.node), lane);
    // The positions are received in a task of their own, because the response is not polled while the link is full.
    let mut receiving = JoinSet::from_iter([async move {
        let _guard = (lane == Lane::Main).then(|| StreamGuard {
            peer: follower,
            closed: driver.closed_streams.clone(),
        });
        while let Some(envelope) = positions.message().await? {
            driver.with(|state| state.core.receive(follower, Message(envelope)));
        }
        Ok(())
    }]);
    Ok(Response::new(stream::poll_fn(move |context| {
        if lane == Lane::Main
            && let Poll::Ready(ended) = receiving.poll_join_next(context)
        {
            // The follower logs the error.
            return Poll::Ready(ended.and_then(|joined| joined.ok()?.err()).map(Err));
        }
        updates
            .poll_next_unpin(context)
            .map(|envelope| envelope.map(Ok))
    })))
}

/// The broker that a caller claims to be, if it has registered the caller's key.
fn member(layout: &Layout, incarnation: Option<&Bytes>, key: Option<&String>) -> Option<IsrMember> {
    let node = layout
        .nodes
        .values()
        .find(|node| Some(&node.incarnation) == incarnation)?;
    (layout.peer_keys.get(&node.id) == key && node.state() != NodeState::Removed).then_some(
        IsrMember {
            node: node.id,
            epoch: node.epoch,
        },
    )
}

/// Where the other brokers reach broker `node`.
pub(super) fn replication_address(layout: &Layout, node: u32) -> Option<String> {
    let listeners = layout.listeners.get(&node);
    let listener = listeners.and_then(|listeners| listeners.get(REPLICATION_LISTENER));
    listener
        .or(layout.nodes.get(&node)?.addresses.first())
        .cloned()
}

/// A leader of this broker, with all that a connection to it depends on. Any change makes the follower reconnect.
#[derive(Clone, PartialEq)]
struct Upstream {
    member: IsrMember,
    address: String,
    key: Option<String>,
    own_incarnation: Bytes,
}

impl Upstream {
    fn of(layout: &Layout, leader: u32, me: u32) -> Option<Upstream> {
        let node = layout.nodes.get(&leader).filter(|_| leader != me)?;
        Some(Upstream {
            member: IsrMember {
                node: leader,
                epoch: node.epoch,
            },
            address: replication_address(layout, leader).unwrap_or_default(),
            key: layout.peer_keys.get(&leader).cloned(),
            own_incarnation: layout.nodes.get(&me)?.incarnation.clone(),
        })
    }
}

/// The follower's side: one task for each leader, by the leader's id. Removing an entry aborts its task.
#[derive(Default)]
pub(super) struct Upstreams(HashMap<u32, Connection>);

struct Connection {
    upstream: Upstream,
    /// No replica follows that broker any more. It may serve on without the center, so it still has to hear of that.
    is_former: bool,
    _task: JoinSet<Infallible>,
}

impl Upstreams {
    pub(super) fn update(
        &mut self,
        driver: &Arc<Driver>,
        layout: &Layout,
        leaders: &BTreeSet<u32>,
    ) {
        let upstream = |leader: &u32| Upstream::of(layout, *leader, driver.session.member().node);
        let may_serve_on = |leader: &u32| {
            layout.nodes.get(leader).is_some_and(|node| {
                serves_without_center(node) && !(node.stopping && node.state() == NodeState::Fenced)
            })
        };
        self.0.retain(|leader, known| {
            let was_former = std::mem::replace(&mut known.is_former, !leaders.contains(leader));
            // A broker that leads again gets a new connection, because the old one may be in a long backoff.
            let is_wanted = if known.is_former {
                may_serve_on(leader)
            } else {
                !was_former
            };
            is_wanted && upstream(leader).as_ref() == Some(&known.upstream)
        });
        for wanted in leaders.iter().filter_map(upstream) {
            self.0
                .entry(wanted.member.node)
                .or_insert_with(|| Connection {
                    upstream: wanted.clone(),
                    is_former: false,
                    _task: JoinSet::from_iter([follow(Arc::clone(driver), wanted)]),
                });
        }
    }
}

/// Replicates from one leader, and reconnects with a backoff after each failure.
async fn follow(driver: Arc<Driver>, leader: Upstream) -> Infallible {
    let mut backoff = RECONNECT_BACKOFF_MIN;
    let mut connected = Instant::now();
    let mut next_warning = connected;
    let mut bulk_due = connected;
    loop {
        let (error, is_notable) = match Box::pin(connect(&driver, &leader, Lane::Main)).await {
            Ok(updates) => {
                let began = Instant::now();
                driver.with(|state| state.core.reconnected(leader.member.node));
                let error = tokio::select! {
                    error = receive(&driver, &leader, Lane::Main, updates) => error,
                    error = follow_bulk(&driver, &leader, &mut bulk_due) => error,
                };
                connected = Instant::now();
                let _ = driver.closed_streams.try_send(leader.member);
                if connected > began + RECONNECT_BACKOFF_MAX {
                    backoff = RECONNECT_BACKOFF_MIN;
                }
                (error, true)
            }
            Err(error) => (error, connected.elapsed() > WARNING_DELAY),
        };
        sleep(backoff).await;
        backoff = RECONNECT_BACKOFF_MAX.min(2 * backoff);
        let is_followed = || driver.with(|state| state.core.followed.contains(&leader.member.node));
        if is_notable && Instant::now() >= next_warning && is_followed() {
            next_warning = Instant::now() + WARNING_INTERVAL;
            let mut cause: &dyn std::error::Error = &*error;
            while let Some(source) = cause.source() {
                cause = source;
            }
            let Upstream {
                member, address, ..
            } = &leader;
            let line = format!(
                "cannot replicate from broker {} at {address:?}: {cause}",
                member.node
            );
            driver.with(|state| state.journal.write_line(log::Level::Warn, line));
        }
    }
}

/// Opens the bulk lane once it is `due`, and receives on it until it fails. Without the bulk lane, the main lane
/// carries everything.
async fn follow_bulk(driver: &Arc<Driver>, leader: &Upstream, due: &mut Instant) -> Failure {
    sleep_until(*due).await;
    match Box::pin(connect(driver, leader, Lane::Bulk)).await {
        Ok(updates) => receive(driver, leader, Lane::Bulk, updates).await,
        Err(error) if error.downcast_ref().map(Status::code) == Some(Code::Unimplemented) => {
            future::pending().await
        }
        // The leader may count on the bulk lane by now. Returning the error reconnects the main lane, which resets
        // that.
        Err(error) => {
            *due = Instant::now() + BULK_BACKOFF;
            error
        }
    }
}

async fn receive(
    driver: &Driver,
    leader: &Upstream,
    lane: Lane,
    mut updates: Streaming<Envelope>,
) -> Failure {
    loop {
        match updates.message().await {
            Ok(Some(envelope)) => {
                driver.with(|state| state.core.receive(leader.member, Message(envelope)))
            }
            Ok(None) => return "the leader has ended the stream".into(),
            Err(status) => return status.into(),
        }
        driver.has_room(lane).await;
    }
}

async fn connect(
    driver: &Arc<Driver>,
    leader: &Upstream,
    lane: Lane,
) -> Result<Streaming<Envelope>, Failure> {
    let connector = Connector::new(&leader.address, CONNECT_TIME);
    let connector = match (&driver.identity, &leader.key) {
        (Some(identity), Some(key)) => identity.secure(connector, key)?,
        (None, None) => connector,
        _ => return Err("only one of the two brokers reaches the center over TLS".into()),
    };
    let endpoint = connector
        .endpoint()?
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIME)
        .initial_stream_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES);
    let mut grpc = tonic::client::Grpc::new(endpoint.connect_with_connector(connector).await?)
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let link = Link::ToLeader(leader.member.node);
    let (method, positions) = match lane {
        Lane::Main => (METHOD, outgoing(Arc::clone(driver), link, lane).boxed()),
        Lane::Bulk => (BULK_METHOD, stream::empty().boxed()),
    };
    let mut request = Request::new(positions);
    request.metadata_mut().insert_bin(
        FOLLOWER_METADATA,
        MetadataValue::from_bytes(&leader.own_incarnation),
    );
    grpc.ready().await?;
    let response = timeout(
        PING_TIME,
        grpc.streaming(request, method.parse()?, ProstCodec::default()),
    )
    .await??;
    Ok(response.into_inner())
}

#[cfg(test)]
mod tests {
    use placement_client::cluster::Node;

    use super::*;

    #[test]
    fn caller_needs_the_key_of_the_broker_that_it_names() {
        let mut layout = Layout::default();
        for id in [1, 2] {
            layout.nodes.insert(
                id,
                Node {
                    id,
                    incarnation: format!("run {id}").into(),
                    ..Node::default()
                },
            );
            layout.peer_keys.insert(id, format!("key {id}"));
        }
        let admitted = |run: &'static str, key: Option<&str>| {
            member(&layout, Some(&run.into()), key.map(str::to_owned).as_ref())
                .map(|member| member.node)
        };
        assert_eq!(admitted("run 2", Some("key 2")), Some(2));
        for (run, key) in [
            ("run 2", Some("key 1")),
            ("run 2", Some("foreign")),
            ("run 2", None),
            ("foreign", Some("key 2")),
        ] {
            assert_eq!(admitted(run, key), None);
        }
    }
}
