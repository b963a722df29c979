//! The calls of [`Broker`]. They run on the application's tasks, and reach the core through the driver's queues.

mod appender;
mod appends;
mod cluster;
pub(super) mod connections;
mod deletions;
mod forwarding;
mod lookup;
mod lost_records;
pub(super) mod membership;
mod metrics;
pub(super) mod proposals;
mod reads;
pub(super) mod relay;
pub(super) mod requests;
mod routing;
mod waits;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, RwLock};
use placement_client::Client;
use placement_client::broker::{Broker as Session, ShardWriter};
use placement_client::cluster::{ClusterName, ClusterView, IsrMember, LeaderTables, Leaders};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;

pub use appender::Appender;
pub use relay::Anywhere;

use crate::runtime::driver::calls::Calls;
use crate::runtime::driver::lost_groups::LostGroups;
use crate::runtime::driver::meters::Meters;
use crate::runtime::driver::outage::Tenure;
use crate::runtime::driver::settings;
use crate::{Error, ShardId};

/// A running broker, for the handlers of your protocol. Cheap to clone. See [`Broker::start`].
#[derive(Clone)]
pub struct Broker(pub(super) Arc<Handle>);

/// What all clones of a [`Broker`] share.
pub(super) struct Handle {
    /// The driver's queue for all calls other than appends and reads.
    pub(super) control: Calls,
    pub(super) requests: requests::Requests,
    pub(super) meters: Arc<Mutex<Meters>>,
    /// The permits to check whether a connection comes from another broker. `None` unless the port is shared.
    pub(super) peek_permits: Option<Arc<Semaphore>>,
    /// Whether the broker [fails over fast](crate::Options::fail_over_fast).
    pub(super) sends_beats: bool,
    /// A channel that closes once the application's servers are to finish their requests; see [`Broker::stopping`].
    pub(super) serving: watch::Receiver<()>,
    pub(super) connections: mpsc::Sender<std::net::TcpStream>,
    pub(super) view: ClusterView,
    /// The revision of the last layout that the driver has applied. The channel closes when the driver stops.
    pub(super) layout_revision: watch::Receiver<u64>,
    /// The broker's registration. The reference is weak, so that the heartbeats end with [`Running`](crate::Running).
    pub(super) session: Weak<Session>,
    pub(super) member: IsrMember,
    /// When the view began to follow the center.
    pub(super) started: Instant,
    pub(super) tenure: Tenure,
    pub(super) lease_signals: membership::LeaseSignals<watch::Receiver<()>>,
    pub(super) first_offsets: Arc<RwLock<HashMap<ShardId, u64>>>,
    pub(super) relay: relay::Relay,
    pub(super) program: proposals::Program,
    pub(super) center: Client,
    pub(super) cluster: ClusterName,
    pub(super) lost_groups: Arc<LostGroups>,
    pub(super) settings: settings::Progress,
    pub(super) cluster_view: OnceLock<ClusterView>,
    pub(super) tables: OnceLock<LeaderTables>,
    /// The cached tables of leaders for redirects, by group id.
    pub(super) leaders: Mutex<HashMap<u32, Leaders>>,
}

impl Broker {
    /// The offsets of the committed records. They include every record that was acknowledged before the call, and
    /// [`Log::commit`](crate::Log::commit) has seen them, so a state of your own can be read linearizably afterwards.
    ///
    /// Cancel-safe.
    ///
    /// # Errors
    /// [`Error::NotLeader`] on any broker but the shard's leader, or [`Error::NotFound`] if the center says that the
    /// shard is gone. [`Error::Unavailable`] without a lease, after the broker has stopped, and until a new leader
    /// knows what is committed. A broker that [serves without the center](crate::Options::serve_without_center) needs
    /// the confirmation of all replicas in place of the lease, and one that [always
    /// confirms](crate::Options::always_confirm) that of the ISR beside it.
    pub async fn committed(&self, shard: ShardId) -> Result<Range<u64>, Error> {
        let offsets = self.0.requests.reads.request(move |state| {
            state.answer(shard, |core, authority| {
                core.committed_offsets(shard, authority)
            })
        });
        let offsets = offsets.await?.confirmed().await;
        self.with_leader(shard, offsets).await
    }

    /// The brokers, the groups with their settings, and the shards that have a replica here.
    ///
    /// The view follows the center, and can be stale; see [`Broker::has_lease`].
    pub fn view(&self) -> ClusterView {
        self.0.view.clone()
    }

    /// Returns a future that ends when the leaderships have moved in a shutdown. Your
    /// [server](crate::Running::with_server) should then accept no more requests, and complete those in flight.
    ///
    /// The future also ends if the broker fails or [`Running`](crate::Running) is dropped, and at once if the broker
    /// has already stopped. Cancel-safe.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut serving = self.0.serving.clone();
        async move { _ = serving.changed().await }
    }

    /// A writer for keys in the center, such as the offsets of the shard's consumers. Its writes succeed only while
    /// this broker leads the shard. Take a new writer for each write.
    ///
    /// Concurrent writes have no order, and dropping the future of one abandons the reply, not the write.
    ///
    /// # Errors
    /// [`Error::NotLeader`], without an address, if this broker's view does not name it as the leader.
    /// [`Error::Unavailable`] after the broker has stopped. The center checks the leadership again for each write.
    pub fn writer(&self, shard: ShardId) -> Result<ShardWriter, Error> {
        let (session, group, epoch) = self.leadership(shard)?;
        Ok(session.shard_writer(&group, shard.number, epoch))
    }

    /// Seals an elastic shard that this broker leads, so that its keys go on in a new, empty shard. Returns the new
    /// shard's number, or `None` if the old shard is still sealing after a second.
    ///
    /// A concurrent append is committed before the seal, or is refused. A cancelled call may still seal the shard.
    ///
    /// # Errors
    /// [`Error::NotLeader`] on any other broker. A rejection by the center is [`Error::Invalid`] or
    /// [`Error::Unavailable`], with its reason. After [`Error::OutcomeUnknown`], [`Broker::view`] will show whether
    /// the shard was replaced.
    pub async fn roll(&self, shard: ShardId) -> Result<Option<u32>, Error> {
        let (session, _, epoch) = self.with_leader(shard, self.leadership(shard)).await?;
        session
            .roll_shard(shard, epoch)
            .await
            .map_err(Error::of_center)
    }

    /// Deletes a sealed shard that this broker leads, on all its replicas.
    ///
    /// The call returns when the center has removed the shard, and the replicas delete their records afterwards. The
    /// errors are those of [`Broker::roll`], and a cancelled call may still delete the shard.
    pub async fn delete(&self, shard: ShardId) -> Result<(), Error> {
        let (session, _, epoch) = self.with_leader(shard, self.leadership(shard)).await?;
        session
            .expire_shard(shard, epoch, 0)
            .await
            .map_err(Error::of_center)
    }
}
