//! Simulates the maintenance thread: flushes the state, saves the watermark and truncates the log.

use super::writer::Job;
use super::{Halt, Running};
use crate::mutant::Mutant;
use crate::world::{Env, Event};

/// Ticks between two maintenance runs.
const MAINTENANCE_TICKS: u64 = 10;

impl Running {
    /// Schedules a maintenance run if one is due.
    pub(super) fn schedule_maintenance(&mut self, env: &mut Env) {
        if self.ticks.is_multiple_of(MAINTENANCE_TICKS) && !self.maintenance_pending {
            self.maintenance_pending = true;
            let took = 1 + self.rng.exponential(env.options.disk.sync_mean);
            env.after(took, Event::Maintain(self.run));
        }
    }

    /// Runs maintenance.
    pub(crate) fn maintain(&mut self, env: &mut Env) -> Result<(), Halt> {
        self.maintenance_pending = false;
        self.check_indexes(env);
        if env.now >= self.flush_at {
            self.state.flush()?;
            self.flush_at = env.now + self.rng.exponential(env.options.flush_mean);
        }
        let watermark = if env.has_mutant(Mutant::WatermarkUncommitted) {
            self.core.persisted_index()
        } else {
            self.core.persisted_index().min(self.core.committed_index())
        };
        self.directory.save_index(watermark)?;
        let flushed = self.state.flushed_index()?;
        env.flushed[self.run.node] = flushed;
        self.truncate(env, flushed)?;
        self.finish_turn(env)
    }

    fn truncate(&mut self, env: &mut Env, flushed: u64) -> Result<(), Halt> {
        let past = env.has_mutant(Mutant::TruncatedPastFlushed);
        if flushed <= self.flushed_index && !past {
            return Ok(());
        }
        self.flushed_index = flushed.min(self.core.applied_index());
        let covered = if past {
            self.core.applied_index()
        } else {
            self.flushed_index
        };
        let last = self.core.last_index();
        let newest = self.core.persisted_index().min(self.core.committed_index());
        let first = (last + 1)
            .saturating_sub(env.options.retention_entries)
            .min(covered + 1)
            .min(newest)
            .min(self.core.shipped_index().unwrap_or(u64::MAX - 1) + 1);
        if first > self.core.first_index() {
            let boundary = self
                .core
                .compact(first, covered)
                .map_err(|error| Halt::Fatal(format!("{error:?}")))?;
            env.check.truncated(self.run.node, first);
            let stamp = self.core.stamp();
            self.jobs.push_back(Job::Truncate {
                first,
                boundary,
                stamp,
            });
        }
        Ok(())
    }
}
