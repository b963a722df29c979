//! Proposes routine work: expiring maintenance, purging brokers that are gone, and advancing operators.

use super::Observations;
use crate::targets::{Targets, Urgency};
use placement_model::entity::*;
use placement_model::{Command, Session, State};
use std::collections::BTreeMap;

/// How long an ephemeral worker that has lost its lease can return under its id, with its cordon and its probation.
const RETURN_TIME_MS: Millis = 10_000;

pub(super) fn propose_due(
    state: &State,
    observed: &Observations,
    targets: &mut BTreeMap<ClusterId, Targets<'_>>,
    now: Millis,
    commands: &mut Vec<Command>,
) {
    for (key, entry) in state.all_broker_entries() {
        let node = &entry.node;
        if node.maintenance.is_some_and(|end| end <= now) {
            commands.push(Command::ExpireMaintenance { node: *key });
        }
        let session = Session {
            node: *key,
            epoch: node.epoch,
        };
        let away = observed.away.get(key).copied().unwrap_or_default();
        let has_left = node.is_ephemeral
            && node.liveness == Liveness::Fenced
            && (node.stopping || away >= RETURN_TIME_MS);
        let is_gone =
            (has_left || node.liveness == Liveness::Removed) && entry.broker_counts.replicas == 0;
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
        let target = state.broker(BrokerKey { cluster, node });
        let is_copying = shard.isr().all(|it| it != node);
        let refuses = |node| targets.refusals.contains(&(operator.shard, node));
        let has_alternative = || {
            matches!(operator.kind, Kind::Repair | Kind::Drain | Kind::Rule)
                && operator.plan.is_none()
                && targets
                    .replica(operator.shard, operator.kind, Some(node))
                    .is_ok_and(|it| !refuses(it))
        };
        let is_suspect = |node| {
            state
                .broker(BrokerKey { cluster, node })
                .is_some_and(|broker| !broker.is_reliable())
        };
        let has_trusted_alternative = || {
            let other = targets.replica(operator.shard, operator.kind, operator.from);
            other.is_ok_and(|other| !is_suspect(other))
        };
        let problem = if target.is_none_or(|target| target.liveness != Liveness::Serving) {
            Some("is not serving".to_owned())
        } else if refuses(node) && (target.is_some_and(|it| it.draining) || has_alternative()) {
            Some("refuses the replica".to_owned())
        } else if is_copying
            && operator.kind != Kind::Manual
            && is_suspect(node)
            && (operator.plan.is_some() || has_trusted_alternative())
        {
            Some("is suspect".to_owned())
        } else {
            let overflow = targets.ledger.overflow(operator).filter(|_| is_copying);
            overflow.map(|size| format!("would exceed the high {} watermark", size.name()))
        };
        if let Some(problem) = problem {
            let reason = format!("target broker {node} {problem}");
            return Some(Command::CancelOperator {
                operator: id,
                reason,
            });
        }
    }
    // The step would count on a broker that is dead or about to stop.
    let stays = |node| {
        !targets.down.contains(&node)
            && state
                .broker(BrokerKey { cluster, node })
                .is_some_and(Broker::may_follow)
    };
    if !shard
        .isr()
        .all(|node| stays(node) || operator.from == Some(node))
    {
        return None;
    }
    // The step could give the lead to a replica without a state, or remove one of the few that have it.
    let is_rebuilding =
        |node| operator.from != Some(node) && targets.rebuilding.contains(&(operator.shard, node));
    if shard.isr().any(is_rebuilding) {
        return None;
    }
    let expected = shard.shard_epoch;
    // A failover has given the lead back to the source after the operator's own transfer.
    if operator.steps.first() == Some(&Step::RemoveReplica)
        && operator.from.is_some_and(|from| shard.is_led_by(from))
    {
        let to = targets.leader_by(operator.shard, Urgency::Planned, |_| Some(()))?;
        return Some(Command::transfer(operator.shard, shard, to));
    }
    let (_, after) = state.advanced(operator).ok()?;
    if let Some(next) = after.leader.filter(|_| after.leader != shard.leader) {
        let has_room = targets
            .ledger
            .lead_obstacle(operator.shard, next.node)
            .is_none();
        // The step would elect by counts, unless a plan has chosen the leader.
        let is_planned = operator.plan.is_some()
            && (operator.to == Some(next.node) || !targets.ledger.has_memory());
        let is_failing = targets.failing.contains(&(operator.shard, next.node));
        if (!is_planned || is_failing)
            && let Some(to) = targets.leader(operator.shard, Urgency::Planned)
        {
            return Some(Command::transfer(operator.shard, shard, to));
        }
        if !has_room || is_failing {
            return None;
        }
        targets.ledger.promise_lead(operator.shard, next.node);
    }
    Some(Command::StepOperator {
        operator: id,
        expected,
    })
}
