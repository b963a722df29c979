//! Batched leader elections and ISR shrinks. Fencing a broker is one cheap command; the failover follows in small
//! batches, so that other commands are not delayed.

use super::{ApplyResult, Edit};
use crate::command::{BATCH_MAX, Cursor, LeaderChoice, Session};
use crate::entity::*;
use crate::reply::{Rejection, Reply};
use crate::state::{Evacuation, EvacuationKind};

/// Most shards that one command scans.
pub const ELECTION_SCAN_MAX: usize = 100_000;

impl Edit<'_> {
    pub(super) fn elect_batch(&mut self, key: BrokerKey, after: Option<Cursor>) -> ApplyResult {
        self.batch(key, after, EvacuationKind::Leaderships)
    }

    pub(super) fn shrink_batch(&mut self, key: BrokerKey, after: Option<Cursor>) -> ApplyResult {
        self.batch(key, after, EvacuationKind::IsrMemberships)
    }

    fn batch(
        &mut self,
        key: BrokerKey,
        after: Option<Cursor>,
        kind: EvacuationKind,
    ) -> ApplyResult {
        self.broker(key)?;
        let evacuation = Evacuation::new(self.state, key, kind);
        let mut wanted = Vec::new();
        let mut next = None;
        for (scanned, (cursor, shard)) in self.state.walk(key.cluster, after).enumerate() {
            if evacuation.is_pending(self.state, cursor.shard, shard) {
                wanted.push(cursor.shard);
            }
            if wanted.len() == BATCH_MAX || scanned + 1 == ELECTION_SCAN_MAX {
                next = Some(cursor);
                break;
            }
        }
        let (mut changed, mut unavailable) = (0, 0);
        for id in wanted {
            // Elect one shard at a time, because each election changes which broker leads the fewest.
            let shard = self.state.shard(id);
            if let Some(after) = shard.and_then(|shard| evacuation.evacuated(self.state, id, shard))
            {
                changed += 1;
                unavailable += u32::from(after.leader.is_none());
                self.put_shard(id, after);
            }
        }
        Ok(Reply::Batch {
            changed,
            unavailable,
            next,
        })
    }

    pub(super) fn finish_handovers(
        &mut self,
        from: Session,
        revision: u64,
        is_stopped: impl Fn(&ShardId) -> bool,
    ) -> Reply {
        let waiting = self
            .state
            .plain_handovers_from(from, revision)
            .filter(is_stopped);
        let waiting: Vec<ShardId> = waiting.take(BATCH_MAX).collect();
        let changed = u32::try_from(waiting.len()).unwrap_or(u32::MAX);
        for id in waiting {
            self.edit_shard(id, |shard| shard.handover = None);
        }
        Reply::Batch {
            changed,
            unavailable: 0,
            next: None,
        }
    }

    pub(super) fn choose_leaders(&mut self, choices: &[LeaderChoice]) -> ApplyResult {
        if choices.len() > BATCH_MAX {
            return Err(Rejection::Invalid(format!("at most {BATCH_MAX} shards")));
        }
        let mut changed = 0;
        for choice in choices {
            let Some(after) = self.state.after_choice(choice) else {
                continue;
            };
            changed += 1;
            self.put_shard(choice.shard, after);
            // A move whose source leads again has to repeat its transfer.
            if let Some(operator) = self.state.operator_of(choice.shard)
                && operator.from == Some(choice.to)
                && operator.steps == [Step::RemoveReplica]
            {
                let steps = vec![Step::TransferLeader, Step::RemoveReplica];
                self.store_operator(Operator {
                    steps,
                    ..operator.clone()
                });
            }
        }
        Ok(Reply::Batch {
            changed,
            unavailable: 0,
            next: None,
        })
    }

    pub(super) fn elect(&mut self, shards: &[ShardId]) -> ApplyResult {
        if shards.len() > BATCH_MAX {
            return Err(Rejection::Invalid(format!("at most {BATCH_MAX} shards")));
        }
        let (mut changed, mut unavailable) = (0, 0);
        for id in shards {
            let Some(shard) = self.state.shard(*id).filter(|shard| shard.leader.is_none()) else {
                continue;
            };
            match self.state.after_elr_election(*id, shard) {
                Some(after) => {
                    changed += 1;
                    self.put_shard(*id, after);
                }
                None => unavailable += 1,
            }
        }
        Ok(Reply::Batch {
            changed,
            unavailable,
            next: None,
        })
    }
}
