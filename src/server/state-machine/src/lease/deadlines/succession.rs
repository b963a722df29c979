//! Passes the deadlines from a leader to its direct successor, so that a transfer of the leadership extends no lease.
//!
//! A leader records each renewal before it acknowledges it, and records none once it has handed out its deadlines. So
//! they cover every promise of its term, and no other leader has made one if the successor's term is the next.

use super::{Deadlines, NEVER, Phase};
use crate::lease::LeaseRef;
use std::cmp::Reverse;

impl Deadlines {
    /// Ends this member's `term`, and returns the time that was left for up to `count_max` leases from the id `from`
    /// on. Empty if the deadlines of that term are not known here.
    pub fn hand_over(
        &mut self,
        term: u64,
        from: i64,
        count_max: usize,
        now: u64,
    ) -> Vec<(LeaseRef, u64)> {
        if self.term == Some(term) {
            self.demote();
        }
        if self.ended_term != Some(term) {
            return Vec::new();
        }
        self.leases
            .range(from..)
            .filter(|(_, tracked)| tracked.deadline != NEVER)
            .take(count_max)
            .map(|(id, tracked)| (tracked.reference(*id), tracked.deadline.saturating_sub(now)))
            .collect()
    }

    /// Shortens the deadlines that this member has assumed for its `term` to what the leader of the term before has
    /// [handed over](Deadlines::hand_over). `now` must not be earlier than the moment at which that leader counted.
    pub fn inherit(&mut self, term: u64, remaining: &[(LeaseRef, u64)], now: u64) {
        if self.term != Some(term) {
            return;
        }
        for (lease, remaining_ms) in remaining {
            let deadline = now.saturating_add(*remaining_ms);
            if let Some(tracked) = self.leases.get_mut(&lease.id)
                && tracked.info.granted == lease.granted
                && tracked.is_assumed
                && tracked.phase != Phase::Expiring
                && deadline < tracked.deadline
            {
                tracked.deadline = deadline;
                self.wakes.push(Reverse(tracked.schedule(lease.id)));
            }
        }
    }
}
