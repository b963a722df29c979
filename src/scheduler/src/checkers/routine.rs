//! Proposes routine work: expiring maintenance, purging removed brokers, and advancing operators.

use super::Observations;
use crate::command::{Command, Session};
use crate::constraints::Targets;
use crate::entity::*;
use crate::state::State;
use std::collections::BTreeMap;

pub(super) fn propose_due(
    state: &State,
    observed: &Observations,
    targets: &mut BTreeMap<ClusterId, Targets<'_>>,
    now: Millis,
    commands: &mut Vec<Command>,
) {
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
            .filter_map(|operator| operator_command(state, observed, operator, targets, now)),
    );
}

/// The command that an operator needs next, if any.
fn operator_command(
    state: &State,
    observed: &Observations,
    operator: &Operator,
    targets: &mut BTreeMap<ClusterId, Targets<'_>>,
    now: Millis,
) -> Option<Command> {
    let id = operator.id;
    if operator.deadline <= now && !observed.copying.contains(&operator.shard) {
        return Some(Command::ExpireOperator { operator: id });
    }
    let cluster = state.group(operator.shard.group)?.cluster;
    let (shard, targets) = state.shard(operator.shard).zip(targets.get_mut(&cluster))?;
    if let Some(node) = operator.to {
        let target = state.node(NodeKey { cluster, node });
        let is_copying = shard.isr().all(|it| it != node);
        let refuses = |node| targets.refusals.contains(&(operator.shard, node));
        let has_alternative = || {
            matches!(operator.kind, Kind::Repair | Kind::Drain)
                && operator.plan.is_none()
                && targets
                    .replica(operator.shard, operator.kind, Some(node))
                    .is_ok_and(|it| !refuses(it))
        };
        let problem = if target.is_none_or(|target| target.liveness != Liveness::Serving) {
            Some("is not serving")
        } else if refuses(node) && (target.is_some_and(|it| it.draining) || has_alternative()) {
            Some("refuses the replica")
        } else {
            (is_copying && targets.ledger.overflows(operator))
                .then_some("would exceed the high disk watermark")
        };
        if let Some(problem) = problem {
            let reason = format!("target broker {node} {problem}");
            return Some(Command::CancelOperator {
                operator: id,
                reason,
            });
        }
    }
    let (_, after) = state.advanced(operator).ok()?;
    let expected = shard.shard_epoch;
    // The step would elect by counts, unless a plan has chosen the leader.
    if after.leader != shard.leader
        && operator.plan.is_none()
        && let Some(to) = targets.leader(operator.shard)
    {
        return Some(Command::TransferLeader {
            shard: operator.shard,
            to: Some(to),
            expected: Some(expected),
        });
    }
    Some(Command::StepOperator {
        operator: id,
        expected,
    })
}
