//! Which records a replica deletes. The leader decides the first offset, and its followers take that over.

use super::follower::LeaderStart;
use super::replica::Replica;
use super::{Context, mistake};

impl Replica {
    /// `confirmed_ms` is as much of `time_ms` as a follower's clock has reached too.
    pub(super) fn expire(&mut self, time_ms: u64, confirmed_ms: u64, context: &mut Context) {
        self.follow_start(context);
        if !self.is_assigned || !self.log.may_expire() || self.machine.has_state(self.id, context) {
            return;
        }
        let keep_from = match self.follower.as_ref().map(|follower| follower.leader_start) {
            _ if self.leader.is_some() || mistake!(TrustsOwnClock) => self.log.committed(),
            Some(LeaderStart::NotSent) => self.log.committed(),
            // The log still learns the limit, by which it may size its segments.
            Some(LeaderStart::At(_) | LeaderStart::Unknown) | None => self.log.start(),
        };
        self.log.expire(keep_from, time_ms, confirmed_ms, context);
    }

    /// Deletes what the leader has deleted.
    pub(super) fn follow_start(&mut self, context: &mut Context) {
        if let Some(follower) = &self.follower
            && let LeaderStart::At(start) = follower.leader_start
            && start > self.log.start()
            && (self.log.retention().is_some() && !self.machine.has_state(self.id, context)
                || self.log.is_corrupt())
        {
            self.log.delete_before(start, context);
        }
    }
}
