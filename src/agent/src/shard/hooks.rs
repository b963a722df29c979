//! Runs a shard's hooks, with the program stopped if they ask for it, and decides what their failures cost.

use super::{Driver, Goal};
use crate::error::Failure;
use crate::hook::{Call, Cause, HookError, Kind};
use crate::readiness::Condition;
use crate::status;
use crate::values::Values;
use std::rc::Rc;
use tokio::time::{Instant, sleep, timeout};

impl Driver<'_> {
    /// Makes one attempt to reach `goal`.
    pub(super) async fn pursue(&mut self, goal: Goal) -> Result<(), Failure> {
        let (session, slot, kind, started) = (self.session, self.slot, goal.kind(), Instant::now());
        self.reached = None;
        if kind == Kind::Lead {
            slot.may_lead
                .set(self.record.as_ref().map(|it| it.group_id));
            if let Some(command) = session.config.shard_command() {
                self.start_process(command, goal).await;
                return Ok(());
            }
            session.bind_program(true);
            // What `follow` has started may be about to lead.
            slot.daemons
                .borrow()
                .iter()
                .for_each(|it| session.lease.bind(&it.link, true));
        }
        let error = match self.run_hook(kind, &goal).await? {
            Ok(()) => {
                if kind == Kind::Stop {
                    slot.kill_daemons().await;
                }
                self.succeeded(goal);
                return Ok(());
            }
            Err(error) => error,
        };
        slot.set_error(&error);
        if matches!(error.cause, Cause::Obsolete) {
            return Ok(());
        }
        // If other shards work, the center gives only this one to another broker.
        let has_failed = self.failed(kind, started) >= session.config.timing.failure;
        let works = |other: &crate::slot::Slot| {
            other.assignment.borrow().is_some() && other.condition.get().0 < Condition::Failing
        };
        match kind == Kind::Lead && has_failed && !session.any_other(slot, works) {
            true => Err(Failure(error.to_string())),
            false => Ok(()),
        }
    }

    /// Makes one attempt to stop leading. While that fails, the successor waits. The program is killed for it at once
    /// only if it leads nothing else.
    pub(super) async fn step_down(&mut self) -> Result<(), Failure> {
        let (session, started) = (self.session, Instant::now());
        self.reached = None;
        match self.slot.step_down(session).await {
            Ok(()) => self.succeeded(Goal::Stop),
            Err(failure) => {
                let has_waited =
                    self.failed(Kind::Stop, started) >= session.config.timing.restart_after;
                if has_waited
                    || !session.leads_other_than(self.slot)
                    || *session.program.is_offline.borrow()
                {
                    return Err(failure);
                }
                self.slot.set_error(failure);
            }
        }
        if *session.program.is_offline.borrow() {
            self.reached = None;
            self.work_offline(Kind::Stop, &Goal::Stop)
                .await?
                .unwrap_or_else(|error| self.slot.set_error(error));
        }
        Ok(())
    }

    /// Runs a hook. If it needs the program stopped, the `offline` hook runs, and then this one again.
    pub(super) async fn run_hook(
        &self,
        kind: Kind,
        goal: &Goal,
    ) -> Result<Result<(), HookError>, Failure> {
        let (config, values) = (&self.session.config, self.values(goal));
        let result = self.call(kind, &values, goal).await;
        if !(result.as_ref().is_err_and(HookError::wants_offline)
            && config.hook(Kind::Offline).is_some())
        {
            return Ok(result);
        }
        self.session
            .go_offline(self.slot, config.timing.shutdown)
            .await?;
        Ok(match self.work_offline(kind, goal).await? {
            Ok(()) if self.is_wanted(goal) || kind == Kind::Drop => {
                self.call(kind, &values, goal).await
            }
            Ok(()) => Err(HookError {
                kind,
                cause: Cause::Obsolete,
            }),
            failed => failed,
        })
    }

    /// Runs the `offline` hook, and starts the program again whatever the result.
    async fn work_offline(
        &self,
        step: Kind,
        goal: &Goal,
    ) -> Result<Result<(), HookError>, Failure> {
        let (session, config) = (self.session, &self.session.config);
        if self.slot.condition.get().0 == Condition::Ready {
            self.slot.set_condition(Condition::Starting);
        }
        session
            .status_error
            .replace(Some(format!("the program is stopped for the {step} hook")));
        let values = self
            .values(goal)
            .with("step", step.to_string())
            .with("leader", goal.leader());
        let result = self.call(Kind::Offline, &values, goal).await;
        let step = Some(step).filter(|_| result.is_ok() && self.is_wanted(goal));
        let lease = self.slot.may_lead.get().map(|_| &session.lease);
        log::info!("{}: starting the program", self.slot.name);
        let started = session.program.start(config, step, lease).await;
        started.map_err(|error| Failure(format!("the program could not be started: {error}")))?;
        let responding = status::next_sample(session, config.timing.deadline(Kind::Status));
        let sample = tokio::select! {
            sample = timeout(config.timing.start, responding) => sample,
            failure = session.program.ended() => return Err(failure),
        };
        let error = session.status_error.take().unwrap_or_default();
        let sample = sample.map_err(|_| Failure(format!("no status after a restart: {error}")))?;
        session.status.send_replace(Rc::new(sample));
        session.program.is_offline.send_replace(false);
        Ok(result)
    }

    async fn call(&self, kind: Kind, values: &Values, goal: &Goal) -> Result<(), HookError> {
        let (session, slot) = (self.session, self.slot);
        let mut call = Call::new(&session.config, kind, values);
        call.progress = Some(&slot.progress);
        call.lease = (kind == Kind::Lead).then_some(&session.lease);
        call.daemons = matches!(kind, Kind::Lead | Kind::Follow).then_some(&slot.daemons);
        let was_in_doubt = slot.is_in_doubt.get();
        slot.is_in_doubt.set(was_in_doubt || kind == Kind::Lead);
        let result = call.run_until(self.obsolete(kind, goal)).await;
        // A later attempt settles nothing: the program may handle requests in any order.
        let is_cut_off = result.as_ref().is_err_and(HookError::may_take_effect_later);
        slot.is_in_doubt
            .set(was_in_doubt || kind == Kind::Lead && is_cut_off);
        slot.progress.take();
        result.map(drop)
    }

    /// Returns when a hook for `goal` is to be cut off: once the role has changed, it has `stop_ms` to finish, and a
    /// leader's has no time without the lease.
    async fn obsolete(&self, kind: Kind, goal: &Goal) {
        if *goal == Goal::Stop && kind != Kind::Stop {
            return std::future::pending().await;
        }
        let mut assignments = self.slot.assignment.subscribe();
        let mut lease = self.session.lease.subscribe();
        let changed = async {
            while self.is_wanted(goal) && assignments.changed().await.is_ok() {}
            sleep(self.session.config.timing.stop).await;
        };
        tokio::select! {
            () = changed => {}
            _ = lease.wait_for(|allows_leading| !allows_leading), if goal.kind() == Kind::Lead => {}
        }
    }

    /// Whether the role and the leader are still those of `goal`.
    fn is_wanted(&self, goal: &Goal) -> bool {
        let wanted = self.goal();
        (wanted.kind(), wanted.leader()) == (goal.kind(), goal.leader())
    }

    pub(super) fn values(&self, goal: &Goal) -> Values {
        let values = self
            .slot
            .values(&self.session.config, self.slot.epoch.get());
        match goal {
            Goal::Lead {
                in_sync,
                may_commit,
                ..
            } => values
                .with("may_commit", *may_commit)
                .with("in_sync", in_sync.clone()),
            Goal::Follow { leader, .. } => values.with("leader", leader.as_str()),
            Goal::Stop => values,
        }
    }
}
