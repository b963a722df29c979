//! Lets the min ISR of a group of Redis servers take effect once its ISRs have reached it. Until then, as while an
//! adopted primary feeds its first replicas, the servers take writes without them.

use crate::health::Reports;
use conventions::labels::{ENFORCED_MIN_ISR, ENFORCES_MIN_ISR, FAILSAFE_LABEL};
use placement_model::entity::{Broker, BrokerKey, ClusterId, Group, ShardId};
use placement_model::unlogged::health::ShardState;
use placement_model::{Command, GroupChange, State};

/// Whether a broker is a Redis server that its group's min ISR binds, or will bind once its agent is upgraded.
pub fn is_redis(broker: &Broker) -> bool {
    broker.has_label(ENFORCES_MIN_ISR) || broker.has_label(FAILSAFE_LABEL)
}

/// The min ISR that a group's ISRs have reached; `None` if the min ISR does not bind the group's servers.
pub fn reached(group: &Group) -> Option<u8> {
    group.settings.values.get(ENFORCED_MIN_ISR)?.parse().ok()
}

/// The commands that record the min ISRs which are reached now.
pub(super) fn decide(state: &State, reports: &Reports, cluster: ClusterId) -> Vec<Command> {
    if !state.brokers(cluster).any(is_redis) {
        return Vec::new();
    }
    let due = state.groups_by_name(cluster, "").filter(|group| {
        reached(group).is_some_and(|reached| reached < group.policy.min_isr)
            && has_min_isr(state, reports, group)
    });
    let change = |group: &Group| GroupChange {
        group: group.id,
        expected: Some(group.policy.clone()),
        expected_settings: Some(group.settings.version),
        settings: [(
            ENFORCED_MIN_ISR.to_owned(),
            Some(group.policy.min_isr.to_string()),
        )]
        .into(),
        ..GroupChange::default()
    };
    due.map(change).map(Command::UpdateGroup).collect()
}

/// The replicas of a new shard are in its ISR before they have connected, so a follower counts only once it is ready.
fn has_min_isr(state: &State, reports: &Reports, group: &Group) -> bool {
    state.numbered(group.id).all(|(number, shard)| {
        let (cluster, id) = (
            group.cluster,
            ShardId {
                group: group.id,
                number,
            },
        );
        let working = shard.isr().filter(|&node| {
            shard.is_led_by(node)
                || reports.state(state, BrokerKey { cluster, node }, id) == Some(ShardState::Ready)
        });
        working.count() >= group.policy.min_isr.into()
    })
}
