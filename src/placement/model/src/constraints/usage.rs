//! Counts running moves against a cluster's limits. Derived from the running operators, so a new Raft leader gets the
//! same counts.

use crate::counted;
use crate::entity::*;
use crate::state::State;
use mutants::mutant;
use std::collections::BTreeMap;

/// Running moves by target, source and rack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    into: BTreeMap<BrokerId, u32>,
    away: BTreeMap<BrokerId, u32>,
    racks: BTreeMap<String, u32>,
    total: u32,
    /// Sizes of the replicas that are being copied, by target, as far as they are known.
    bytes_into: BTreeMap<BrokerId, u64>,
    bytes_total: u64,
}

impl Usage {
    /// Counts the running operators of a cluster.
    pub fn of(state: &State, cluster: ClusterId) -> Usage {
        let mut usage = Usage::default();
        for operator in state.running() {
            if state
                .group(operator.shard.group)
                .is_some_and(|group| group.cluster == cluster)
            {
                usage.add(state, cluster, operator.from, operator.to);
                if let Some((plan, to)) = operator.plan.zip(operator.to) {
                    let bytes = state.planned_bytes(plan, operator.shard);
                    usage.add_bytes(to, bytes.unwrap_or_default());
                }
            }
        }
        usage
    }

    /// Counts one more move.
    pub fn add(
        &mut self,
        state: &State,
        cluster: ClusterId,
        from: Option<BrokerId>,
        to: Option<BrokerId>,
    ) {
        let Some(to) = to else {
            return;
        };
        self.total += 1;
        *self.into.entry(to).or_default() += 1;
        if let Some(rack) = rack(state, cluster, to) {
            *self.racks.entry(rack.to_owned()).or_default() += 1;
        }
        if let Some(from) = from {
            *self.away.entry(from).or_default() += 1;
        }
    }

    /// Whether a copy to the broker is running.
    pub fn receives(&self, node: BrokerId) -> bool {
        self.into.contains_key(&node)
    }

    /// Counts the size of a replica that is being copied.
    pub fn add_bytes(&mut self, to: BrokerId, bytes: u64) {
        let into = self.bytes_into.entry(to).or_default();
        *into = into.saturating_add(bytes);
        self.bytes_total = self.bytes_total.saturating_add(bytes);
    }

    /// Whether the byte budgets allow copying one more replica. One that exceeds a budget by itself moves alone.
    pub fn has_budget(&self, state: &State, cluster: ClusterId, to: BrokerId, bytes: u64) -> bool {
        let settings = state.load_settings(cluster);
        let fits = |used: u64, budget: u64| used == 0 || used.saturating_add(bytes) <= budget;
        let into = self.bytes_into.get(&to).copied().unwrap_or_default();
        fits(into, settings.node_in_bytes) && fits(self.bytes_total, settings.cluster_bytes)
    }

    /// Describes the limit that one more move would exceed, if any.
    pub fn exceeded(
        &self,
        state: &State,
        cluster: ClusterId,
        from: Option<BrokerId>,
        to: Option<BrokerId>,
    ) -> Option<String> {
        // Removing a replica copies no data.
        let to = to.filter(|_| !mutant!(LimitsForgotten))?;
        let limits = &state.cluster(cluster)?.limits;
        if self
            .into
            .get(&to)
            .is_some_and(|count| *count >= limits.node_in)
        {
            return Some(format!(
                "{} to broker {to}",
                counted(limits.node_in, "move")
            ));
        }
        let rack = rack(state, cluster, to);
        if let Some(rack) = rack.filter(|rack| {
            self.racks
                .get(*rack)
                .is_some_and(|count| *count >= limits.rack_in)
        }) {
            return Some(format!(
                "{} into rack {rack:?}",
                counted(limits.rack_in, "move")
            ));
        }
        self.spent(state, cluster, from)
    }

    /// Describes the limit that one more move from `from` would exceed, whatever its target.
    pub fn spent(
        &self,
        state: &State,
        cluster: ClusterId,
        from: Option<BrokerId>,
    ) -> Option<String> {
        let limits = &state.cluster(cluster)?.limits;
        if self.total >= limits.cluster {
            return Some(format!(
                "{} in the cluster",
                counted(limits.cluster, "move")
            ));
        }
        // A replica on a dead broker is copied from other brokers.
        let alive = |node: &BrokerId| {
            let node = state.broker(BrokerKey {
                cluster,
                node: *node,
            });
            node.is_some_and(|node| node.liveness == Liveness::Serving)
        };
        let from = from.filter(alive)?;
        let away = self.away.get(&from).copied().unwrap_or_default();
        (away >= limits.node_out).then(|| {
            format!(
                "{} away from broker {from}",
                counted(limits.node_out, "move")
            )
        })
    }
}

fn rack(state: &State, cluster: ClusterId, node: BrokerId) -> Option<&str> {
    state
        .broker(BrokerKey { cluster, node })?
        .domain(Domain::Rack)
}
