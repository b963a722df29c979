//! Proposes the failover work that the state still requires, in order of urgency: new leaders for brokers that may not
//! lead, leaders for leaderless shards, then ISR shrinks.

use super::Soft;
use crate::apply::election::SCAN_MAX;
use crate::command::{BATCH_MAX, Command, Cursor};
use crate::entity::*;
use crate::mutation::planted;
use crate::state::{Debt, Debtor, State};

/// Most batches per call; the next call proposes the rest.
const BATCHES_MAX: usize = 256;

pub(super) fn owed(state: &State, soft: &Soft, commands: &mut Vec<Command>) {
    if planted!(FailoverOnce) {
        let lapsed = soft.lapsed.iter();
        commands.extend(lapsed.map(|session| Command::ElectBatch {
            node: session.node,
            after: None,
        }));
        return;
    }
    let first = commands.len();
    let left = |commands: &Vec<Command>| BATCHES_MAX.saturating_sub(commands.len() - first);
    for (key, carrier) in state.nodes.iter() {
        if carrier.tally.leaders > 0 && !carrier.node.may_lead() {
            let starts = batch_starts(state, *key, Debt::Leaderships).take(left(commands));
            commands.extend(starts.map(|after| Command::ElectBatch { node: *key, after }));
        }
    }
    let leaderless = state.leaderless().filter(|id| {
        let shard = state.shard(*id);
        shard.is_some_and(|shard| state.revived(*id, shard).is_some())
    });
    let leaderless: Vec<ShardId> = leaderless.take(BATCH_MAX * left(commands)).collect();
    commands.extend(leaderless.chunks(BATCH_MAX).map(|shards| Command::Elect {
        shards: shards.to_vec(),
    }));
    for (key, carrier) in state.nodes.iter() {
        // `in_sync` includes the shards that it leads, which the elections above handle; scan only if there are others.
        let follows = carrier.tally.in_sync > carrier.tally.leaders && !carrier.node.may_follow();
        if follows || carrier.tally.eligible > 0 && carrier.node.unclean {
            let starts = batch_starts(state, *key, Debt::Places).take(left(commands));
            commands.extend(starts.map(|after| Command::ShrinkBatch { node: *key, after }));
        }
    }
}

/// Finishes the handovers whose deposed leader has stepped down.
pub(super) fn handed_over(state: &State, soft: &Soft, commands: &mut Vec<Command>) {
    for (from, revision) in &soft.ceased {
        let waiting = state
            .waiting_for(*from, *revision)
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
fn batch_starts(state: &State, key: NodeKey, debt: Debt) -> impl Iterator<Item = Option<Cursor>> {
    let debtor = Debtor::new(state, key, debt);
    let (mut last, mut counted, mut looked) = (None, 0, 0);
    state
        .walk(key.cluster, None)
        .filter_map(move |(cursor, shard)| {
            let before = last.replace(cursor);
            looked += 1;
            if !debtor.owes(state, cursor.shard, shard) {
                return None;
            }
            let begins = counted == 0 || counted == BATCH_MAX || looked >= SCAN_MAX;
            if begins {
                (counted, looked) = (0, 0);
            }
            counted += 1;
            begins.then_some(before)
        })
}
