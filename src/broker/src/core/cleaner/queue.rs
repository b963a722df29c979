//! The order in which the replicas get their passes.
//!
//! A storage may have to write a shard's newest records to their files before it can rewrite them. It learns of the
//! next passes in advance, so that it does that for all of them at once, and no pass waits for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::ready_goal;
use crate::core::context::Context;
use crate::core::key::Key;
use crate::core::replica::Replica;
use crate::core::shard::log::Goal;

/// The storage gets ready for this many passes, which outlast its work for the next ones. Much earlier, the records
/// that it prepares would no longer be the newest when their pass begins.
const PREPARED_MAX: usize = 256;
/// If the storage is not ready after this time, a pass takes what it can. The storage may need the room that this makes.
const PREPARATION_MS_MAX: u64 = 10_000;

/// The shards whose pass is due, those that have waited longest first.
#[derive(Default)]
pub(super) struct Queue {
    turns: VecDeque<Turn>,
    /// The shards of `turns`.
    shards: BTreeSet<Key>,
}

struct Turn {
    shard: Key,
    /// The target for which the storage gets ready, and since when. It does not rise, or else a busy shard would never
    /// be ready.
    prepared: Option<(u64, u64)>,
}

impl Queue {
    /// Adds a shard, unless that is waiting already.
    pub(super) fn push(&mut self, shard: Key) {
        if self.shards.insert(shard) {
            self.turns.push_back(Turn {
                shard,
                prepared: None,
            });
        }
    }

    fn remove(&mut self, index: usize) -> Option<Key> {
        let turn = self.turns.remove(index)?;
        self.shards.take(&turn.shard)
    }

    /// Takes the first shard for which the storage is ready, with the goal of its pass. A shard whose pass is no longer
    /// due loses its turn, and so does one that is `busy`.
    pub(super) fn pop(
        &mut self,
        replicas: &BTreeMap<Key, Replica>,
        busy: &BTreeSet<Key>,
        context: &mut Context,
    ) -> Option<(Key, Goal)> {
        let mut first_ready = None;
        let mut index = 0;
        while index < self.turns.len().min(PREPARED_MAX) {
            let shard = self.turns[index].shard;
            let replica = replicas.get(&shard).filter(|_| !busy.contains(&shard));
            let due = replica.and_then(|replica| Some((replica, ready_goal(replica, context)?)));
            let Some((replica, goal)) = due else {
                self.remove(index);
                continue;
            };
            let prepared = &mut self.turns[index].prepared;
            let (prepared_end, since_ms) = *prepared.get_or_insert((goal.target, context.now_ms));
            let (log, wanted_end) = (&replica.log, prepared_end.min(goal.target));
            let rewritable_end = context.storage.rewritable_end(log.id(), wanted_end);
            let takes_part = context.now_ms >= since_ms + PREPARATION_MS_MAX
                && rewritable_end > log.compaction.done.target.max(log.start());
            if rewritable_end >= wanted_end || takes_part {
                first_ready = first_ready.or(Some((index, replica, goal, rewritable_end)));
            }
            index += 1;
        }

        let (index, replica, mut goal, rewritable_end) = first_ready?;
        if replica.has_outgrown_target(context) {
            goal.target = replica.log.cleanable_end();
        }
        goal.target = goal.target.min(rewritable_end);
        // The storage has to stay ready up to the final target.
        context
            .storage
            .rewritable_end(replica.log.id(), goal.target);
        Some((self.remove(index)?, goal))
    }
}
