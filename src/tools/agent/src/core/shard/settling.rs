//! Lets the records in flight reach the followers before a leader is stopped. A program may stop replicating at its
//! `stop` hook, and without `synchronous` the center takes every record that the successor lacks for a lost one.

use super::*;
use crate::model::sample::ShardStatus;
use std::time::Duration;

/// How long the followers get, after the leader has been told to commit nothing.
const SETTLING_TIME: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Settling {
    /// The leader's last goal, without `may_commit`.
    pub(super) goal: Goal,
    /// When it had reached that.
    since: Option<Time>,
}

impl Shard {
    /// Whether it was the last leader, and the successor has not started.
    pub(in crate::core) fn is_handing_over(&self) -> bool {
        self.current()
            .zip(self.last_led.as_ref())
            .is_some_and(|(assignment, led)| {
                led.leads && assignment.is_in_handover() && led.shard.id == assignment.shard.id
            })
    }
}

impl Step<'_> {
    /// Begins or ends the settling. No hook is running, so none is cut off by this.
    pub(super) fn settle_records(&mut self) {
        let earlier = self.shard.settling.take();
        let is_possible = self.core.settings.is_synchronous.is_none()
            && self.shard.is_handing_over()
            && self.shard.failing.is_none()
            && self.core.status_error().is_none()
            && self.core.allows_leading();
        if !is_possible {
            return;
        }
        let sample = self.core.sample.clone();
        let status = sample.status.shard(&self.shard.name);
        let Some(status) = status.filter(|status| !status.followers.is_empty()) else {
            return;
        };
        let Some(mut settling) = earlier.or_else(|| self.begin_settling()) else {
            return;
        };
        if self.shard.reached.as_ref() == Some(&settling.goal) {
            let since = *settling.since.get_or_insert(self.core.now);
            if sample.started > since && is_replicated(status)
                || self.has_passed(since + SETTLING_TIME)
            {
                return;
            }
            self.core.actions.push(Action::WantStatus);
        }
        self.shard.settling = Some(settling);
    }

    fn begin_settling(&self) -> Option<Settling> {
        let mut goal = self.shard.reached.clone()?;
        let Goal::Lead { may_commit, .. } = &mut goal else {
            return None;
        };
        *may_commit = false;
        (!self.shard.has_process).then_some(Settling { goal, since: None })
    }
}

fn is_replicated(status: &ShardStatus) -> bool {
    status.followers.values().min().copied() >= status.position
}
