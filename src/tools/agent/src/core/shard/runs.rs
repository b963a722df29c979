//! The periods in which the program leads a shard: its own process, the `ready` hook, and crash loops.

use super::*;
use crate::model::backoff::LONG_BACKOFF;
use std::time::Duration;

/// Without a `ready` hook, a process is ready when it has run for this long.
const PROBATION_MIN: Duration = Duration::from_secs(1);
/// This many runs in a row that are shorter than [`LONG_RUN`] are a crash loop.
const CRASHES_MAX: u32 = 3;
const LONG_RUN: Duration = Duration::from_secs(30);

/// The program has been made the leader, and has led without interruption.
#[derive(Debug)]
pub struct Leadership {
    /// What the `ready` hook says, and why.
    pub probed: (Condition, String),
    /// When the failures of that hook have lasted too long; `None` while it succeeds.
    ready_by: Option<Time>,
    pub(super) support: Support,
}

#[derive(Debug)]
pub(super) struct Runs {
    started: Time,
    /// How long the current run has to last before the shard is ready.
    probation: Duration,
    crashes: u32,
    restarts: u32,
    backoff: Backoff,
    pub(super) restart_at: Time,
}

impl Runs {
    pub(super) fn new() -> Runs {
        Runs {
            started: Time::ZERO,
            probation: Duration::ZERO,
            crashes: 0,
            restarts: 0,
            backoff: LONG_BACKOFF,
            restart_at: Time::ZERO,
        }
    }

    pub(super) fn proven_at(&self) -> Time {
        self.started + self.probation
    }
}

impl Shard {
    /// How often the program has stopped leading by itself.
    pub fn restarts(&self) -> u32 {
        self.runs.restarts
    }
}

impl Step<'_> {
    pub(super) fn begin_leadership(&mut self) {
        let is_probed = self.core.has_hook(Kind::Ready);
        let condition = if is_probed {
            Condition::Starting
        } else {
            Condition::Ready
        };
        let ready_by = Some(self.core.now + self.core.settings.timing.start);
        self.shard.leadership = Some(Leadership {
            probed: (condition, String::new()),
            ready_by,
            support: Support::default(),
        });
        self.shard.runs.started = self.core.now;
        self.shard.isr.begin(self.core.now);
        if is_probed {
            self.act(ShardAction::Probe(true));
        } else if self.shard.has_process {
            self.shard.runs.probation = self.shard.runs.probation.max(PROBATION_MIN);
        }
    }

    pub(super) fn end_leadership(&mut self) {
        if self.shard.leadership.take().is_some() {
            self.act(ShardAction::Probe(false));
        }
    }

    pub(super) fn probed(&mut self, result: Result<(), (Time, String)>) {
        let Some(leadership) = &mut self.shard.leadership else {
            return;
        };
        let Err((started, error)) = result else {
            leadership.probed = (Condition::Ready, String::new());
            leadership.ready_by = None;
            return;
        };
        let deadline = *leadership
            .ready_by
            .get_or_insert(started + self.core.settings.timing.failure);
        let condition = if self.core.now < deadline {
            Condition::Starting
        } else {
            Condition::Failing
        };
        if std::mem::replace(&mut leadership.probed, (condition, error.clone())).0 != condition {
            self.log(Level::Error, error);
        }
    }

    pub(super) fn process_started(&mut self, goal: Goal, result: Result<(), String>) {
        self.shard.has_process = true;
        self.shard.runs.started = self.core.now;
        match result {
            Ok(()) => self.succeeded(goal),
            Err(ending) => self.process_ended(&ending),
        }
    }

    pub(super) fn process_ended(&mut self, ending: &str) {
        if !self.shard.has_process || matches!(self.shard.phase, Phase::StoppingProcess) {
            return;
        }
        self.shard.has_process = false;
        self.shard.may_lead = None;
        self.shard.role = Role::Stopped;
        self.shard.reached = Some(Goal::Stop);
        self.shard.observed_until = self.core.now;
        self.set_error(format!("the program {ending}"));
        self.crashed();
    }

    /// The program has stopped leading by itself. If that repeats, the next run has to outlast this one to count.
    pub(super) fn crashed(&mut self) {
        let runs = &mut self.shard.runs;
        let uptime = self.core.since(runs.started);
        runs.restarts = runs.restarts.saturating_add(1);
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
        runs.restart_at = self.core.now + runs.backoff.after_run(uptime);
        self.shard.condition = if runs.crashes >= CRASHES_MAX {
            Condition::Failing
        } else {
            Condition::Starting
        };
        self.end_leadership();
    }
}
