//! Simulates the task that acts on the deadlines of keys: the leader proposes a command whenever the earliest has passed.

use super::Running;
use crate::counters::Count;
use crate::model::Change;
use crate::world::Env;
use consensus::Role;

/// Maximum keys per entry, so few that passed deadlines are left for the next one.
const KEYS_MAX: u32 = 3;
/// How long a leader proposes nothing after an outage.
const GRACE_MS: u64 = 2_000;

impl Running {
    /// Runs one step of the task.
    pub(super) fn run_expiry(&mut self, env: &mut Env) {
        if !env.options.attributes || self.core.leader().is_none() {
            return;
        }
        let (now_ms, deadlines) = (self.clock(env), &self.published.kv.deadlines);
        // Followers observe the leader too, so that the next one knows how long the election took.
        let is_in_grace = deadlines.is_in_grace(now_ms, GRACE_MS);
        let is_waiting = self.expiring.is_some_and(|op| !env.ops[op].done);
        if self.core.role() != Role::Leader || is_waiting || deadlines.count() == 0 {
            return;
        }
        let overdue = match deadlines.overdue(&self.state, now_ms, KEYS_MAX) {
            Ok(overdue) => overdue,
            Err(error) => {
                env.check
                    .fail("a read does not fail", || format!("{error:?}"));
                return;
            }
        };
        let earliest = overdue.as_ref().map(|overdue| overdue.time_ms);
        env.check.found_overdue(self.revision(), now_ms, earliest);
        match overdue {
            None => {}
            Some(_) if is_in_grace => env.count(Count::ExpiriesHeldByGrace),
            Some(overdue) => {
                let op = self.propose_later(env, Change::ExpireKeys(overdue.command));
                self.expiring = Some(op);
            }
        }
    }
}
