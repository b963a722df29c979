//! A cluster as a pool of workers: their ids, their room, and the shards that wait for it.

use super::{BrokerEntry, State};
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
    pub fn key_for(&self, registration: &Registration) -> Result<BrokerKey, Rejection> {
        let BrokerKey { cluster, node } = registration.node;
        if !registration.is_ephemeral {
            if self
                .broker(registration.node)
                .is_some_and(|known| known.is_ephemeral)
            {
                return Err(Rejection::Invalid(format!(
                    "the center has given the id {node} to a worker; choose one up to {WORKER_IDS_ABOVE}"
                )));
            }
            return Ok(registration.node);
        }
        let earlier = self.brokers(cluster).find(|worker| {
            let is_same = worker.incarnation == registration.incarnation
                || Some(worker.epoch) == registration.clean_shutdown_of;
            is_same && worker.is_ephemeral && worker.liveness != Liveness::Removed
        });

        earlier.map_or_else(
            || self.next_worker(cluster),
            |worker| {
                Ok(BrokerKey {
                    cluster,
                    node: worker.id,
                })
            },
        )
    }

    pub(crate) fn next_worker(&self, cluster: ClusterId) -> Result<BrokerKey, Rejection> {
        (self.counters.last_worker.max(WORKER_IDS_ABOVE)..u32::MAX)
            .map(|last| BrokerKey {
                cluster,
                node: BrokerId(last + 1),
            })
            .find(|next| self.broker(*next).is_none())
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

    /// The assignment shards of a cluster that have no owner, by id.
    pub fn ownerless(&self, cluster: ClusterId) -> impl Iterator<Item = ShardId> {
        self.leaderless().filter(move |id| {
            self.group(id.group)
                .is_some_and(|group| group.cluster == cluster && group.options.is_assignment())
        })
    }

    /// The shards that a broker has lost and is still stopping, if those count against its caps.
    pub fn stopping_under_cap(&self, group: &Group, broker: &Broker) -> u32 {
        if broker.caps == Caps::default() || !self.waits_for_room(group) {
            return 0;
        }
        let node = BrokerKey {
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

impl BrokerEntry {
    /// How many more assignment shards its caps allow; negative above a cap.
    pub fn room(&self) -> i64 {
        let spare = Spare::of(
            self.node.caps,
            self.broker_counts.replicas,
            self.broker_counts.leaders,
        );
        spare.replicas.min(spare.leaders)
    }
}
