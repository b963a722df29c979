//! A cluster as a pool of workers: their ids, their room, and the shards that wait for it.

use super::{NodeEntry, State};
use crate::command::{Registration, Session};
use crate::constraints::Spare;
use crate::entity::*;
use crate::reply::Rejection;

/// The ids of ephemeral workers are above this, and so apart from those that people choose.
const WORKER_IDS_ABOVE: u32 = 1_000_000;

impl State {
    /// The key under which a broker registers. An ephemeral worker keeps its id if this is a retry, or if its previous
    /// registration is still known.
    ///
    /// # Errors
    /// If a numbered broker asks for the id of an ephemeral worker, or no id is left.
    pub fn key_for(&self, registration: &Registration) -> Result<NodeKey, Rejection> {
        let NodeKey { cluster, node } = registration.node;
        if !registration.is_ephemeral {
            if self
                .node(registration.node)
                .is_some_and(|known| known.is_ephemeral)
            {
                return Err(Rejection::Invalid(format!(
                    "the center has given the id {node} to a worker; choose one up to {WORKER_IDS_ABOVE}"
                )));
            }
            return Ok(registration.node);
        }
        let earlier = self.nodes(cluster).find(|worker| {
            let is_same = worker.incarnation == registration.incarnation
                || Some(worker.epoch) == registration.clean_shutdown_of;
            is_same && worker.is_ephemeral && worker.liveness != Liveness::Removed
        });

        earlier.map_or_else(
            || self.next_worker(cluster),
            |worker| {
                Ok(NodeKey {
                    cluster,
                    node: worker.id,
                })
            },
        )
    }

    pub(crate) fn next_worker(&self, cluster: ClusterId) -> Result<NodeKey, Rejection> {
        (self.counters.last_worker.max(WORKER_IDS_ABOVE)..u32::MAX)
            .map(|last| NodeKey {
                cluster,
                node: NodeId(last + 1),
            })
            .find(|next| self.node(*next).is_none())
            .ok_or_else(|| Rejection::Limit("no worker ids are left".to_owned()))
    }

    /// See [`Cluster::enforces_caps`].
    pub fn enforces_caps(&self, cluster: ClusterId) -> bool {
        self.cluster(cluster)
            .is_some_and(|cluster| cluster.enforces_caps)
    }

    /// Whether the shards of a group wait rather than exceed a cap.
    pub fn waits_for_room(&self, group: &Group) -> bool {
        group.options.is_assignment() && self.enforces_caps(group.cluster)
    }

    /// Whether failovers could take a broker above its caps, if the cluster had `added` more assignment shards.
    pub fn may_exceed_caps(&self, cluster: ClusterId, added: u32) -> bool {
        let lowest = self
            .nodes(cluster)
            .filter_map(|broker| broker.caps.lowest())
            .min();
        let Some(cap) = lowest.filter(|_| !self.enforces_caps(cluster)) else {
            return false;
        };
        let groups = self.groups().filter(|group| group.cluster == cluster);
        let mut total = added as usize;
        let mut has_owners = added > 0;
        for group in groups {
            total += self.shards(group.id).len();
            has_owners |= group.options.is_assignment();
        }
        has_owners && (cap as usize) < total
    }

    /// The serving brokers that hold more than their caps allow.
    pub fn above_caps(&self, cluster: ClusterId) -> Vec<NodeId> {
        let entries = self
            .node_entries(cluster)
            .filter(|entry| entry.node.may_follow() && entry.room() < 0);
        entries.map(|entry| entry.node.id).collect()
    }

    /// The assignment shards of a cluster that have no owner, by id.
    pub fn ownerless(&self, cluster: ClusterId) -> impl Iterator<Item = ShardId> {
        self.leaderless().filter(move |id| {
            self.group(id.group)
                .is_some_and(|group| group.cluster == cluster && group.options.is_assignment())
        })
    }

    fn usable(&self, cluster: ClusterId) -> impl Iterator<Item = &Node> {
        self.nodes(cluster)
            .filter(|broker| broker.may_own(&Rules::default()))
    }

    /// The shards that want a place, and the places that the caps allow. `None` if a usable broker has no cap.
    pub fn slots(&self, cluster: ClusterId) -> Option<(u64, u64)> {
        let held: u64 = self
            .node_entries(cluster)
            .map(|entry| u64::from(entry.node_load.in_sync))
            .sum();
        let places: Option<u64> = self
            .usable(cluster)
            .map(|broker| broker.caps.lowest().map(u64::from))
            .sum();
        Some((held + self.ownerless(cluster).count() as u64, places?))
    }

    /// The usable broker with the most places, and how many shards would wait for a place without it, if any would.
    pub fn shortage_after_loss(&self, cluster: ClusterId) -> Option<(NodeId, u64)> {
        let (wanted, places) = self
            .slots(cluster)
            .filter(|_| self.enforces_caps(cluster))?;
        let (cap, largest) = self
            .usable(cluster)
            .filter_map(|broker| Some((broker.caps.lowest()?, broker.id)))
            .max()?;
        let waiting = wanted.saturating_sub(places - u64::from(cap));
        (waiting > 0).then_some((largest, waiting))
    }

    /// The shards that a broker has lost and is still stopping, if those count against its caps.
    pub(crate) fn stopping_under_cap(&self, group: &Group, broker: &Node) -> u32 {
        if broker.caps == Caps::default() || !self.waits_for_room(group) {
            return 0;
        }
        let node = NodeKey {
            cluster: group.cluster,
            node: broker.id,
        };
        self.handovers_from(
            Session {
                node,
                epoch: broker.epoch,
            },
            u64::MAX,
        )
        .count() as u32
    }
}

impl NodeEntry {
    /// How many more assignment shards its caps allow; negative above a cap.
    pub(crate) fn room(&self) -> i64 {
        let spare = Spare::of(
            self.node.caps,
            self.node_load.replicas,
            self.node_load.leaders,
        );
        spare.replicas.min(spare.leaders)
    }
}

impl Caps {
    /// The cap that limits assignment shards, which count as replicas and as leaderships.
    fn lowest(self) -> Option<u32> {
        self.replicas.into_iter().chain(self.leaders).min()
    }
}
