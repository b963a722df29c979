//! The leader's decisions about compaction: how far the replicas clean their logs, when tombstones go, and which
//! follower has to start over.
//!
//! The *horizon* is an offset up to which every assigned replica has reported its log as clean. The tombstones below it
//! expire one lifetime later, and only then does it rise again.

use super::progress::Progress;
use super::{Leader, Leading};
use crate::CompactionMarks;
use crate::core::context::Context;
use crate::core::message::{CompactionOrder, GapSupport, Position};
use crate::core::shard::assignment::Assignment;
use crate::core::shard::log::{ReplicaLog, mix};
use crate::core::timing::RETRY_MS;
use mutants::mutant;

/// Passes that only time has made due are at least this many times as far apart as one takes.
const IDLE_FACTOR: u64 = if cfg!(test) { 2 } else { 10 };
/// The most passes that a greatest lag makes due within one least lag.
const PASSES_PER_LEAST_LAG: u64 = 8;
/// A follower that has not reported the result of an order gets it again after this time.
const REMINDER_MS: u64 = 2_000;

impl Position {
    pub(super) fn marks(&self) -> CompactionMarks {
        self.marks.as_deref().copied().unwrap_or_default()
    }
}

/// The part of the leader's order that a follower has to know.
pub(super) fn gist(log: &ReplicaLog) -> ([Option<u64>; 2], u64, u64) {
    let marks = log.marks();
    let ends = [log.compaction.target, log.compaction.limit];
    (ends, marks.horizon, marks.expired)
}

impl Progress {
    /// Whether the follower would need cleaned records that it cannot take, if its log ended at `end`.
    pub(super) fn cannot_take_gaps(&self, end: u64, log: &ReplicaLog, context: &Context) -> bool {
        end < log.marks().basis
            && self.gap_support < context.gap_support().max(GapSupport::Stores)
            && !mutant!(SendsGapsToAnyLog)
    }

    /// Whether the follower waits for the table of producers, and has been sent all cleaned records.
    pub(super) fn awaits_producers(&self, log: &ReplicaLog, now_ms: u64) -> bool {
        self.position.marks().lacks_producers
            && self.sent.end >= log.marks().basis
            && now_ms >= self.producers_sent_ms + RETRY_MS
    }

    /// Whether the follower needs a probe, because the last order or its result has not arrived.
    pub(super) fn needs_compaction_probe(&self, log: &ReplicaLog, now_ms: u64) -> bool {
        let (own, followers) = (log.marks(), self.position.marks());
        let is_behind = followers.clean < own.clean
            || followers.horizon < own.horizon
            || followers.expired < own.expired;
        self.sent.compaction != gist(log)
            || self.awaits_producers(log, now_ms)
            || is_behind && now_ms >= self.sent.time_ms + REMINDER_MS
    }
}

impl Leader {
    /// The first replica that is sent nothing, because it cannot take the shard's cleaned records.
    pub(crate) fn follower_without_gaps(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> Option<u32> {
        let followers = self.followers.iter().filter(|progress| {
            progress.member.epoch > 0
                && progress.cannot_take_gaps(progress.position.end, log, context)
        });
        let mut nodes = followers.map(Progress::node);
        nodes.find(|node| assignment.has_replica_on(*node))
    }
}

impl Leading<'_> {
    /// The compaction order for an update to `node`; `None` if compaction has never concerned either log.
    pub(super) fn compaction_order(&self, node: u32) -> Option<Box<CompactionOrder>> {
        let (marks, target) = (self.log.marks(), self.log.compaction.target);
        let limit = self.log.compaction.limit;
        let has_marks = |progress: &Progress| progress.position.marks.is_some();
        (target.is_some()
            || marks.if_set().is_some()
            || self.leader.follower(node).is_some_and(has_marks))
        .then(|| {
            CompactionOrder {
                marks,
                target,
                limit,
            }
            .into()
        })
    }

    /// Names a target if a pass is due, and moves the horizon. `time_ms` and `confirmed_ms` are the Unix times by which
    /// records expire.
    pub(crate) fn direct_compaction(&mut self, lifetime_ms: u64, time_ms: u64, confirmed_ms: u64) {
        let (marks, committed) = (self.log.marks(), self.log.committed());
        let target = self
            .log
            .compaction
            .target
            .unwrap_or(0)
            .max(marks.basis)
            .min(committed);
        self.log.compaction.target = Some(target);
        self.log.compaction.limit = self.log.recent_start();
        let cleanable_end = self.log.cleanable_end();
        if self.log.due_goal().is_none() && cleanable_end > target.max(marks.basis) {
            let is_large = self.log.cleanable_bytes(self.context) >= self.log.due_bytes();
            // The uncleaned records of a quiet shard may have tombstones.
            let now_ms = self.context.now_ms;
            let is_old = match self.log.compaction.last_pass {
                Some((ended_ms, took_ms)) => {
                    now_ms - ended_ms >= lifetime_ms.max(IDLE_FACTOR * took_ms)
                }
                // The horizon's time outlasts a restart.
                None => now_ms.max(time_ms.saturating_sub(marks.horizon_ms)) >= lifetime_ms,
            };
            if is_large || is_old || self.nears_greatest_lag() || self.needs_room(target) {
                self.log.compaction.target = Some(cleanable_end);
            }
        }
        self.move_horizon(lifetime_ms, time_ms, confirmed_ms);
    }

    /// Whether the greatest lag needs a pass now. Passes begin twice in the time between the two lags, which leaves
    /// half of it for a pass itself. A least lag that leaves no such time has precedence.
    fn nears_greatest_lag(&self) -> bool {
        let (compaction, least_ms) = (&self.log.compaction, self.log.recent_ms());
        compaction.greatest_lag_ms.is_some_and(|greatest_ms| {
            let interval_ms =
                (greatest_ms.saturating_sub(least_ms) / 2).max(least_ms / PASSES_PER_LEAST_LAG);
            compaction.last_pass.is_none_or(|(ended_ms, took_ms)| {
                self.context.now_ms - ended_ms + took_ms >= interval_ms
            })
        })
    }

    /// Whether a replica takes no records, perhaps for lack of room, and has some beyond `target`. Its log does not
    /// grow meanwhile, so that makes only one pass due.
    fn needs_room(&self, target: u64) -> bool {
        let disks = &self.context.disks;
        self.log.is_failing()
            || disks.own.is_full
            || self.leader.followers.iter().any(|progress| {
                (progress.is_failing() || disks.peer(progress.node()).is_full)
                    && progress.position.end > target
                    && self.assignment.has_replica_on(progress.node())
            })
    }

    fn move_horizon(&mut self, lifetime_ms: u64, time_ms: u64, confirmed_ms: u64) {
        let mut marks = self.log.marks();
        let clocks = &self.context.clocks;
        let own_ms = clocks.wall_ms.unwrap_or(time_ms);
        let stamp_ms = (clocks.stamp(own_ms, 0, &self.context.contacts)).retention_ms;
        // As for a retention, the time for which this broker has known the horizon counts whatever the wall clocks say.
        let now_ms = self.context.now_ms;
        let seen = &mut self.leader.horizon_seen;
        if seen.0 != marks.horizon {
            *seen = (marks.horizon, now_ms);
        }
        let age_ms = confirmed_ms
            .saturating_sub(marks.horizon_ms)
            .max(now_ms - seen.1);
        if age_ms >= lifetime_ms || mutant!(IgnoresLifetime) {
            marks.expired = marks.horizon;
        }
        let assigned = self
            .leader
            .followers
            .iter()
            .filter(|progress| self.assignment.has_replica_on(progress.node()));
        let clean = assigned
            .map(|progress| {
                progress
                    .matched
                    .map_or(0, |_| progress.position.marks().clean)
            })
            .fold(marks.clean.min(self.log.synced_marks().clean), u64::min);
        if marks.expired == marks.horizon && clean > marks.horizon {
            (marks.horizon, marks.horizon_ms) = (clean, stamp_ms);
        }
        // The log records a failure.
        let _ = self.log.set_marks(marks, self.context);
    }

    /// Whether a follower's log cannot go on with this leader's records, or may have values that readers must not see
    /// any more. `is_matched` says that it has been checked before.
    pub(super) fn is_stale(&mut self, node: u32, position: &Position, is_matched: bool) -> bool {
        let (own, followers) = (self.log.marks(), position.marks());
        if position.last_epoch == 0 || own.if_set().or(followers.if_set()).is_none() {
            return false;
        }
        // Below the min ISR, the follower may be an eligible replica, and the shard needs it to take writes.
        let is_needed = self.leader.is_in_maximal_isr(node, self.assignment)
            || self.assignment.is_below_min_isr();
        let compacts = |progress: &Progress| progress.gap_support == GapSupport::Compacts;
        let is_below_horizon = followers.clean < own.horizon
            && !is_needed
            && self.leader.follower(node).is_some_and(compacts);
        let has_other_history = !is_matched
            && !mutant!(IgnoresBasis)
            && !self.log.has_basis_of(followers, self.context);
        let cannot_mix = is_below_horizon || mix(followers, own, position.end).is_none();
        has_other_history || cannot_mix && !mutant!(MixesAnyLogs)
    }
}
