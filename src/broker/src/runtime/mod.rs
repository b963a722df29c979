//! The broker on tokio. One thread of its own runs the core, the log and the replication, so that a log that blocks
//! delays neither the heartbeats nor the caller's tasks.

mod appends;
mod calls;
mod cluster;
mod connections;
mod crashes;
mod deletions;
mod disk_reads;
mod driver;
mod duties;
mod forwarding;
mod journal;
mod lifecycle;
mod lookup;
mod lost_groups;
mod machines;
mod membership;
mod metrics;
pub(crate) mod options;
mod outage;
mod peer_access;
mod peers;
mod proposals;
mod relay;
mod reports;
mod requests;
mod servers;
mod settings;
mod shutdown;
mod tls;
mod upstreams;
mod waits;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use placement_client::Client;
use placement_client::broker::{Broker as Session, ShardWriter};
use placement_client::cluster::{ClusterName, ClusterView, IsrMember, LeaderTables, Leaders};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

pub use appends::Appender;
pub use options::Options;
pub use relay::Anywhere;
pub use shutdown::{Exit, Running};

use self::lost_groups::LostGroups;
use crate::core::Lease;
use crate::{Error, ShardId};

/// The timeout of a lookup of the leader for [`Error::NotLeader`], if the shard has no replica on this broker.
const LOOKUP_TIME: Duration = Duration::from_millis(500);
/// The most groups whose tables of leaders are cached for redirects. A full cache is cleared.
const LOOKUPS_MAX: usize = 10_000;

/// A running broker, for the handlers of your protocol. Cheap to clone. See [`Broker::start`].
#[derive(Clone)]
pub struct Broker(Arc<Handle>);

struct Handle {
    /// The driver's queue for all calls other than appends and reads.
    control: calls::Calls,
    requests: requests::Requests,
    meters: Arc<Mutex<metrics::Meters>>,
    /// The permits to check whether a connection comes from another broker. `None` unless the port is shared.
    peek_permits: Option<Arc<Semaphore>>,
    /// A channel that closes once the builder's servers are to finish their requests; see [`Broker::stopping`].
    serving: watch::Receiver<()>,
    connections: mpsc::Sender<std::net::TcpStream>,
    view: ClusterView,
    /// The broker's registration. The reference is weak, so that the heartbeats end with [`Running`].
    session: Weak<Session>,
    member: IsrMember,
    /// When the view began to follow the center.
    started: Instant,
    tenure: outage::Tenure,
    lease_signals: membership::LeaseSignals<watch::Receiver<()>>,
    first_offsets: Arc<RwLock<HashMap<ShardId, u64>>>,
    relay: relay::Relay,
    center: Client,
    cluster: ClusterName,
    lost_groups: Arc<LostGroups>,
    settings: settings::Progress,
    cluster_view: OnceLock<ClusterView>,
    tables: OnceLock<LeaderTables>,
    /// The cached tables of leaders for redirects, by group id.
    leaders: Mutex<HashMap<u32, Leaders>>,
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
    /// knows what is committed. A broker that [serves without the center](Options::serve_without_center) needs the
    /// confirmation of all replicas in place of the lease, and one that [always confirms](Options::always_confirm) that
    /// of the ISR beside it.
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

    /// The session, the group's name and the leader epoch, if the view names this broker as the leader of `shard`.
    fn leadership(&self, shard: ShardId) -> Result<(Arc<Session>, String, u64), Error> {
        let session = self.0.session.upgrade().ok_or_else(calls::stopped)?;
        let layout = self.0.view.layout();
        let led = layout
            .shards
            .get(&shard)
            .filter(|known| known.leader == session.member().node);
        let (group, led) = layout
            .groups
            .get(&shard.group)
            .zip(led)
            .ok_or(Error::NotLeader(None))?;
        Ok((session, group.name.clone(), led.leader_epoch))
    }

    /// Adds the leader's address to an [`Error::NotLeader`], or makes it [`Error::NotFound`] if the shard is gone.
    async fn with_leader<T>(&self, shard: ShardId, result: Result<T, Error>) -> Result<T, Error> {
        match result {
            Err(Error::NotLeader(_)) => {
                forwarding::record_redirect(shard);
                let redirection = Box::pin(self.redirection(shard)).await;
                Err(redirection.unwrap_or(Error::NotLeader(None)))
            }
            result => result,
        }
    }

    /// The error that sends a client to the leader of `shard`, or says that the shard is gone. `None` if no other
    /// broker is known to lead.
    async fn redirection(&self, shard: ShardId) -> Option<Error> {
        let handle = &self.0;
        let hosted = handle
            .view
            .layout()
            .shards
            .get(&shard)
            .map(|known| known.leader);
        // Never redirect to this broker: a client that is sent back here would retry without a pause.
        let me = handle.session.upgrade()?.member().node;
        let is_outage = handle.tenure.lease() == Lease::Outage;
        let leader = match hosted {
            Some(leader) if leader == me && is_outage => {
                let successor = handle
                    .control
                    .request(move |state| state.core.successor(shard));
                successor.await.ok()??
            }
            Some(leader) => leader,
            None if is_outage => {
                handle
                    .cluster_view
                    .get()?
                    .layout()
                    .shards
                    .get(&shard)?
                    .leader
            }
            None if let Some(open) = self.leaders(shard.group).await?.shard(shard.number) => {
                open.node
            }
            // The tables of leaders lack sealed shards, so query the center.
            None => {
                let name = handle.view.layout().groups.get(&shard.group)?.name.clone();
                match timeout(
                    LOOKUP_TIME,
                    handle.center.shard(&handle.cluster, &name, shard.number),
                )
                .await
                .ok()?
                {
                    Err(error) if error.code() == Some(tonic::Code::NotFound) => {
                        return Some(Error::NotFound(format!("shard {name}/{}", shard.number)));
                    }
                    found => found.ok()?.0.leader,
                }
            }
        };
        let layout = handle.view.layout();
        let broker = layout.nodes.get(&leader).filter(|_| leader != me)?;
        Some(Error::NotLeader(broker.addresses.first().cloned()))
    }

    async fn leaders(&self, group: u32) -> Option<Leaders> {
        let handle = &self.0;
        if let Some(known) = handle.leaders.lock().get(&group) {
            return Some(known.clone());
        }
        let name = handle.view.layout().groups.get(&group)?.name.clone();
        let tables = handle
            .tables
            .get_or_init(|| handle.center.leader_tables(handle.cluster.clone(), None));
        let leaders = timeout(LOOKUP_TIME, tables.group(&name)).await.ok()?.ok()?;
        let mut known = handle.leaders.lock();
        if known.len() >= LOOKUPS_MAX {
            known.clear();
        }
        known.insert(group, leaders.clone());
        Some(leaders)
    }
}
