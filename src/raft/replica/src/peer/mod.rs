//! Connections between members: Raft messages, member-to-member requests, and joining.
//!
//! Owns the sockets, the handshake and the per-peer resource limits. The [`Host`] interprets requests, and `consensus`
//! interprets Raft messages.
//!
//! Links, requests and snapshots exchange batches, which `grpc` carries (docs/internals/decisions/0004).

mod backoff;
mod batch;
mod callback;
mod connection;
mod dial;
mod dismissal;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod grpc;
mod handshake;
mod heartbeats;
mod incoming;
mod introduction;
mod join;
mod link;
mod links;
mod outdated;
mod port;
mod proof;
mod reception;
mod refusals;
mod requests;
mod route;
mod server;
mod session;
mod settings;
mod snapshot;
mod traffic;

pub use batch::FRAME_BYTES_MAX;
pub use connection::Negotiated;
pub use dismissal::Dismissal;
pub use handshake::{Hello, OTHER_CLUSTER, Refused, Visit};
pub use introduction::{Reaction, contact, introduce, introduce_to_all};
pub use join::{JoinError, inquire, join};
pub use links::{LinkStatus, Sender};
pub use outdated::OutdatedVersion;
pub use reception::serve_inquiries;
pub use requests::RequestError;
pub use route::LinkState;
pub use settings::{NEWCOMER_ID, Settings, random};
pub use traffic::Traffic;

use bytes::Bytes;
use connection::Local;
use consensus::{PeerHandle, Priority};
use links::Links;
use port::Port;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use storage::StateStore;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A transfer without progress for this long is aborted.
pub(crate) const STALL_TIME: Duration = Duration::from_secs(30);

/// The log target for peer connections.
pub(crate) const LOG_TARGET: &str = "peer";

/// A future response to a peer request.
pub type Answer = Pin<Box<dyn Future<Output = Bytes> + Send>>;

/// Why a peer's handshake is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandshakeRejection {
    /// The reason for the rejection, for the logs of both sides.
    pub reason: String,
    /// If set, the peer gets a signed notice to shut down; otherwise it may retry.
    pub dismissal: Option<Dismissal>,
}

impl From<String> for HandshakeRejection {
    fn from(reason: String) -> HandshakeRejection {
        HandshakeRejection {
            reason,
            dismissal: None,
        }
    }
}

/// The transport's callbacks into the application.
pub trait Host: Send + Sync + 'static {
    /// Decides whether to accept a peer.
    ///
    /// # Errors
    /// The reason for rejecting it.
    fn admit(&self, hello: &Hello) -> Result<(), HandshakeRejection>;

    /// Notes a caller that has proved the cluster token, whether or not it is accepted.
    fn visited(&self, _visit: Visit) {}

    /// Handles a request from member `from`. Called in arrival order; work that depends on that order must be done
    /// before returning.
    fn request(&self, from: u64, request: Bytes) -> Answer;

    /// Handles a join request. Request and response are encoded protobuf messages, unless the caller used
    /// [`inquire`].
    fn join(&self, request: Bytes) -> Answer;
}

/// The running transport.
pub struct Transport {
    links: Arc<Links>,
    members_changed: watch::Sender<()>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Transport {
    /// Accepts peers on `listener`, stages their snapshots beside `state`, and connects to those that
    /// [`Transport::set_members`] names. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// When the listener cannot be used.
    pub fn start(
        settings: Settings,
        listener: TcpListener,
        host: Arc<dyn Host>,
        inbox: PeerHandle,
        state: StateStore,
    ) -> std::io::Result<(Transport, Sender)> {
        let port = Port::new(Arc::new(Local::new(settings)), host, inbox, state);
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let transport = Transport {
            links: Arc::clone(&port.group()?.links),
            members_changed: port.members_changed.clone(),
            tasks: port.local.tasks.clone(),
            stop: port.stop.clone(),
        };
        transport.links.spawn(server::run(Arc::new(port), listener));
        let sender = Sender::new(Arc::clone(&transport.links));
        Ok((transport, sender))
    }

    /// Sets the other members and their addresses. Closes links to all others, and connections from peers that the host
    /// no longer admits. A changed address applies to the next connection, or immediately if disconnected.
    pub fn set_members(&self, members: &BTreeMap<u64, String>) {
        self.links.set_members(members);
        self.members_changed.send_replace(());
    }

    /// Lets members find each other after they moved. `own` is advertised to the members that this node connects to;
    /// they try it when its recorded address fails. `configured` is tried likewise by this node, for each member until
    /// its address in [`Transport::set_members`] has worked once. Call this before the first `set_members`.
    pub fn set_fallbacks(&self, own: &str, configured: BTreeMap<u64, Vec<String>>) {
        self.links.set_fallbacks(own, configured);
    }

    /// The status of each link.
    pub fn status(&self) -> Vec<LinkStatus> {
        self.links.status()
    }

    /// What the handshake of the link to `member` has established; `None` unless the link is connected.
    pub fn negotiated(&self, member: u64) -> Option<Negotiated> {
        self.links.negotiated(member)
    }

    /// The bytes exchanged with `member`.
    pub fn traffic(&self, member: u64) -> Arc<Traffic> {
        self.links.local.traffic(member)
    }

    /// Queues a request to a member without waiting. Requests to one member arrive in call order. The caller must apply
    /// a timeout. `priority` decides which requests are accepted when the queue is nearly full.
    pub fn request(
        &self,
        to: u64,
        priority: Priority,
        request: Bytes,
    ) -> tokio::sync::oneshot::Receiver<Result<Bytes, RequestError>> {
        self.links.request(to, priority, request)
    }

    /// Resolves when a link or listener task has panicked. That is a bug, and the member must not continue partly
    /// connected. Cancel-safe.
    pub async fn failed(&self) {
        self.links.failed().await;
    }

    /// Resolves with the next verified dismissal. A caller that rejects it may wait again. Cancel-safe.
    pub async fn dismissed(&self) -> Dismissal {
        self.links.dismissed().await
    }

    /// Ends all connections and waits until every task is gone.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

#[cfg(test)]
mod tests;
