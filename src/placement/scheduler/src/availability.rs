//! Whether a shard accepts writes. The replicated state alone does not say: a broker whose lease has expired stays
//! `Serving` until it is fenced.

use crate::freeze::freeze_delays;
use placement_model::State;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardCounts;
use placement_model::unlogged::settings::Freeze;
use std::collections::{BTreeMap, BTreeSet};

/// The result of a write to a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// The write is acknowledged.
    Writable,
    /// There is no leader with a valid lease, or it is unreachable, recovering, starting or failing.
    Unavailable,
    /// Fewer than `min_isr` live replicas are in sync.
    UnderMinIsr,
    /// The write waits until the leader removes a dead replica from the ISR.
    Stalled,
}

/// The brokers of one cluster that hold no valid lease, and the shards whose leader has one but does not work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DownBrokers {
    nodes: BTreeSet<BrokerId>,
    unready: BTreeSet<ShardId>,
    unreachable: BTreeSet<BrokerId>,
    /// How much longer than `replace_after` each keeps its replicas.
    pub(crate) delays: BTreeMap<BrokerKey, Millis>,
}

impl DownBrokers {
    /// The brokers that do not serve, and those whose lease has `expired`.
    pub fn of(state: &State, cluster: ClusterId, expired: impl Fn(&Broker) -> bool) -> DownBrokers {
        let nodes = state.brokers(cluster);
        let down = nodes.filter(|node| node.liveness != Liveness::Serving || expired(node));
        let unreachable = suspects(state, cluster)
            .filter(|(_, suspicion)| suspicion.symptom == Symptom::Unreachable);
        DownBrokers {
            unreachable: unreachable.map(|(node, _)| node).collect(),
            nodes: down.map(|node| node.id).collect(),
            ..DownBrokers::default()
        }
    }

    /// Adds the shards whose leader is starting or failing.
    #[must_use]
    pub fn with(mut self, unready: impl IntoIterator<Item = ShardId>) -> DownBrokers {
        self.unready.extend(unready);
        self
    }

    /// Adds the delays of a freeze.
    #[must_use]
    pub fn frozen_by(self, freeze: Freeze, state: &State, cluster: ClusterId) -> DownBrokers {
        DownBrokers {
            delays: freeze_delays(freeze, state, cluster),
            ..self
        }
    }

    /// Whether the broker is down.
    pub fn contains(&self, node: BrokerId) -> bool {
        self.nodes.contains(&node)
    }

    /// The shard's leader, if it is unreachable. A follower in sync shows that it is reachable again.
    pub(crate) fn unreachable_leader(&self, shard: &Shard) -> Option<BrokerId> {
        Some(shard.leader?.node)
            .filter(|leader| self.unreachable.contains(leader) && shard.isr().count() == 1)
    }

    /// The result of a write to the shard.
    pub fn availability(&self, id: ShardId, shard: &Shard, policy: &Policy) -> Availability {
        // A handover from a live broker takes milliseconds; one from a dead broker waits for its fence.
        let previous = shard.handover.as_ref().map(|handover| handover.from.node);
        let is_led = shard.leader.is_some_and(|it| !self.contains(it.node))
            && !self.unready.contains(&id)
            && self.unreachable_leader(shard).is_none();
        let live = self.live_isr(shard);
        if !is_led || shard.recovering || previous.is_some_and(|node| self.contains(node)) {
            Availability::Unavailable
        } else if live < usize::from(policy.min_isr) {
            Availability::UnderMinIsr
        } else if live < shard.isr().count() {
            Availability::Stalled
        } else {
            Availability::Writable
        }
    }

    /// Whether fewer live replicas are in sync than the policy asks for.
    pub fn is_under_replicated(&self, shard: &Shard, policy: &Policy) -> bool {
        self.live_isr(shard) < usize::from(policy.replicas)
    }

    /// Adds a shard to `counts`, `times` times.
    pub fn count(
        &self,
        counts: &mut ShardCounts,
        id: ShardId,
        shard: &Shard,
        policy: &Policy,
        times: u64,
    ) {
        *match self.availability(id, shard, policy) {
            Availability::Writable => &mut counts.writable,
            Availability::Unavailable => &mut counts.unavailable,
            Availability::UnderMinIsr => &mut counts.under_min_isr,
            Availability::Stalled => &mut counts.stalled,
        } += times;
        counts.under_replicated += times * u64::from(self.is_under_replicated(shard, policy));
    }

    /// Whether the state's indexes prove that every shard of the cluster is writable and fully replicated. If they do
    /// not, only a scan shows whether it is.
    pub fn proves_all_healthy(&self, state: &State, cluster: ClusterId) -> bool {
        let is_unused = |&node: &BrokerId| {
            let counts = state.broker_counts(BrokerKey { cluster, node });
            counts.replicas == 0 && counts.leaders == 0
        };
        // The index of unhealthy shards leaves out consumer groups.
        cluster != ClusterId::CONSUMERS
            && state.unhealthy_shards().next().is_none()
            && self.unready.is_empty()
            && self.nodes.union(&self.unreachable).all(is_unused)
    }

    fn live_isr(&self, shard: &Shard) -> usize {
        shard.isr().filter(|node| !self.contains(*node)).count()
    }
}

/// The suspect brokers of a cluster, without those that are down.
pub fn suspects(state: &State, cluster: ClusterId) -> impl Iterator<Item = (BrokerId, Suspicion)> {
    let serving = state
        .brokers(cluster)
        .filter(|broker| broker.liveness == Liveness::Serving);
    serving.filter_map(|broker| Some((broker.id, broker.suspicion?)))
}
