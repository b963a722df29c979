//! The side of the [replication](super::peers) that connects: a follower's streams to its leaders.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use network::Connector;
use network::backoff::Backoff;
use placement_client::cluster::{IsrMember, Layout, NodeState};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Streaming};
use tonic_prost::ProstCodec;

use super::Transport;
use super::peer_access::{FOLLOWER_METADATA, exclusion, replication_address};
use super::peers::{
    BEATS_METHOD, BULK_METHOD, CONNECT_TIME, Failure, MESSAGE_BYTES_MAX, METHOD, PING_INTERVAL,
    WINDOW_BYTES, outgoing,
};
use super::tls::Identity;
use crate::cause::OutdatedPeer;
use crate::core::{Envelope, Lane, Link, Message, serves_without_center};
use crate::runtime::driver::Driver;

const PING_TIME: Duration = Duration::from_secs(4);
const RECONNECT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_secs(2));
/// How long a follower does without the bulk lane after failing to open it.
const BULK_BACKOFF: Duration = Duration::from_secs(60);
/// The least time between two warnings about one leader.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// How long a leader must be unreachable before a warning. A dead leader is fenced sooner, which needs no warning.
const WARNING_DELAY: Duration = Duration::from_secs(8);
const FRAME_BYTES: u32 = 256 << 10;

/// A broker to which this one connects, with all that a connection depends on. Any change needs a new connection.
#[derive(Clone, PartialEq)]
pub(crate) struct Upstream {
    member: IsrMember,
    address: String,
    key: Option<String>,
    own_incarnation: Bytes,
}

impl Upstream {
    pub(crate) fn of(layout: &Layout, leader: u32, me: u32) -> Option<Upstream> {
        let node = layout.nodes.get(&leader).filter(|_| leader != me)?;
        Some(Upstream {
            member: IsrMember {
                node: leader,
                epoch: node.epoch,
            },
            address: replication_address(layout, leader).unwrap_or_default(),
            key: super::peer_access::peer_key(layout, leader).cloned(),
            own_incarnation: layout.nodes.get(&me)?.incarnation.clone(),
        })
    }

    pub(crate) async fn open(&self, identity: Option<&Identity>) -> Result<Channel, Failure> {
        let connector = Connector::new(&self.address, CONNECT_TIME);
        let connector = match (identity, &self.key) {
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
        Ok(endpoint.connect_with_connector(connector).await?)
    }

    /// A request that [names](super::peer_access::authenticate) this broker.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let incarnation = MetadataValue::from_bytes(&self.own_incarnation);
        request
            .metadata_mut()
            .insert_bin(FOLLOWER_METADATA, incarnation);
        request
    }
}

pub(crate) fn root_cause(mut error: &dyn std::error::Error) -> &dyn std::error::Error {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}

/// The follower's side: one task for each leader, by the leader's id. Removing an entry aborts its task.
#[derive(Default)]
pub(super) struct Upstreams(HashMap<u32, Connection>);

struct Connection {
    upstream: Upstream,
    /// No replica follows that broker any more. It may serve on without the center, so it still has to hear of that.
    is_former: bool,
    _task: JoinSet<!>,
}

impl Upstreams {
    pub(super) fn update(
        &mut self,
        transport: &Arc<Transport>,
        layout: &Layout,
        leaders: &BTreeSet<u32>,
    ) {
        let upstream =
            |leader: &u32| Upstream::of(layout, *leader, transport.driver.session.member().node);
        let may_serve_on = |leader: &u32| {
            layout.nodes.get(leader).is_some_and(|node| {
                serves_without_center(node) && !(node.stopping && node.state() == NodeState::Fenced)
            }) && exclusion(layout, *leader).is_none()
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
                    _task: JoinSet::from_iter([follow(Arc::clone(transport), wanted)]),
                });
        }
    }
}

/// Replicates from one leader, and reconnects with a backoff after each failure.
async fn follow(transport: Arc<Transport>, leader: Upstream) -> ! {
    let driver = &transport.driver;
    let mut backoff = RECONNECT_BACKOFF;
    let mut connected = Instant::now();
    let mut next_warning = connected;
    let mut bulk_due = connected;
    loop {
        let (error, is_notable) = match Box::pin(connect(&transport, &leader, Lane::Main)).await {
            Ok(updates) => {
                let began = Instant::now();
                driver.with(|state| state.core.reconnected(leader.member.node));
                let error = tokio::select! {
                    error = receive(driver, &leader, Lane::Main, updates) => error,
                    error = follow_bulk(&transport, &leader, &mut bulk_due) => error,
                };
                connected = Instant::now();
                let _ = transport.closed_streams.try_send(leader.member);
                if connected > began + RECONNECT_BACKOFF.max() {
                    backoff.reset();
                }
                (error, true)
            }
            Err(error) if error.is::<OutdatedPeer>() => {
                driver.with(|state| state.core.note_outdated(leader.member));
                (error, true)
            }
            Err(error) => (error, connected.elapsed() > WARNING_DELAY),
        };
        sleep(backoff.next_delay()).await;
        let is_followed = || driver.with(|state| state.core.followed.contains(&leader.member.node));
        if is_notable && Instant::now() >= next_warning && is_followed() {
            next_warning = Instant::now() + WARNING_INTERVAL;
            let cause = root_cause(&*error);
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
async fn follow_bulk(transport: &Transport, leader: &Upstream, due: &mut Instant) -> Failure {
    sleep_until(*due).await;
    match Box::pin(connect(transport, leader, Lane::Bulk)).await {
        Ok(updates) => receive(&transport.driver, leader, Lane::Bulk, updates).await,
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
    transport: &Transport,
    leader: &Upstream,
    lane: Lane,
) -> Result<Streaming<Envelope>, Failure> {
    let mut grpc = Grpc::new(leader.open(transport.identity.as_deref()).await?)
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    if lane == Lane::Main {
        timeout(PING_TIME, check_version(&mut grpc, leader.member.node)).await??;
    }
    let link = Link::ToLeader(leader.member.node);
    let (method, positions) = match lane {
        Lane::Main => (
            METHOD,
            outgoing(Arc::clone(&transport.driver), link, lane).boxed(),
        ),
        Lane::Bulk => (BULK_METHOD, stream::empty().boxed()),
    };
    let request = leader.request(positions);
    grpc.ready().await?;
    let response = timeout(
        PING_TIME,
        grpc.streaming(request, method.parse()?, ProstCodec::default()),
    )
    .await??;
    Ok(response.into_inner())
}

/// Fails if broker `node` is of a release before 0.8.0. That must be known before it gets a position, for which it
/// would add this broker to an ISR, and its commits would then wait for a follower that refuses its records.
///
/// Only messages have a level, and a leader sends none unasked. But the method for beats came with 0.8.0, and a broker
/// that has it refuses a request without credentials for another reason than one that lacks it.
async fn check_version(grpc: &mut Grpc<Channel>, node: u32) -> Result<(), Failure> {
    grpc.ready().await?;
    let (request, codec) = (Request::new(()), ProstCodec::<(), ()>::default());
    match grpc.unary(request, BEATS_METHOD.parse()?, codec).await {
        Err(status) if status.code() == Code::Unimplemented => Err(OutdatedPeer { node }.into()),
        Err(status) if status.code() != Code::PermissionDenied => Err(status.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use hyper::server::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::net::TcpListener;
    use tonic::Status;

    use super::*;

    /// Checks the version of a server that refuses every request with `code`.
    async fn check_against(code: Code) -> Result<(), Failure> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let mut server = tokio::task::JoinSet::new();
        server.spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let refuse = hyper::service::service_fn(|_| {
                let response = Status::new(code, "").into_http::<tonic::body::Body>();
                futures::future::ok::<_, std::io::Error>(response)
            });
            let server = http2::Builder::new(TokioExecutor::new());
            server.serve_connection(TokioIo::new(stream), refuse).await
        });
        let channel = Channel::from_shared(url)?.connect().await?;
        check_version(&mut Grpc::new(channel), 2).await
    }

    #[tokio::test]
    async fn only_a_leader_without_the_method_for_beats_is_outdated() {
        check_against(Code::PermissionDenied).await.unwrap();
        for (code, is_outdated) in [(Code::Unimplemented, true), (Code::Unavailable, false)] {
            let error = check_against(code).await.unwrap_err();
            assert_eq!(error.is::<OutdatedPeer>(), is_outdated, "{error}");
        }
    }
}
