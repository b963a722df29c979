//! Compares each status with the role that the program was given.

use super::*;

impl Step<'_> {
    pub(super) fn observe(&mut self, assignment: Option<&Assignment>) {
        let sample = self.core.sample.clone();
        if sample.started <= self.shard.observed_until
            || self.shard.reached.is_none() && self.shard.leadership.is_none()
        {
            return;
        }
        self.shard.observed_until = sample.started;
        let status = sample.status.shard(&self.shard.name);
        if self.core.settings.is_failsafe {
            self.observe_failsafe(status);
        }
        let leading = status.and_then(|status| status.leading);
        self.shard.has_usurped &= leading == Some(true);
        match (&self.shard.reached, leading, assignment.zip(status)) {
            (Some(Goal::Lead { .. }) | None, Some(false), _) if !self.shard.has_process => {
                self.changed_role("the program has stopped leading");
                self.crashed();
            }
            (Some(Goal::Follow { .. } | Goal::Stop), Some(true), _) => {
                self.shard.may_lead = self.shard.id().map(|id| id.group);
                if std::mem::replace(&mut self.shard.has_usurped, true) {
                    self.shard.doubt =
                        Some("the program leads although its stop hook has succeeded");
                }
                self.changed_role("the program leads, and must not");
            }
            // A proposal would end failsafe mode, which has its own limit for a follower's lag.
            (Some(Goal::Lead { .. }), ..)
                if self.core.settings.is_failsafe && !self.core.lease.is_exclusive =>
            {
                self.shard.isr.begin(sample.started);
            }
            (Some(Goal::Lead { awaited, .. }), _, Some((assignment, status)))
                if assignment.leads && assignment.record.is_replicated =>
            {
                self.shard
                    .isr
                    .observe(assignment, status, awaited, sample.started);
            }
            (Some(Goal::Follow { leader, .. }), _, Some((_, status)))
                if let Some(other) = &status.leader
                    && other != leader =>
            {
                self.changed_role(&format!("the program follows {other}, and must not"));
            }
            (Some(Goal::Follow { .. }), _, Some((assignment, status))) => {
                self.core.is_asynchronous |=
                    status.position.is_some() && self.core.settings.is_synchronous != Some(true);
                self.judge_following(assignment, status);
            }
            _ => {}
        }
    }

    /// A replica that has changed its role may have changed its data, and only a new registration takes it out of the
    /// ISR. Other shards are put right alone.
    fn changed_role(&mut self, problem: &str) {
        self.shard.reached = None;
        self.set_error(problem);
        if self.shard.is_replicated() || !self.core.has_working_leader() {
            self.retire(problem);
        }
    }
}
