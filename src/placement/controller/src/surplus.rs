//! Delays the removal of replicas from brokers that are built on the library, `placement-broker`.
//!
//! A surplus replica may have the last readable copy of a record, so it stays until the shard's leader has read its own
//! log. A move needs no such check, because copying to the new replica reads that log.
//!
//! A deposed leader of the library keeps its replica and its place in the ISR while it commits its last appends.

use super::health::Reports;
use conventions::detail::Detail;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardState;
use placement_model::{Command, Session, State};
use std::collections::BTreeMap;

/// Within this time of a new term, a broker that sends shard reports has sent one, or has given up its lease.
const FIRST_REPORT_MS: Millis = 20_000;

/// The revision at which each removal of a surplus replica was first due. Only a report from after that revision shows
/// whether the leader has noticed the surplus and is verifying its log.
#[derive(Debug, Default)]
pub(super) struct Removals(BTreeMap<OperatorId, u64>);

impl Removals {
    /// Takes the removals that have to wait out of the `commands` of a pass.
    pub(super) fn filter_commands(
        &mut self,
        state: &State,
        reports: &Reports,
        now: Millis,
        commands: &mut Vec<Command>,
    ) {
        let before = std::mem::take(&mut self.0);
        let deposed = Vec::from_iter(commands.iter().filter_map(|command| match command {
            Command::ElectBatch { node, .. } => Some(*node),
            _ => None,
        }));
        commands.retain(|command| disturbs_handover(state, command, &deposed) != Some(true));
        commands.retain(|command| {
            let Some((operator, leader)) = checked_removal(state, command) else {
                return true;
            };
            let revision = before
                .get(&operator.id)
                .copied()
                .unwrap_or(state.revision());
            self.0.insert(operator.id, revision);
            let Some(reported) = reports.brokers.get(&leader) else {
                // Reports are optional, so a leader may never send one.
                return now >= reports.since + FIRST_REPORT_MS;
            };
            let status = reported.shards.get(&operator.shard);
            reported.revision >= revision
                && reports.state(state, leader, operator.shard) == Some(ShardState::Ready)
                && status.is_some_and(|status| status.detail != Detail::Verifying)
        });
    }
}

/// Whether a command would take a replica or its place in the ISR from a library broker that is still handing a
/// leadership over. The `deposed` brokers lose leaderships in this pass. `None` if the command takes neither.
fn disturbs_handover(state: &State, command: &Command, deposed: &[BrokerKey]) -> Option<bool> {
    let node = match command {
        Command::ShrinkBatch { node, .. } => *node,
        Command::StepOperator { operator, .. } => {
            let id = state.operator(*operator)?.shard;
            BrokerKey {
                cluster: state.group(id.group)?.cluster,
                node: state.shard(id)?.handover.as_ref()?.from.node,
            }
        }
        _ => return None,
    };
    let broker = state.broker(node)?;
    let epoch = broker.epoch;
    Some(
        broker.uses_library()
            && broker.liveness == Liveness::Serving
            && !state.is_being_replaced(node)
            && (deposed.contains(&node) || state.has_pending_handover(Session { node, epoch })),
    )
}

/// The operator and the leader, if the command removes a follower of a library broker without a replacement. A follower
/// outside the ISR can supply records too, unless its broker is gone for good.
fn checked_removal<'a>(state: &'a State, command: &Command) -> Option<(&'a Operator, BrokerKey)> {
    let Command::StepOperator { operator, .. } = command else {
        return None;
    };
    let operator = state
        .operator(*operator)
        .filter(|operator| operator.to.is_none())?;
    let shard = state.shard(operator.shard)?;
    let leader = BrokerKey {
        cluster: state.group(operator.shard.group)?.cluster,
        node: shard.leader?.node,
    };
    let node = operator.from.filter(|node| *node != leader.node)?;
    let may_supply = state.broker(BrokerKey { node, ..leader })?.liveness != Liveness::Removed;
    (may_supply && state.broker(leader)?.uses_library()).then_some((operator, leader))
}
