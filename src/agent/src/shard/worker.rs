//! A shard's own process, and the detection of crash loops.

use super::{Driver, Goal};
use crate::backoff::Backoff;
use crate::config::Config;
use crate::guard::{self, Ending, Guarded};
use crate::hook::Kind;
use crate::readiness::Condition;
use crate::slot::Role;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// Without a `ready` hook, a process is ready when it has run for this long.
const PROBATION_MIN: Duration = Duration::from_secs(1);
/// This many runs in a row that are shorter than [`LONG_RUN`] are a crash loop.
const CRASHES_MAX: u32 = 3;
const LONG_RUN: Duration = Duration::from_secs(30);

/// The periods in which the program has led a shard.
pub(super) struct Runs {
    started: Instant,
    /// How long the current run has to last before the shard is ready.
    probation: Duration,
    crashes: u32,
    backoff: Backoff,
    pub(super) restart_at: Instant,
}

impl Runs {
    pub(super) fn new() -> Runs {
        let now = Instant::now();
        Runs {
            started: now,
            probation: Duration::ZERO,
            crashes: 0,
            backoff: Backoff::long(),
            restart_at: now,
        }
    }

    pub(super) fn begin(&mut self, config: &Config) {
        self.started = Instant::now();
        if config.shard_command().is_some() && config.hook(Kind::Ready).is_none() {
            self.probation = self.probation.max(PROBATION_MIN);
        }
    }

    /// What is left of the probation.
    pub(super) fn probation(&self) -> Option<Duration> {
        self.probation.checked_sub(self.started.elapsed())
    }
}

impl Driver<'_> {
    pub(super) async fn start_process(&mut self, command: &[String], goal: Goal) {
        let (session, slot) = (self.session, self.slot);
        let starting = async {
            if let Some(ports) = &session.config.ports {
                let port = ports.take(&session.config.cluster, &slot.name, slot.port.take())?;
                slot.port.replace(Some(port));
            }
            let guard = guard::command(&session.config, command, &self.values(&Goal::Stop), false);
            Guarded::start(guard, Some(&session.lease))
                .await
                .map_err(|it| it.to_string())
        };
        match starting.await {
            Ok(process) => {
                self.slot.process.replace(Some(Rc::new(process)));
                self.succeeded(goal);
            }
            Err(error) => {
                self.runs.begin(&self.session.config);
                self.process_ended(&Ending::NotStarted(error));
            }
        }
    }

    pub(super) fn process_ended(&mut self, ending: &Ending) {
        self.slot.process.take();
        self.slot.may_lead.set(None);
        self.slot.role.set(Role::Stopped);
        self.slot.set_error(format!("the program {ending}"));
        self.reached = Some(Goal::Stop);
        self.observed_until = Instant::now();
        self.crashed();
    }

    /// The program has stopped leading by itself. If that repeats, the next run has to outlast this one to count.
    pub(super) fn crashed(&mut self) {
        let (uptime, runs) = (self.runs.started.elapsed(), &mut self.runs);
        runs.crashes = if uptime < LONG_RUN {
            runs.crashes + 1
        } else {
            0
        };
        runs.probation = if runs.crashes > 1 {
            LONG_RUN.min(2 * uptime)
        } else {
            Duration::ZERO
        };
        runs.restart_at = Instant::now() + runs.backoff.after_run(uptime);
        self.slot.leading_since.send_replace(None);
        self.slot.set_condition(if runs.crashes >= CRASHES_MAX {
            Condition::Failing
        } else {
            Condition::Starting
        });
    }
}
