//! The sending side of relayed requests: one connection to each other broker, and the limits on what it carries.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Status};
use tonic_prost::ProstCodec;

use super::METHOD;
use crate::cause::{Unavailable, Unknown};
use crate::relay::{Operation, Request, Response};
use crate::runtime::api::Broker;
use crate::runtime::transport::peer_access::exclusion;
use crate::runtime::transport::peers::MESSAGE_BYTES_MAX;
use crate::runtime::transport::tls::Identity;
use crate::runtime::transport::upstreams::{Upstream, root_cause};
use crate::{APPEND_BYTES_MAX, Error};

/// The most bytes of each [`Class`] that are in flight to one broker. Further requests wait.
const CLASS_BYTES_MAX: usize = 2 * APPEND_BYTES_MAX;
/// A request counts as at least this many bytes, which bounds the number of requests.
pub(super) const REQUEST_BYTES_MIN: usize = 1 << 10;
/// The most requests on one connection.
pub(super) const STREAMS_MAX: usize = CLASSES * CLASS_BYTES_MAX / REQUEST_BYTES_MIN;

/// The requests that share a limit. Slow ones of one class hold up no other class.
#[derive(Clone, Copy)]
enum Class {
    Writes,
    Reads,
    Waits,
    Calls,
}

const CLASSES: usize = Class::Calls as usize + 1;

/// An attempt to connect, which all requests of that time share.
type Connecting = Shared<BoxFuture<'static, Result<Channel, String>>>;

pub(super) struct Connections {
    identity: Option<Arc<Identity>>,
    peers: Mutex<HashMap<u32, Arc<Peer>>>,
}

/// One registration of another broker.
struct Peer {
    upstream: Upstream,
    room: [Semaphore; CLASSES],
    /// The connection with its serial number. A request that fails removes the connection that it has used.
    connection: Mutex<(u64, Option<Connecting>)>,
}

impl Class {
    fn of(operation: Operation) -> Class {
        match operation {
            Operation::Write | Operation::WriteVersioned | Operation::DeleteBefore => Class::Writes,
            Operation::Read
            | Operation::Committed
            | Operation::OffsetAt
            | Operation::Ask
            | Operation::CommonVersion => Class::Reads,
            Operation::WaitFor | Operation::WaitUntil => Class::Waits,
            Operation::Call => Class::Calls,
        }
    }
}

impl Connections {
    pub(super) fn new(identity: Option<Arc<Identity>>) -> Connections {
        Connections {
            identity,
            peers: Mutex::default(),
        }
    }

    /// Sends a request to the broker that it is for.
    pub(super) async fn send(&self, broker: &Broker, request: Request) -> Result<Response, Error> {
        let node = request.to;
        let peer = self.peer(broker, node)?;
        let bytes = (request.payload.len() + request.bytes as usize).max(REQUEST_BYTES_MIN);
        let room = &peer.room[Class::of(request.operation()) as usize];
        let _room = room.acquire_many(bytes as u32).await;
        let (serial, connecting) = peer.connect(self.identity.clone());
        let sent = match connecting.await {
            Ok(channel) => call(channel, peer.upstream.request(request))
                .await
                .map_err(|status| failure(node, &status)),
            Err(cause) => Err(Unavailable::Unreachable { node, cause }.error()),
        };
        if sent
            .as_ref()
            .is_err_and(|error| *error != Error::Outdated(node))
        {
            let mut connection = peer.connection.lock();
            if connection.0 == serial {
                *connection = (serial + 1, None);
            }
        }
        sent?.into_result_from(node, broker.0.program.version)
    }

    fn peer(&self, broker: &Broker, node: u32) -> Result<Arc<Peer>, Error> {
        let layout = broker.0.view.layout();
        let upstream = Upstream::of(&layout, node, broker.0.member.node)
            .ok_or_else(|| broker.missing(format!("broker {node}")))?;
        if let Some(cause) = exclusion(&layout, node).map(str::to_owned) {
            return Err(Unavailable::Unreachable { node, cause }.error());
        }
        let mut peers = self.peers.lock();
        if let Some(known) = peers.get(&node).filter(|known| known.upstream == upstream) {
            return Ok(Arc::clone(known));
        }
        peers.retain(|id, _| layout.nodes.contains_key(id));
        let peer = Arc::new(Peer {
            upstream,
            room: std::array::from_fn(|_| Semaphore::new(CLASS_BYTES_MAX)),
            connection: Mutex::default(),
        });
        peers.insert(node, Arc::clone(&peer));
        Ok(peer)
    }
}

impl Peer {
    fn connect(&self, identity: Option<Arc<Identity>>) -> (u64, Connecting) {
        let (serial, connection) = &mut *self.connection.lock();
        let connecting = connection.get_or_insert_with(|| {
            let upstream = self.upstream.clone();
            let opening = async move {
                let opened = upstream.open(identity.as_deref()).await;
                opened.map_err(|error| root_cause(&*error).to_string())
            };
            opening.boxed().shared()
        });
        (*serial, connecting.clone())
    }
}

async fn call(channel: Channel, request: tonic::Request<Request>) -> Result<Response, Status> {
    let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let ready = grpc.ready().await;
    ready.map_err(|error| Status::from_error(Box::new(ConnectError(error.into()))))?;
    let method = tonic::codegen::http::uri::PathAndQuery::from_static(METHOD);
    let response = grpc.unary(request, method, ProstCodec::default()).await?;
    Ok(response.into_inner())
}

/// The error for a request to broker `node` that has got a status in place of a response.
fn failure(node: u32, status: &Status) -> Error {
    let cause = match std::error::Error::source(status) {
        Some(source) => root_cause(source).to_string(),
        None => status.message().to_owned(),
    };
    let mut sources =
        std::iter::successors(std::error::Error::source(status), |error| error.source());
    match status.code() {
        Code::Unimplemented => Error::Outdated(node),
        Code::PermissionDenied => Unavailable::Unreachable { node, cause }.error(),
        _ if sources.any(|error| error.is::<ConnectError>()) => {
            Unavailable::Unreachable { node, cause }.error()
        }
        _ => Error::OutcomeUnknown(format!(
            "{}: broker {node}: {cause}",
            Unknown::ConnectionLost
        )),
    }
}
