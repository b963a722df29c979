//! Transfers the leadership of a member whose disk hangs, or whose disk or state machine stays slow.

use super::Driver;
use super::health::{HealthSample, Reason};
use crate::status::Role;

impl<R: Send + 'static> Driver<R> {
    /// Runs at each tick.
    pub(super) fn yield_if_sick(&mut self) {
        if let Some(successor) = self.core.successor_of_hung_disk() {
            self.yield_to(successor, Reason::HungDisk);
        }
        self.ticks_to_health_check -= 1;
        if self.ticks_to_health_check == 0 {
            self.ticks_to_health_check = self.health_check_ticks;
            self.check_leader_health();
        }
    }

    /// Checks this leader's health, and transfers leadership if it is unhealthy and another voter has caught up.
    fn check_leader_health(&mut self) {
        if self.role != Role::Leader || self.controls.is_transferring() {
            return self.health.idle();
        }
        let syncs = &self.shared.counters.sync_duration;
        let reason = self.health.check(HealthSample {
            syncs: syncs.count(),
            slow_syncs: syncs.slow(),
            oldest_write: self.writes.front().copied(),
            committed_index: self.core.committed_index(),
            applied_index: self.core.applied_index(),
        });
        let Some(reason) = reason else { return };
        // A transfer ends this term. Without enough quick disks, no leader would follow and no lease be renewed.
        let may_elect = !self.core.has_slow_followers()
            && (!self.health.is_stuck() || self.core.is_dispensable());
        let successor = self.core.successor();
        match successor.filter(|successor| may_elect && self.core.has_caught_up(*successor)) {
            Some(successor) => self.yield_to(successor, reason),
            None => self.health.postpone(),
        }
    }

    fn yield_to(&mut self, successor: u64, reason: Reason) {
        ::log::warn!(target: "raft", "transferring leadership to node {successor}: {reason}");
        self.controls
            .transfer(&mut self.core, Some(successor), None);
    }
}
