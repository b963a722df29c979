//! Proposes the failover work that the state still requires, in order of urgency: new leaders for brokers that may not
//! lead, leaders for leaderless shards, then ISR shrinks.

use super::Observations;
use crate::apply::election::SCAN_MAX;
use crate::command::{BATCH_MAX, Command, Cursor};
use crate::entity::*;
use crate::mutation::mutant;
use crate::state::{Evacuation, EvacuationKind, State};

/// Most batches per call; the next call proposes the rest.
const BATCHES_MAX: usize = 256;

pub(super) fn propose_failovers(
    state: &State,
    observed: &Observations,
    commands: &mut Vec<Command>,
) {
    if mutant!(FailoverOnce) {
        let expired = observed.expired.iter();
        commands.extend(expired.map(|session| Command::ElectBatch {
            node: session.node,
            after: None,
        }));
        return;
    }
    let first = commands.len();
    let left = |commands: &Vec<Command>| BATCHES_MAX.saturating_sub(commands.len() - first);
    for (key, entry) in state.nodes.iter() {
        if entry.node_load.leaders > 0 && !entry.node.may_lead() {
            let starts =
                batch_starts(state, *key, EvacuationKind::Leaderships).take(left(commands));
            commands.extend(starts.map(|after| Command::ElectBatch { node: *key, after }));
        }
    }
    let leaderless = state.leaderless().filter(|id| {
        let shard = state.shard(*id);
        shard.is_some_and(|shard| state.after_elr_election(*id, shard).is_some())
    });
    let leaderless: Vec<ShardId> = leaderless.take(BATCH_MAX * left(commands)).collect();
    commands.extend(leaderless.chunks(BATCH_MAX).map(|shards| Command::Elect {
        shards: shards.to_vec(),
    }));
    for (key, entry) in state.nodes.iter() {
        // `in_sync` includes the shards that it leads, which the elections above handle; scan only if there are others.
        let follows = entry.node_load.in_sync > entry.node_load.leaders && !entry.node.may_follow();
        if follows || entry.node_load.eligible > 0 && entry.node.unclean {
            let starts =
                batch_starts(state, *key, EvacuationKind::IsrMemberships).take(left(commands));
            commands.extend(starts.map(|after| Command::ShrinkBatch { node: *key, after }));
        }
    }
}

/// Finishes the handovers whose deposed leader has stepped down.
pub(super) fn propose_handovers(
    state: &State,
    observed: &Observations,
    commands: &mut Vec<Command>,
) {
    for (from, revision) in &observed.stepped_down {
        let waiting = state
            .handovers_from(*from, *revision)
            .take(BATCHES_MAX * BATCH_MAX)
            .count();
        let batch = Command::FinishHandovers {
            from: *from,
            revision: *revision,
        };
        commands.extend(std::iter::repeat_n(batch, waiting.div_ceil(BATCH_MAX)));
    }
}

/// The start cursor of each batch that is needed to evacuate a broker.
fn batch_starts(
    state: &State,
    key: NodeKey,
    kind: EvacuationKind,
) -> impl Iterator<Item = Option<Cursor>> {
    let evacuation = Evacuation::new(state, key, kind);
    let (mut last, mut counted, mut scanned) = (None, 0, 0);
    state
        .walk(key.cluster, None)
        .filter_map(move |(cursor, shard)| {
            let before = last.replace(cursor);
            scanned += 1;
            if !evacuation.is_pending(state, cursor.shard, shard) {
                return None;
            }
            let begins = counted == 0 || counted == BATCH_MAX || scanned >= SCAN_MAX;
            if begins {
                (counted, scanned) = (0, 0);
            }
            counted += 1;
            begins.then_some(before)
        })
}
