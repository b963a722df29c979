//! Replication over gRPC. A follower opens one stream to each of its leaders, which carries all their shards: positions
//! one way, and records the other.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, future, stream};
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use network::Connector;
use placement_client::cluster::{IsrMember, Layout, NodeState};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::REPLICATION_LISTENER;
use super::driver::Driver;
use crate::APPEND_BYTES_MAX;
use crate::core::{Envelope, Link, Message};

const METHOD: &str = "/placement.broker.v1.Replication/Follow";
/// Has the follower's public incarnation, which no broker of another cluster has.
const FOLLOWER_METADATA: &str = "follower-bin";
const MESSAGE_BYTES_MAX: usize = 2 * APPEND_BYTES_MAX;
const WINDOW_BYTES: u32 = 4 << 20;
const FRAME_BYTES: u32 = 256 << 10;
const CONNECT_TIME: Duration = Duration::from_secs(2);
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIME: Duration = Duration::from_secs(4);
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// A dead leader is fenced sooner, which needs no warning.
const WARNING_DELAY: Duration = Duration::from_secs(8);
const CONNECTIONS_MAX: usize = 4_096;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The messages of a link, until a newer stream takes its place.
fn outgoing(driver: Arc<Driver>, link: Link) -> impl Stream<Item = Envelope> + Send {
    let number = driver.with(|state| {
        let (newest, waker) = state.streams.entry(link).or_default();
        waker.take().inspect(|waker| waker.wake_by_ref());
        *newest += 1;
        *newest
    });
    stream::poll_fn(move |context| {
        driver.with(|state| {
            let Some((_, waker)) = state
                .streams
                .get_mut(&link)
                .filter(|(newest, _)| *newest == number)
            else {
                return Poll::Ready(None);
            };
            match state.core.take_message(link) {
                Some(Message(envelope)) => Poll::Ready(Some(envelope)),
                None => {
                    *waker = Some(context.waker().clone());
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

/// The follower reports why a connection has failed.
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
    let follow = tower::service_fn(move |request| {
        future::ready(lead(Arc::clone(&driver), key.as_ref(), request))
    });
    let service =
        hyper::service::service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
            let follow = follow.clone();
            async move {
                let mut grpc =
                    tonic::server::Grpc::new(ProstCodec::<Envelope, Envelope>::default())
                        .max_decoding_message_size(MESSAGE_BYTES_MAX);
                Ok::<_, Infallible>(match request.uri().path() {
                    METHOD => grpc.streaming(follow, request).await,
                    _ => {
                        Status::unimplemented("this is a broker's port for replication").into_http()
                    }
                })
            }
        });
    let mut server = http2::Builder::new(TokioExecutor::new());
    server
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIME);
    Ok(server
        .serve_connection(TokioIo::new(connection), service)
        .await?)
}

fn lead(
    driver: Arc<Driver>,
    key: Option<&String>,
    request: Request<Streaming<Envelope>>,
) -> Result<Response<impl Stream<Item = Result<Envelope, Status>> + Send + use<>>, Status> {
    let incarnation = request
        .metadata()
        .get_bin(FOLLOWER_METADATA)
        .and_then(|value| value.to_bytes().ok());
    let follower = member(&driver.view.layout(), incarnation.as_ref(), key)
        .ok_or_else(|| Status::permission_denied("the caller is not a broker of this cluster"))?;
    let mut positions = request.into_inner();
    let mut updates = outgoing(Arc::clone(&driver), Link::ToFollower(follower.node));
    Ok(Response::new(stream::poll_fn(move |context| {
        while let Poll::Ready(received) = positions.poll_next_unpin(context) {
            let Some(Ok(envelope)) = received else {
                return Poll::Ready(None);
            };
            driver.with(|state| state.core.receive(follower, Message(envelope)));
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
        let listener = layout
            .listeners
            .get(&leader)
            .and_then(|listeners| listeners.get(REPLICATION_LISTENER));
        Some(Upstream {
            member: IsrMember {
                node: leader,
                epoch: node.epoch,
            },
            address: listener
                .or(node.addresses.first())
                .cloned()
                .unwrap_or_default(),
            key: layout.peer_keys.get(&leader).cloned(),
            own_incarnation: layout.nodes.get(&me)?.incarnation.clone(),
        })
    }
}

/// The follower's side: a task for each leader, which ends when it is dropped.
#[derive(Default)]
pub(super) struct Upstreams(HashMap<u32, (Upstream, JoinSet<Infallible>)>);

impl Upstreams {
    pub(super) fn update(&mut self, driver: &Arc<Driver>, layout: &Layout) {
        let leaders: HashSet<u32> = layout.shards.values().map(|shard| shard.leader).collect();
        let upstream = |leader: &u32| Upstream::of(layout, *leader, driver.session.member().node);
        self.0.retain(|leader, (known, _)| {
            leaders.contains(leader) && upstream(leader).as_ref() == Some(known)
        });
        for wanted in leaders.iter().filter_map(upstream) {
            self.0.entry(wanted.member.node).or_insert_with(|| {
                (
                    wanted.clone(),
                    JoinSet::from_iter([follow(Arc::clone(driver), wanted)]),
                )
            });
        }
    }
}

async fn follow(driver: Arc<Driver>, leader: Upstream) -> Infallible {
    let mut warning_due = Some(Instant::now() + WARNING_DELAY);
    loop {
        match Box::pin(connect(&driver, &leader)).await {
            Ok(mut updates) => {
                driver.with(|state| state.core.reconnected(leader.member.node));
                while let Ok(Some(envelope)) = updates.message().await {
                    driver.with(|state| state.core.receive(leader.member, Message(envelope)));
                    driver.has_room().await;
                }
                warning_due = Some(Instant::now() + WARNING_DELAY);
            }
            Err(error) if warning_due.take_if(|due| *due <= Instant::now()).is_some() => {
                let mut cause: &dyn std::error::Error = &*error;
                while let Some(source) = cause.source() {
                    cause = source;
                }
                log::warn!(
                    "cannot replicate from broker {} at {:?}: {cause}",
                    leader.member.node,
                    leader.address
                );
            }
            Err(_) => {}
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn connect(driver: &Arc<Driver>, leader: &Upstream) -> Result<Streaming<Envelope>, Failure> {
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
    let mut request = Request::new(outgoing(
        Arc::clone(driver),
        Link::ToLeader(leader.member.node),
    ));
    request.metadata_mut().insert_bin(
        FOLLOWER_METADATA,
        MetadataValue::from_bytes(&leader.own_incarnation),
    );
    grpc.ready().await?;
    let response = timeout(
        PING_TIME,
        grpc.streaming(request, METHOD.parse()?, ProstCodec::default()),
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
