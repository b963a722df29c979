//! Delays the replacement of replicas when many brokers are fenced at once. The cause is then probably the network,
//! and copying their data would only overload the others. Failovers are never delayed.

use placement_model::State;
use placement_model::entity::*;
use placement_model::unlogged::settings::Freeze;
use std::collections::BTreeMap;

/// For each broker above the rate that has replicas, how long after its fence its `replace_after` begins.
pub fn freeze_delays(
    freeze: Freeze,
    state: &State,
    cluster: ClusterId,
) -> BTreeMap<BrokerKey, Millis> {
    let brokers = || {
        state.broker_entries(cluster).filter(|entry| {
            !entry.node.stopping && !entry.node.run.hidden && !entry.node.is_ephemeral
        })
    };
    let mut fenced: Vec<_> = brokers()
        .filter(|entry| entry.node.liveness == Liveness::Fenced)
        .collect();
    fenced.sort_by_key(|entry| entry.node.since);
    let per_window = (brokers().count() as u64 * freeze.percent)
        .div_ceil(100)
        .max(1) as usize;
    let mut starts: Vec<Millis> = Vec::new();
    let mut delays = BTreeMap::new();
    for entry in fenced {
        let Broker {
            id: node,
            since,
            draining,
            ..
        } = entry.node;
        let earlier = starts.len().checked_sub(per_window);
        let start = earlier.map_or(since, |earlier| {
            since.max(starts[earlier] + freeze.window_ms)
        });
        starts.push(start);
        if start > since && entry.broker_counts.replicas > 0 && !draining {
            delays.insert(BrokerKey { cluster, node }, start - since);
        }
    }
    delays
}

/// The brokers whose `replace_after` has not begun at log time `now`, by id.
pub fn frozen_brokers(
    freeze: Freeze,
    state: &State,
    cluster: ClusterId,
    now: Millis,
) -> Vec<BrokerId> {
    let mut delays = freeze_delays(freeze, state, cluster);
    delays.retain(|key, delay| {
        state
            .broker(*key)
            .is_some_and(|broker| now < broker.since + *delay)
    });
    delays.into_keys().map(|key| key.node).collect()
}
