//! Whether one broker is steady enough for its cluster to be rebalanced.

use placement_model::BrokerEntry;
use placement_model::entity::*;

/// How long the brokers must be stable before a rebalance.
pub(crate) const STABLE_PERIOD: Millis = 10_000;

/// Percentage of a broker's replicas that must be in sync before it counts as recovered.
const RECOVERED_PERCENT: u64 = 99;

/// Whether the broker is serving steadily, or has been down so long that it is no longer expected back.
pub(crate) fn is_stable(entry: &BrokerEntry, cluster: &Cluster, now: Millis) -> bool {
    let BrokerEntry {
        node,
        broker_counts,
    } = entry;
    let age = now.saturating_sub(node.since);
    let waited = age >= cluster.limits.replace_after;
    match node.liveness {
        Liveness::Serving => {
            let (in_sync, replicas) = (
                u64::from(broker_counts.in_sync),
                u64::from(broker_counts.replicas),
            );
            let is_back = waited || in_sync * 100 >= replicas * RECOVERED_PERCENT;
            age >= STABLE_PERIOD && is_back && !node.stopping && node.maintenance.is_none()
        }
        Liveness::Registered | Liveness::Fenced => {
            broker_counts.replicas == 0 || waited && node.maintenance.is_none()
        }
        Liveness::Removed => true,
    }
}
