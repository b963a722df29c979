//! Runs a shard's hooks, with the program stopped if they ask for it, and notes what their failures mean.

use super::*;
use crate::model::hook::{Cause, HookError};
use std::time::Duration;

/// A `stop` hook with less than this part of `stop_ms` would hide the last error behind a timeout.
const STOP_PARTS: u32 = 4;

/// One run of a hook. If it asks for that, also the `offline` hook and a second run.
#[derive(Debug)]
pub(super) struct Attempt {
    kind: Kind,
    goal: Goal,
    started: Time,
    /// The hook is the `stop` of a leader.
    ends_leadership: bool,
    was_offline: bool,
    /// Since when the shard has had another role.
    obsolete_since: Option<Time>,
    is_cut_off: bool,
}

impl Step<'_> {
    fn attempt(&self, kind: Kind, goal: Goal) -> Attempt {
        Attempt {
            kind,
            goal,
            started: self.core.now,
            ends_leadership: kind == Kind::Stop && self.shard.may_lead.is_some(),
            was_offline: false,
            obsolete_since: None,
            is_cut_off: false,
        }
    }

    pub(super) fn pursue(&mut self, goal: Goal) {
        self.promise(&goal);
        self.shard.reached = None;
        if goal.kind() == Kind::Lead {
            self.shard.may_lead = self.shard.id().map(|id| id.group);
            self.shard.has_usurped = false;
            if self.core.settings.supervision == Supervision::PerShard {
                return self.start(Phase::StartingProcess(goal), Task::StartProcess);
            }
        }
        let attempt = self.attempt(goal.kind(), goal);
        if self
            .shard
            .following
            .as_mut()
            .is_some_and(Following::take_offline_request)
        {
            self.go_offline(attempt)
        } else {
            self.run_hook(attempt)
        }
    }

    pub(super) fn run_drop_hook(&mut self) {
        self.run_hook(self.attempt(Kind::Drop, Goal::Stop));
    }

    fn run_hook(&mut self, attempt: Attempt) {
        let limit = match self.shard.stop_by.filter(|_| attempt.ends_leadership) {
            Some(deadline) => deadline.saturating_sub(self.core.now),
            None => self.core.settings.timing.deadline(attempt.kind),
        };
        let task = Task::Hook {
            kind: attempt.kind,
            goal: attempt.goal.clone(),
            limit,
        };
        self.start(Phase::Hook(attempt), task);
    }

    /// Tries to stop leading. While that fails, the successor waits, and the shard is [`Stuck`].
    pub(super) fn step_down(&mut self) {
        self.shard.reached = None;
        self.end_leadership();
        if self.shard.has_process {
            return self.start(Phase::StoppingProcess, Task::StopProcess);
        }
        if self.core.settings.supervision == Supervision::Server {
            if let Some(doubt) = self
                .shard
                .doubt
                .filter(|_| self.shard.has_usurped || !self.core.has_working_leader())
            {
                return self.set_stuck(doubt, true);
            }
            if let Some(silence) = self
                .core
                .program
                .silence
                .as_ref()
                .filter(|_| self.core.hangs())
            {
                return self.set_stuck(silence.error.clone(), true);
            }
        }
        if !self.may_retry(Some(Kind::Stop)) {
            return;
        }
        // Only the first attempt waits for a turn, since the time of the others is running.
        if self.shard.stop_by.is_some() || self.take_turn(Kind::Stop) {
            self.shard
                .stop_by
                .get_or_insert(self.core.now + self.core.settings.timing.stop);
            self.run_hook(self.attempt(Kind::Stop, Goal::Stop));
        }
    }

    pub(super) fn stepped_down(&mut self) {
        self.shard.may_lead = None;
        self.shard.doubt = None;
        self.shard.stop_by = None;
        self.shard.has_process = false;
        self.succeeded(Goal::Stop);
    }

    fn set_stuck(&mut self, reason: impl Display, is_leading: bool) {
        let since = self
            .shard
            .stuck
            .as_ref()
            .map_or(self.core.now, |stuck| stuck.since);
        self.shard.stuck = Some(Stuck {
            since,
            reason: reason.to_string(),
            is_leading,
        });
        self.set_error(reason);
    }

    /// Cuts a hook off when it is no longer wanted: once the role has changed, it has `stop_ms` to finish, and a
    /// leader's has no time without the lease.
    pub(super) fn watch_attempt(&mut self) {
        let mut phase = std::mem::replace(&mut self.shard.phase, Phase::Idle);
        let stop_time = self.core.settings.timing.stop;
        let is_offline = matches!(phase, Phase::Offline(_));
        match &mut phase {
            Phase::Hook(attempt) | Phase::Offline(attempt) if !attempt.is_cut_off => {
                let runs_to_its_end = attempt.ends_leadership
                    || attempt.kind == Kind::Drop
                    || is_offline && attempt.goal == Goal::Stop;
                if !runs_to_its_end && !self.is_wanted(&attempt.goal) {
                    attempt.obsolete_since.get_or_insert(self.core.now);
                }
                attempt.is_cut_off = self.core.is_halted()
                    || attempt.kind == Kind::Lead && !self.core.allows_leading()
                    || attempt
                        .obsolete_since
                        .is_some_and(|since| self.has_passed(since + stop_time));
                if attempt.is_cut_off {
                    self.act(ShardAction::CutOff);
                }
            }
            // Any other program is killed at this time.
            Phase::StoppingProgram(attempt)
                if self.is_volatile()
                    && self.has_passed(attempt.started + self.exit_time(attempt)) =>
            {
                self.shard.condition = Condition::Failing;
                self.set_stuck(
                    "the program does not exit after SIGTERM",
                    self.shard.may_lead.is_some(),
                );
            }
            _ => {}
        }
        self.shard.phase = phase;
    }

    /// Whether the role and the leader are still those of `goal`.
    fn is_wanted(&self, goal: &Goal) -> bool {
        let wanted = self.goal();
        (wanted.kind(), wanted.leader()) == (goal.kind(), goal.leader())
            && self.core.program.is_running()
    }

    pub(super) fn hook_ended(&mut self, attempt: Attempt, error: Option<HookError>) {
        let Some(error) = error else {
            return match attempt.kind {
                Kind::Drop => self.dropped(),
                _ if attempt.ends_leadership => self.stepped_down(),
                _ => self.succeeded(attempt.goal),
            };
        };
        // A later attempt settles nothing: the program may handle requests in any order.
        if attempt.kind == Kind::Lead
            && error.may_take_effect_later()
            && !self.core.settings.has_driver
        {
            self.shard.doubt = Some("the program may still act on a lead hook that did not finish");
        }
        let may_go_offline = self.core.has_hook(Kind::Offline)
            && !attempt.was_offline
            && self.core.program.is_running();
        if error.wants_offline() && may_go_offline {
            self.go_offline(attempt);
        } else if matches!(error.cause, Cause::Obsolete) {
            self.set_error(error);
        } else {
            self.attempt_failed(&attempt, error);
        }
    }

    fn attempt_failed(&mut self, attempt: &Attempt, error: impl Display) {
        self.set_error(&error);
        let has_failed = self.failed(Some(attempt.kind), attempt.started);
        if attempt.ends_leadership {
            let shortest = self.core.settings.timing.stop / STOP_PARTS;
            if self
                .shard
                .failing
                .as_ref()
                .map(|failing| failing.retry_at + shortest)
                > self.shard.stop_by
            {
                self.shard.stop_by = None;
                self.set_stuck(error, true);
            }
        } else if attempt.kind == Kind::Lead && has_failed && self.shard.leadership.is_none() {
            // If other shards work, the center gives only this one to another broker.
            let works =
                |other: &Shard| other.assignment.is_some() && other.condition < Condition::Failing;
            let has_other_work = self.core.shards().any(works);
            match (has_other_work, self.keeps_data()) {
                (true, _) => {}
                (false, true) => self.set_stuck(error, false),
                (false, false) => self.retire(error),
            }
        }
    }

    fn exit_time(&self, attempt: &Attempt) -> Duration {
        let timing = &self.core.settings.timing;
        if attempt.ends_leadership {
            timing.stop
        } else {
            timing.shutdown
        }
    }

    fn go_offline(&mut self, attempt: Attempt) {
        if self.core.program.is_offline
            || self
                .core
                .shards()
                .any(|other| other.role != Role::Stopped || other.may_lead.is_some())
        {
            return self.attempt_failed(
                &attempt,
                "a hook needs the program stopped, but it has other shards",
            );
        }
        self.log(Level::Info, "stopping the program");
        self.end_leadership();
        self.core.program.is_offline = true;
        self.core.program.silence = None;
        let limit = if self.is_volatile() && attempt.kind != Kind::Drop {
            Duration::MAX
        } else {
            self.exit_time(&attempt)
        };
        let task = Task::StopProgram {
            limit,
            ends_leadership: attempt.ends_leadership,
        };
        self.start(
            Phase::StoppingProgram(Attempt {
                was_offline: true,
                is_cut_off: false,
                ..attempt
            }),
            task,
        );
    }

    pub(super) fn program_stopped(&mut self, attempt: Attempt, result: Result<(), String>) {
        if attempt.ends_leadership {
            self.stepped_down();
            self.shard.reached = None;
        }
        self.shard.stuck = None;
        if result.is_err() && attempt.kind != Kind::Drop && !self.core.settings.is_durable {
            self.core.program.come_online(self.core.now);
            return self.retire("the program was killed, and may have lost data");
        }
        if self.shard.condition == Condition::Ready || self.shard.failing.is_none() {
            self.shard.condition = Condition::Starting;
        }
        let task = Task::Offline {
            step: attempt.kind,
            goal: attempt.goal.clone(),
        };
        self.start(Phase::Offline(attempt), task);
    }

    /// The program is started again whatever the result.
    pub(super) fn offline_ended(&mut self, attempt: Attempt, error: Option<HookError>) {
        self.log(Level::Info, "starting the program");
        let step = (error.is_none() && self.is_wanted(&attempt.goal)).then_some(attempt.kind);
        self.start(
            Phase::StartingProgram(attempt, error),
            Task::StartProgram { step },
        );
    }

    pub(super) fn program_started(
        &mut self,
        attempt: Attempt,
        error: Option<HookError>,
        result: Result<(), String>,
    ) {
        self.core.program.come_online(self.core.now);
        if let Err(reason) = result {
            return self.retire(reason);
        }
        match error {
            Some(error) if attempt.ends_leadership || matches!(error.cause, Cause::Obsolete) => {
                self.set_error(error)
            }
            Some(error) => self.attempt_failed(&attempt, error),
            None if attempt.kind == Kind::Drop
                || !attempt.ends_leadership && self.is_wanted(&attempt.goal) =>
            {
                self.run_hook(Attempt {
                    obsolete_since: None,
                    is_cut_off: false,
                    ..attempt
                });
            }
            None => {}
        }
    }
}
