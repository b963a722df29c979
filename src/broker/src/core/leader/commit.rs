//! The leader's commit offset. A record is committed once every replica that the center may elect has synced it.

use super::Leading;
use super::progress::Progress;
use crate::core::node::slowness::Wait;
use crate::core::timing::SLOW_FACTOR;
use mutants::mutant;

/// Commits wait for a follower outside the ISR that is at most this far behind. Under steady load, a follower with a
/// slower disk would otherwise never have all committed records, and so never join.
const NEAR_MS: u64 = 500;
/// Commits also wait for such a follower if it is at most this many times as far behind as the other replicas.
const NEAR_FACTOR: u64 = 2;
/// A follower is an outlier if it keeps taking over [`NEAR_MS`], and this many times as long as the other replicas.
const OUTLIER_FACTOR: u64 = 4;

impl Leading<'_> {
    /// Raises the commit offset as far as the replicas' positions allow.
    pub(super) fn advance_commit(&mut self) {
        if self.log.committed() >= self.log.end() {
            return;
        }
        if self.assignment.is_below_min_isr() && !mutant!(CommitsBelowMinIsr) {
            if self.counts_all_replicas() {
                self.commit_unless_held(self.end_on_all_candidates());
            }
            if !mutant!(ForgetsCommit) {
                self.commit_with_eligible();
            }
            return;
        }
        let awaited = self.leader.followers.iter().filter(|progress| {
            if mutant!(CommitsWithoutSilent) && self.context.presence(progress.node()).is_lost() {
                return false;
            }
            self.leader
                .is_in_maximal_isr(progress.node(), self.assignment)
                || self.is_joining(progress)
        });
        // `None` is the lowest option, so a replica with an unknown end holds the commit offset back.
        let end = awaited
            .map(|progress| progress.matched)
            .fold(self.log.synced_end(), Ord::min);
        self.commit_unless_held(end.unwrap_or(0).min(self.commit_limit()));
    }

    /// Commits below the min ISR. The center can then elect only the in-sync and the eligible replicas, so what all of
    /// them have is committed. A new leader thus serves reads even if its followers' disks are too full to rejoin.
    fn commit_with_eligible(&mut self) {
        let mut end = self.log.synced_end();
        let mut earlier_commit_max = self.leader.earlier_commit_max;
        for progress in &self.leader.followers {
            if self.assignment.is_eligible(progress.node()) {
                // A broker that has lost data is no longer eligible by the time that it is live again.
                let matched = progress.matched.filter(|_| progress.is_live(self.context));
                // Unless its disk is an old snapshot, a shorter log limits what earlier leaders have committed. That
                // is relied on only for a follower that cannot catch up, and that has what is known to be committed.
                let limit = matched.filter(|matched| {
                    progress.is_failing() && *matched >= self.log.committed()
                        || mutant!(TrustsShortEligibleLog)
                });
                earlier_commit_max = earlier_commit_max.min(limit.unwrap_or(u64::MAX));
                end = end.min(matched);
            } else if self
                .leader
                .is_in_maximal_isr(progress.node(), self.assignment)
            {
                end = end.min(progress.matched);
            }
        }
        self.leader.earlier_commit_max = earlier_commit_max;
        let shard = &self.assignment.shard;
        if shard.isr.len() + shard.elr.len() >= self.assignment.min_isr
            && let Some(end) = end
        {
            self.commit_unless_held(end.min(self.commit_limit()));
        }
    }

    /// Whether commits wait for a follower outside the ISR, so that it can join. An outlier is waited for only if the
    /// shard needs it.
    fn is_joining(&self, progress: &Progress) -> bool {
        let context = &*self.context;
        let is_wanted = if context.is_outlier(progress.node()) {
            let in_sync = self.leader.in_sync_followers(self.assignment);
            let staying = in_sync.filter(|other| other.may_join(context));
            let is_needed = 1 + staying.count() < self.assignment.min_isr || context.is_stopping();
            is_needed && progress.is_within(context.lag_ms, context.now_ms)
        } else {
            self.is_near(progress, NEAR_MS)
        };
        is_wanted
            && self.assignment.shard.replicas.contains(&progress.node())
            && progress.may_join(context)
    }

    /// Whether a follower is at most `least_ms` behind, or not much further than the other replicas.
    pub(super) fn is_near(&self, progress: &Progress, least_ms: u64) -> bool {
        let limit_ms = (NEAR_FACTOR * self.usual_ms(progress.node())).min(self.context.lag_ms);
        progress.is_within(limit_ms.max(least_ms), self.context.now_ms)
    }

    /// Compares the time that a follower took for some records with the other replicas' time, to find outliers.
    /// `grace_ms` is the time that the amount of data explains.
    pub(super) fn compare_wait(&mut self, node: u32, wait: Wait, grace_ms: u64) {
        // A follower that catches up takes long for a good reason, so outside the ISR only an outlier is measured.
        if self.assignment.is_in_isr(node)
            || self.context.contacts.is_slow(node, self.context.now_ms)
        {
            let limit_ms =
                NEAR_MS.max(OUTLIER_FACTOR * self.usual_ms(node)) + grace_ms / SLOW_FACTOR;
            self.context.contacts.record_wait(node, wait, limit_ms);
            if wait.took_ms() > limit_ms {
                self.context.record_stall(node, wait.took_ms());
            }
        }
    }

    /// How long the leader and its quickest in-sync follower besides `node` take to store a record.
    fn usual_ms(&self, node: u32) -> u64 {
        let in_sync = self.leader.in_sync_followers(self.assignment);
        let waits = in_sync.filter(|other| other.node() != node).map(|other| {
            let last_ms = other.last_wait.map_or(0, Wait::took_ms);
            last_ms.max(other.behind_ms(self.context.now_ms))
        });
        waits.min().unwrap_or(0).max(self.context.syncs.last_ms())
    }
}
