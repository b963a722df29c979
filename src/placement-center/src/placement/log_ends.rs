//! How far the copies of shards without leader go, as their brokers say: heard by the leader of the center, in memory.
//! Brokers say it again for as long as it is so; a new leader of the center hears it from them.
//!
//! A log does not grow while nobody leads, so what was said holds until the leader epoch changes.

use scheduler::entity::ShardId;
use scheduler::{LogReport, Recovery, Session, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Least time between two looks through all that was heard, in milliseconds.
const LOOK_INTERVAL_MS: u64 = 1_000;
/// Shards to decide of in one look: each takes a command, and others wait meanwhile.
const DECISIONS_MAX: usize = 256;
/// How long a shard waits after a restore for brokers that received its replicas after the backup.
const CLAIM_WAIT_MS: u64 = 5_000;

/// How far the copy of a broker goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    /// The shard.
    pub shard: ShardId,
    /// In which it has no leader.
    pub leader_epoch: u64,
    /// Leader epoch of the last record.
    pub last_epoch: u64,
    /// Offset after the last record.
    pub end: u64,
}

/// What was heard of each shard.
#[derive(Debug, Default)]
pub struct LogEnds {
    shards: BTreeMap<ShardId, Heard>,
    looked: u64,
}

#[derive(Debug, Default)]
struct Heard {
    /// When the first copy said something.
    since: u64,
    leader_epoch: u64,
    reports: Vec<LogReport>,
}

impl LogEnds {
    /// Takes note of what a broker says. What is not true of the model, or not any more, is left out: there is never
    /// more than one report for each copy of a shard without leader.
    pub fn hear(&mut self, state: &State, session: Session, logs: &[LogEnd], now: u64) {
        let Session { node, epoch } = session;
        if state.node(node).is_none_or(|known| known.epoch != epoch) {
            return;
        }
        for log in logs {
            if !is_lost(state, log.shard, log.leader_epoch) || !has_copy(state, session, log.shard)
            {
                continue;
            }
            let heard = self.shards.entry(log.shard).or_default();
            if heard.leader_epoch != log.leader_epoch {
                *heard = Heard {
                    since: now,
                    leader_epoch: log.leader_epoch,
                    reports: Vec::new(),
                };
            }
            heard.reports.retain(|report| report.node != node.node);
            heard.reports.push(LogReport {
                node: node.node,
                node_epoch: epoch,
                last_epoch: log.last_epoch,
                end: log.end,
            });
        }
    }

    /// What the copies of a shard say that could lead, while it has no leader.
    pub fn of(&self, state: &State, shard: ShardId) -> Vec<LogReport> {
        let heard = self.shards.get(&shard);
        let heard = heard.filter(|heard| is_lost(state, shard, heard.leader_epoch));
        heard.map_or(Vec::new(), |heard| state.that_count(shard, &heard.reports))
    }

    /// Shards that go on with an incomplete copy now, because the policy of their group allows it: all copies that live
    /// or had everything last have answered, or `wait` milliseconds have gone by since the first did.
    pub fn decide(&mut self, state: &State, now: u64, wait: u64) -> Vec<Recovery> {
        if self.shards.is_empty() || now < self.looked + LOOK_INTERVAL_MS {
            return Vec::new();
        }
        self.looked = now;
        self.shards
            .retain(|shard, heard| is_lost(state, *shard, heard.leader_epoch));
        let due = self.shards.iter().filter_map(|(shard, heard)| {
            let elapsed = now.saturating_sub(heard.since);
            let waited = elapsed >= wait;
            // Empty logs may mean that all replicas have moved, so they get the whole wait.
            let has_records = heard.reports.iter().any(|report| report.end > 0);
            let is_settled = waited || has_records && elapsed >= CLAIM_WAIT_MS;
            if !is_settled && state.shard(*shard)?.is_unverified() {
                return None;
            }
            state.recovery(*shard, &heard.reports, waited)
        });
        let due: Vec<Recovery> = due.take(DECISIONS_MAX).collect();
        if due.len() == DECISIONS_MAX {
            // There may be more: the next look goes on.
            self.looked = 0;
        }
        due
    }
}

fn is_lost(state: &State, shard: ShardId, leader_epoch: u64) -> bool {
    let known = state.shard(shard);
    known.is_some_and(|known| known.leader.is_none() && known.leader_epoch == leader_epoch)
}

fn has_copy(state: &State, session: Session, shard: ShardId) -> bool {
    let group = state.group(shard.group);
    group.is_some_and(|group| group.cluster == session.node.cluster)
        && state
            .shard(shard)
            .is_some_and(|known| known.slot(session.node.node).is_some())
}

#[cfg(test)]
mod tests;
