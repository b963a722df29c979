//! Runs the health checks of service instances when they are due, with bounded concurrency.

use super::probe;
use registry::{Command, State};
use state_machine::registry::{DueCheck, HealthCheckSchedule};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Maximum concurrent checks.
const RUNNING_MAX: usize = 256;

/// The health checks of all instances.
#[derive(Debug)]
pub(super) struct Checks {
    started: Instant,
    trials: HealthCheckSchedule,
    running: JoinSet<(DueCheck, probe::CheckResult)>,
}

impl Default for Checks {
    fn default() -> Self {
        Checks {
            started: Instant::now(),
            trials: HealthCheckSchedule::default(),
            running: JoinSet::new(),
        }
    }
}

impl Checks {
    /// Collects finished checks and starts those that are due. Returns the commands for their results.
    pub(super) fn poll(&mut self, state: &State) -> Vec<Command> {
        let mut commands = Vec::new();
        while let Some(ended) = self.running.try_join_next() {
            // A panic has already been logged.
            let Ok((target, result)) = ended else {
                continue;
            };
            commands.extend(
                self.trials
                    .ended(state, target, result.passed, result.detail),
            );
        }
        let room = RUNNING_MAX.saturating_sub(self.running.len());
        for target in self.trials.due(state, self.started.elapsed(), room) {
            self.running.spawn(async move {
                let result = probe::run(&target.address, &target.check).await;
                (target, result)
            });
        }
        commands
    }
}
