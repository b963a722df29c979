//! Proposes routine work: expiring maintenance, purging removed brokers, and advancing operators and plans.

use crate::command::{Command, Session};
use crate::entity::*;
use crate::state::State;

pub(super) fn propose_due(state: &State, now: Millis, commands: &mut Vec<Command>) {
    for (key, entry) in state.nodes.iter() {
        let node = &entry.node;
        if node.maintenance.is_some_and(|end| end <= now) {
            commands.push(Command::ExpireMaintenance { node: *key });
        }
        let session = Session {
            node: *key,
            epoch: node.epoch,
        };
        let is_gone = node.liveness == Liveness::Removed && entry.node_load.replicas == 0;
        if is_gone && !state.has_pending_handover(session) {
            commands.push(Command::Forget(session));
        }
    }
    commands.extend(
        state
            .running()
            .filter_map(|operator| operator_command(state, operator, now)),
    );
}

/// Advances the active plans that can make progress.
pub(super) fn propose_plan_steps(state: &State, commands: &mut Vec<Command>) {
    let ready = state
        .plans()
        .filter(|plan| plan.is_active() && state.can_advance(plan));
    commands.extend(ready.map(|plan| Command::AdvancePlan { plan: plan.id }));
}

/// The command that an operator needs next, if any.
fn operator_command(state: &State, operator: &Operator, now: Millis) -> Option<Command> {
    let id = operator.id;
    if operator.deadline <= now {
        return Some(Command::ExpireOperator { operator: id });
    }
    let cluster = state.group(operator.shard.group)?.cluster;
    if let Some(node) = operator.to {
        let target = state.node(NodeKey { cluster, node });
        if target.is_none_or(|target| target.liveness != Liveness::Serving) {
            let reason = format!("target broker {node} is not serving");
            return Some(Command::CancelOperator {
                operator: id,
                reason,
            });
        }
    }
    state.advanced(operator).ok()?;
    let expected = state.shard(operator.shard)?.shard_epoch;
    Some(Command::StepOperator {
        operator: id,
        expected,
    })
}
