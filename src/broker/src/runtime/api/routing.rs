//! Who leads a shard. [`Broker::locate`] answers that from the broker's views, for redirects and relayed requests
//! alike.
//!
//! The broker's own view has the shards with a replica here, and always counts first. For any other shard, a relayed
//! request goes by the view of the whole cluster. A redirect does so only in an outage, and otherwise asks the center,
//! so that a broker which relays nothing need not follow every shard.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use placement_client::broker::Broker as Session;
use placement_client::cluster::{IsrMember, Layout, Leaders};
use tokio::time::timeout;

use super::Broker;
use crate::core::Lease;
use crate::runtime::driver::calls::stopped;
use crate::{Error, ShardId};

/// The timeout of a lookup of the leader for [`Error::NotLeader`], if the shard has no replica on this broker.
const LOOKUP_TIME: Duration = Duration::from_millis(500);
/// The most groups whose tables of leaders are cached for redirects. A full cache is cleared.
const LOOKUPS_MAX: usize = 10_000;

tokio::task_local! {
    /// The shard for which the current attempt of [`Broker::at_leader`] has last been redirected.
    pub(super) static REDIRECTED: Cell<Option<ShardId>>;
}

/// The views in which to look for a shard.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Own,
    /// The broker's own view, and then that of the whole cluster, which the broker follows from then on.
    Cluster,
}

/// Where the views list a shard. A listing has the registration that leads the shard, if any does.
enum Location {
    /// The shard has a replica on this broker.
    Hosted(Option<IsrMember>),
    /// Only the view of the whole cluster has the shard.
    Remote(Option<IsrMember>),
    /// No view in the scope has the shard, but it may exist.
    Unlisted,
    /// The views lack the shard or its group, as this error says.
    Missing(Error),
}

/// The leader of a shard in a layout; `None` if the layout lacks the shard.
fn listing(layout: &Layout, shard: ShardId) -> Option<Option<IsrMember>> {
    let known = layout.shards.get(&shard)?;
    Some((known.leader != 0).then_some(IsrMember {
        node: known.leader,
        epoch: known.leader_node_epoch,
    }))
}

impl Broker {
    /// Looks for a shard in the views of `scope`, without waiting.
    fn locate(&self, shard: ShardId, scope: Scope) -> Location {
        let (name, revision) = {
            let own = self.0.view.layout();
            if let Some(leader) = listing(&own, shard) {
                return Location::Hosted(leader);
            }
            if scope == Scope::Own {
                return Location::Unlisted;
            }
            let Some(group) = own.groups.get(&shard.group) else {
                return Location::Missing(self.missing_group(shard, &own));
            };
            (group.name.clone(), own.revision)
        };
        let whole = self.follow_cluster().layout();
        match listing(&whole, shard) {
            Some(leader) => Location::Remote(leader),
            None if whole.revision < revision => Location::Unlisted,
            None => {
                let what = format!("shard {name}/{}", shard.number);
                Location::Missing(self.missing_shard(shard, &whole, what))
            }
        }
    }

    /// The registration to which a request for a shard is relayed, or an error if the shard is gone.
    pub(super) fn known_leader(&self, shard: ShardId) -> Result<Option<IsrMember>, Error> {
        match self.locate(shard, Scope::Cluster) {
            Location::Hosted(leader) | Location::Remote(leader) => Ok(leader),
            Location::Unlisted => Ok(None),
            Location::Missing(error) => Err(error),
        }
    }

    /// The session, the group's name and the leader epoch, if the view names this broker as the leader of `shard`.
    pub(super) fn leadership(&self, shard: ShardId) -> Result<(Arc<Session>, String, u64), Error> {
        let session = self.0.session.upgrade().ok_or_else(stopped)?;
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
    pub(super) async fn with_leader<T>(
        &self,
        shard: ShardId,
        result: Result<T, Error>,
    ) -> Result<T, Error> {
        match result {
            Err(Error::NotLeader(_)) => {
                let _ = REDIRECTED.try_with(|redirected| redirected.set(Some(shard)));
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
        let me = handle.session.upgrade()?.member().node;
        let is_outage = handle.tenure.lease() == Lease::Outage;
        let leader = match self.locate(shard, Scope::Own) {
            // Without the center, only a peer can have said that this broker is deposed.
            Location::Hosted(Some(leader)) if leader.node == me && is_outage => {
                let successor = handle
                    .control
                    .request(move |state| state.core.successor(shard));
                successor.await.ok()??
            }
            Location::Hosted(leader) => leader?.node,
            _ if is_outage => listing(&handle.cluster_view.get()?.layout(), shard)??.node,
            _ => match self.ask_center(shard).await? {
                Ok(leader) => leader,
                Err(gone) => return Some(gone),
            },
        };
        // Never redirect to this broker: a client that is sent back here would retry without a pause.
        let layout = handle.view.layout();
        let broker = layout.nodes.get(&leader).filter(|_| leader != me)?;
        Some(Error::NotLeader(broker.addresses.first().cloned()))
    }

    /// The id of a shard's leader according to the center, or the error that the shard is gone. `None` if the center
    /// does not say.
    async fn ask_center(&self, shard: ShardId) -> Option<Result<u32, Error>> {
        let handle = &self.0;
        if let Some(open) = self.leaders(shard.group).await?.shard(shard.number) {
            return Some(Ok(open.node));
        }
        // The tables of leaders lack sealed shards.
        let name = handle.view.layout().groups.get(&shard.group)?.name.clone();
        let lookup = handle.center.shard(&handle.cluster, &name, shard.number);
        match timeout(LOOKUP_TIME, lookup).await.ok()? {
            Err(error) if error.code() == Some(tonic::Code::NotFound) => Some(Err(
                Error::NotFound(format!("shard {name}/{}", shard.number)),
            )),
            found => Some(Ok(found.ok()?.0.leader)),
        }
    }

    /// The table of the leaders of a group's open shards, which the first call begins to watch.
    pub(super) async fn leaders(&self, group: u32) -> Option<Leaders> {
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

    /// Whether a shard is known to have a leader that is not at `address`.
    pub(super) async fn has_other_leader(&self, shard: ShardId, address: &str) -> bool {
        if self.leadership(shard).is_ok() {
            return true;
        }
        // A lookup sets timers, and the caller's thread may have no runtime.
        let broker = self.clone();
        let lookup = self
            .0
            .requests
            .runtime
            .spawn(async move { broker.redirection(shard).await });
        matches!(lookup.await, Ok(Some(Error::NotLeader(Some(other)))) if other != address)
    }

    /// Waits until a shard has another leader than the `known` one, or is gone.
    pub(super) async fn leader_changed(&self, shard: ShardId, known: Option<IsrMember>) {
        let (mut own, mut whole) = (self.view(), self.follow_cluster().clone());
        while self
            .known_leader(shard)
            .is_ok_and(|leader| leader.is_none() || leader == known)
        {
            let has_ended = tokio::select! {
                has_ended = async { own.changed().await.is_err() } => has_ended,
                has_ended = async { whole.changed().await.is_err() } => has_ended,
            };
            if has_ended {
                std::future::pending::<()>().await;
            }
        }
    }

    /// The broker to try after `error` in place of the known leader: the one that the error names, or, while the views
    /// may be stale, every second time another one, which can name the leader.
    pub(super) fn next_to_ask(&self, error: &Error, failures: usize) -> Option<u32> {
        if let Error::NotLeader(Some(address)) = error {
            let layout = self.0.view.layout();
            let mut nodes = layout.nodes.values();
            let named = nodes.find(|node| node.addresses.first() == Some(address));
            return named.map(|node| node.id);
        }
        if self.has_lease() || failures.is_multiple_of(2) {
            return None;
        }
        let live = self.live_brokers();
        Some(live.get(failures / 2 % live.len().max(1))?.node)
    }
}
