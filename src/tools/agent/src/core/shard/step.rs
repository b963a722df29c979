//! Brings the program to the state that the center wants for a shard, one task at a time.

use super::*;
use crate::model::backoff::SHORT_BACKOFF;

impl Step<'_> {
    pub fn run(core: &mut Core, shard: &mut Shard, event: Option<ShardEvent>) {
        shard.wake_at = None;
        let epoch = shard
            .assignment
            .as_ref()
            .map_or(0, |assignment| assignment.shard.leader_epoch);
        if std::mem::replace(&mut shard.condition_epoch, epoch) != epoch {
            shard.condition = Condition::Starting;
        }
        let mut step = Step {
            core,
            shard,
            turn: None,
        };
        match event {
            Some(ShardEvent::Turn(kind)) if matches!(step.shard.phase, Phase::Queued(queue) if queue == kind) =>
            {
                step.shard.phase = Phase::Idle;
                step.turn = Some(kind);
            }
            Some(ShardEvent::Done(outcome)) => step.finish(outcome),
            Some(ShardEvent::ProcessEnded(ending)) => step.process_ended(&ending),
            Some(ShardEvent::Probed(result)) => step.probed(result),
            Some(ShardEvent::Refused(proposal)) => step.shard.isr.withdraw(&proposal),
            Some(ShardEvent::Turn(_)) | None => {}
        }
        if step.core.is_halted() {
            step.end_leadership();
        }
        match step.shard.phase {
            Phase::Idle | Phase::Queued(_) if step.core.program.is_running() => step.advance(),
            Phase::Dropped => step.forget_dropped(),
            _ => step.watch_attempt(),
        }
    }

    fn finish(&mut self, outcome: Outcome) {
        let (hook_error, result) = match outcome {
            Outcome::Succeeded => (None, Ok(())),
            Outcome::HookFailed(error) => (Some(error), Ok(())),
            Outcome::Failed(reason) => (None, Err(reason)),
        };
        match std::mem::replace(&mut self.shard.phase, Phase::Idle) {
            Phase::Hook(attempt) => self.hook_ended(attempt, hook_error),
            Phase::StoppingProgram(attempt) => self.program_stopped(attempt, result),
            Phase::Offline(attempt) => self.offline_ended(attempt, hook_error),
            Phase::StartingProgram(attempt, error) => self.program_started(attempt, error, result),
            Phase::StartingProcess(goal) => self.process_started(goal, result),
            Phase::StoppingProcess => self.stepped_down(),
            Phase::CheckingEmpty(assignment) => self.admit(&assignment, result),
            Phase::CheckingRemoval => self.removal_checked(result.is_ok()),
            Phase::Storing(record) => self.stored(Some(record), result),
            Phase::Forgetting => self.stored(None, result),
            phase @ (Phase::Idle | Phase::Queued(_) | Phase::Dropped) => self.shard.phase = phase,
        }
    }

    /// Starts at most one task, because the assignment may change meanwhile.
    fn advance(&mut self) {
        let assignment = self.shard.current().cloned();
        if let Some(assignment) = &assignment {
            if !self.hold(assignment) {
                return;
            }
            self.shard.isr.update(assignment);
            if assignment.shard.leader != 0 {
                self.shard.last_led = Some(assignment.clone());
            }
        } else if self.shard.record.is_none() {
            self.shard.phase = Phase::Idle;
            return;
        }
        self.observe(assignment.as_deref());
        self.expire_promises();
        self.settle_records();
        let goal = self.goal();
        self.shard
            .following
            .take_if(|following| following.goal != goal);
        if self.shard.reached.as_ref() == Some(&goal) {
            return match assignment {
                Some(assignment) => self.settle(&assignment, &goal),
                None => self.release(),
            };
        }
        if self.shard.may_lead.is_some() && (self.shard.has_process || goal.kind() != Kind::Lead) {
            return self.step_down();
        }
        self.shard.stop_by = None;
        self.shard.stuck.take_if(|stuck| stuck.is_leading);
        // Followers that stop must not hold up leaders that do.
        let queue = if goal == Goal::Stop {
            Kind::Follow
        } else {
            goal.kind()
        };
        if self.may_retry(Some(goal.kind())) && self.take_turn(queue) {
            if let Some(assignment) = assignment.filter(|_| self.shard.settling.is_none()) {
                self.shard.epoch = assignment.shard.leader_epoch;
            }
            self.pursue(goal);
        }
    }

    pub(super) fn goal(&self) -> Goal {
        let Some(assignment) = self.shard.current() else {
            return Goal::Stop;
        };
        if let Some(settling) = &self.shard.settling {
            return settling.goal.clone();
        }
        let epoch = assignment.shard.leader_epoch;
        if assignment.leads && self.core.allows_leading() && !self.shard.awaits_predecessor() {
            if self.core.settings.supervision == Supervision::PerShard {
                return Goal::Lead {
                    epoch,
                    awaited: BTreeSet::new(),
                    in_sync: Vec::new(),
                    may_commit: true,
                    min_followers: None,
                };
            }
            let awaited = self.shard.isr.required(assignment);
            let peers = awaited.iter().filter_map(|node| assignment.peers.get(node));
            let in_sync: Vec<String> = peers.map(|peer| peer.address.clone()).collect();
            let is_complete = in_sync.len() == awaited.len() && !in_sync.contains(&String::new());
            return Goal::Lead {
                epoch,
                awaited,
                in_sync,
                may_commit: assignment.may_commit() && is_complete,
                min_followers: self
                    .core
                    .settings
                    .has_driver
                    .then(|| assignment.min_followers()),
            };
        }
        // The old leader may have acknowledged records that are still on their way.
        let last_led = self.shard.last_led.as_ref();
        let catching_up = last_led.filter(|led| {
            self.core.settings.is_synchronous != Some(true) && assignment.is_handover_from(led)
        });
        // In failsafe mode, a leader that the center cannot reach stops only when its followers leave it.
        let catching_up = catching_up.filter(|led| {
            !self.core.settings.is_failsafe || !assignment.peers[&led.shard.leader].is_fenced()
        });
        let source = catching_up.unwrap_or(assignment);
        match source.leader_to_follow() {
            Some(leader) if self.core.has_hook(Kind::Follow) && !self.shard.has_usurped => {
                Goal::Follow {
                    epoch: source.shard.leader_epoch,
                    leader: leader.address.clone(),
                }
            }
            _ => Goal::Stop,
        }
    }

    /// Sets the condition of a shard that has reached its goal.
    fn settle(&mut self, assignment: &Assignment, goal: &Goal) {
        if assignment.leads && *goal == Goal::Stop {
            self.shard.condition = Condition::Starting;
        } else if self.has_passed(self.shard.runs.proven_at()) {
            let status = self.core.sample.status.shard(&self.shard.name);
            let problem = status
                .and_then(|status| status.problem.clone())
                .filter(|problem| !problem.is_empty());
            let behind = self
                .shard
                .following
                .as_ref()
                .and_then(|following| following.verdict.clone());
            let (condition, error) = match (behind, problem) {
                (Some((condition, detail)), Some(problem)) => {
                    (condition, Some(format!("{detail}: {problem}")))
                }
                (Some((condition, detail)), None) => (condition, Some(detail)),
                (None, Some(problem)) => (Condition::Degraded, Some(problem)),
                (None, None) => (Condition::Ready, None),
            };
            self.shard.condition = condition;
            match error {
                Some(error) if condition > Condition::Starting => self.set_error(error),
                detail => self.shard.error = detail,
            }
        }
    }

    pub(super) fn succeeded(&mut self, goal: Goal) {
        let (role, description) = match &goal {
            Goal::Lead { epoch, awaited, .. } if awaited.is_empty() => {
                (Role::Leader, format!("leading in epoch {epoch}"))
            }
            Goal::Lead { epoch, awaited, .. } => (
                Role::Leader,
                format!("leading in epoch {epoch}, in sync: {awaited:?}"),
            ),
            Goal::Follow { epoch, leader } => (
                Role::Follower,
                format!("following {leader} in epoch {epoch}"),
            ),
            Goal::Stop => (Role::Stopped, "stopped".to_owned()),
        };
        let error = self.shard.error.take();
        if std::mem::replace(&mut self.shard.role, role) != role
            || error.is_some()
            || role != Role::Stopped
        {
            self.log(Level::Info, description);
        }
        if role == Role::Leader && self.shard.leadership.is_none() {
            self.begin_leadership();
            // The cause of the last crash is shown until this run has lasted.
            self.shard.error = error;
        } else if role == Role::Follower {
            self.begin_following(&goal);
        }
        if self.shard.failing.take().is_some() {
            self.shard.isr.resume(self.core.now);
        }
        self.shard.reached = Some(goal);
        self.shard.stuck = None;
        self.shard.observed_until = self.core.now;
    }

    /// Schedules a retry of the attempt that began at `started`. Returns whether they have failed for `failure_ms`.
    pub(super) fn failed(&mut self, kind: Option<Kind>, started: Time) -> bool {
        self.shard.failing.take_if(|failing| failing.kind != kind);
        let first = Failing {
            kind,
            since: started,
            retry_at: started,
            backoff: SHORT_BACKOFF,
        };
        let failing = self.shard.failing.get_or_insert(first);
        failing.retry_at = self.core.now + failing.backoff.next_delay();
        let has_failed = self.core.since(failing.since) >= self.core.settings.timing.failure;
        if has_failed {
            // A leader goes on in the role that an earlier hook has given it.
            self.shard.condition = match self.shard.leadership {
                Some(_) => Condition::Degraded,
                None => Condition::Failing,
            };
        }
        has_failed
    }

    pub(super) fn may_retry(&mut self, kind: Option<Kind>) -> bool {
        let failing = self
            .shard
            .failing
            .as_ref()
            .filter(|failing| failing.kind == kind);
        let restart_at = (kind == Some(Kind::Lead)).then_some(self.shard.runs.restart_at);
        let due = failing.map(|failing| failing.retry_at).max(restart_at);
        due.is_none_or(|due| self.has_passed(due))
    }

    /// If `time` is still to come, the shard takes a step then.
    pub(super) fn has_passed(&mut self, time: Time) -> bool {
        if self.core.now < time {
            self.shard.wake_at = Some(self.shard.wake_at.map_or(time, |other| other.min(time)));
        }
        self.core.now >= time
    }

    /// If the turn in this queue has not come, asks for one.
    pub(super) fn take_turn(&mut self, queue: Kind) -> bool {
        let has_turn = self.turn.take() == Some(queue);
        if !has_turn && !matches!(self.shard.phase, Phase::Queued(kind) if kind == queue) {
            self.shard.phase = Phase::Queued(queue);
            self.act(ShardAction::Queue(queue));
        }
        has_turn
    }

    pub(super) fn start(&mut self, phase: Phase, task: Task) {
        self.shard.phase = phase;
        self.act(ShardAction::Start(task));
    }

    pub(super) fn act(&mut self, action: ShardAction) {
        self.core
            .actions
            .push(Action::Shard(self.shard.name.clone(), action));
    }

    pub(super) fn retire(&mut self, reason: impl Display) {
        self.core.retire(format!("{}: {reason}", self.shard.name));
    }

    /// [`Core::keeps_data`], with this shard.
    pub(super) fn keeps_data(&self) -> bool {
        self.core.settings.supervision == Supervision::Server && self.shard.is_replicated()
            || self.core.keeps_data()
    }

    pub(super) fn is_volatile(&self) -> bool {
        !self.core.settings.is_durable && self.keeps_data()
    }

    pub(super) fn log(&mut self, level: Level, text: impl Display) {
        self.core.log(level, format!("{}: {text}", self.shard.name));
    }

    /// Records an error, and logs it unless it repeats the last one.
    pub(super) fn set_error(&mut self, error: impl Display) {
        let text = error.to_string();
        if self.shard.error.replace(text.clone()).as_ref() != Some(&text) {
            self.log(Level::Error, text);
        }
    }
}
