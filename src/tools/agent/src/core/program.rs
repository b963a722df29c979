//! How the agent treats the whole program after a fault.
//!
//! A program without replicas is killed for any fault. One with replicas reports the fault, and the center decides
//! whether another leader would help. If it then does not stop leading, a durable one is killed. Any other is frozen,
//! because a kill would delete its data. It goes on if it is chosen again, and is killed once others have its data.

use super::*;
use crate::model::error::Failure;
use crate::model::hook::{Cause, HookError};
use std::time::Duration;

/// A durable leader without a successor is restarted after this many times `failure_ms` without a status.
const DURABLE_TIMEOUT_FACTOR: u32 = 10;
/// A leader that has lasted this many leases was not already dead when it was elected.
const SUCCESSOR_LEASES: u32 = 2;
/// A working leader takes a frozen replica out of the ISR within this many times `lag_ms`.
const SUCCESSOR_LAGS: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct Program {
    run: Run,
    /// From when it is stopped for a hook until it responds again.
    pub(super) is_offline: bool,
    /// When it was last started or thawed.
    online_since: Time,
    pub(super) silence: Option<Silence>,
    /// Why the registration ends as soon as no shard is led.
    pub(super) retiring: Option<String>,
    /// Why it is to be killed as soon as others have its data.
    condemned: Option<String>,
    /// Since when other brokers have led all of its shards, while it is condemned.
    replaced_since: Option<Time>,
    pub(super) is_exiting: bool,
    is_given_up: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Run {
    #[default]
    Running,
    /// The program is frozen as soon as its hooks have been cut off.
    Halting,
    Freezing,
    Frozen,
    /// The program has been sent SIGTERM.
    Terminating,
    Ended,
}

/// Consecutive failures of the status hook.
#[derive(Debug)]
pub(super) struct Silence {
    pub(super) since: Time,
    pub(super) error: String,
    /// The last run has timed out. Otherwise the program may only have refused it.
    hangs: bool,
}

impl Program {
    pub(super) fn has_ended(&self) -> bool {
        self.run == Run::Ended
    }

    /// Whether hooks may run.
    pub(super) fn is_running(&self) -> bool {
        self.run == Run::Running
    }

    /// Whether it certainly acts as the leader of nothing.
    pub(super) fn is_frozen(&self) -> bool {
        self.run == Run::Frozen
    }

    pub(super) fn come_online(&mut self, now: Time) {
        self.is_offline = false;
        self.online_since = now;
    }

    /// Why none of its shards works.
    pub(super) fn trouble(&self) -> Option<String> {
        let reason = self.condemned.as_ref().or(self.retiring.as_ref())?;
        Some(match self.run {
            Run::Frozen => format!(
                "the program is frozen until it is chosen again or others have its data: {reason}"
            ),
            _ => reason.clone(),
        })
    }
}

impl Core {
    pub fn allows_leading(&self) -> bool {
        self.lease.allows_leading && self.program.retiring.is_none() && !self.program.is_given_up
    }

    /// Whether the guard must hold the program to the lease.
    pub fn may_lead(&self) -> bool {
        self.shards().any(|shard| shard.may_lead.is_some())
    }

    /// Whether the program gets no hooks, because it is frozen or exiting.
    pub fn is_halted(&self) -> bool {
        !self.program.is_running()
    }

    /// Whether the agent runs the program, and that has replicas.
    pub(super) fn keeps_data(&self) -> bool {
        self.settings.supervision == Supervision::Server && self.shards().any(Shard::is_replicated)
    }

    /// Whether a kill would delete data.
    pub fn is_volatile(&self) -> bool {
        !self.settings.is_durable && self.keeps_data()
    }

    /// Whether a kill would delete data that no other running broker is known to have.
    pub fn may_be_last_copy(&self) -> bool {
        self.is_volatile() && !self.all_replicas(Assignment::has_other_copy)
    }

    /// Why the agent must not take its turn in a rolling restart.
    pub fn restart_obstacle(&self) -> Option<&'static str> {
        if self.settings.supervision == Supervision::External {
            Some("the agent does not start the program")
        } else if !self.settings.is_durable && !self.all_replicas(Assignment::has_other_copy) {
            Some("the program is not `durable`, and has the last copy of a shard")
        } else {
            None
        }
    }

    /// Whether `holds` is true of every replica that is still needed.
    fn all_replicas(&self, holds: impl Fn(&Assignment) -> bool) -> bool {
        let mut replicas = self.shards().filter(|shard| shard.is_replicated());
        self.revision > 0
            && replicas.all(|shard| match shard.current() {
                Some(assignment) => holds(assignment),
                None => shard
                    .record
                    .as_ref()
                    .is_none_or(|record| !record.is_only_copy),
            })
    }

    /// Whether the status hook has failed for `failure_ms`.
    pub(super) fn is_unresponsive(&self) -> bool {
        let silence = self.program.silence.as_ref();
        silence.is_some_and(|silence| self.since(silence.since) >= self.settings.timing.failure)
    }

    pub(super) fn hangs(&self) -> bool {
        self.is_unresponsive()
            && self
                .program
                .silence
                .as_ref()
                .is_some_and(|silence| silence.hangs)
    }

    pub(super) fn take_status(&mut self, sample: Sample) {
        if sample.status.instance != self.sample.status.instance && !self.program.is_offline {
            self.retire("the status hook reports another instance of the program".to_owned());
        }
        if self.program.silence.take().is_some() {
            self.log(Level::Info, "the status hook works again".to_owned());
            self.shards
                .values_mut()
                .for_each(|shard| shard.isr.resume(sample.started));
        }
        self.sample = Rc::new(sample);
        self.step_all();
    }

    pub(super) fn miss_status(&mut self, started: Time, error: &HookError) {
        if self.program.is_offline || self.is_halted() || started < self.program.online_since {
            return;
        }
        let earlier = self.program.silence.as_ref().map(|silence| silence.since);
        if earlier.is_none() {
            self.log(Level::Error, error.to_string());
        }
        self.program.silence = Some(Silence {
            since: earlier.unwrap_or(started),
            error: error.to_string(),
            hangs: matches!(error.cause, Cause::Timeout(..)),
        });
    }

    pub(super) fn program_event(&mut self, event: ProgramEvent) {
        match event {
            ProgramEvent::LeaseEnded => {
                self.halt("it may have been leading when the lease ended".to_owned())
            }
            ProgramEvent::Frozen if self.program.run == Run::Freezing => {
                self.program.run = Run::Frozen
            }
            ProgramEvent::ThawForced if self.program.is_frozen() => self.thaw("by SIGUSR1"),
            ProgramEvent::Frozen | ProgramEvent::ThawForced => {}
            ProgramEvent::Failed(failure) => self.retire(failure.0),
            ProgramEvent::Exiting => self.program.is_exiting = true,
            ProgramEvent::GivenUp => self.program.is_given_up = true,
        }
        self.supervise();
    }

    /// Ends the registration, which takes the replicas out of every ISR.
    pub(super) fn retire(&mut self, reason: String) {
        self.program.retiring.get_or_insert(reason);
    }

    /// Acts on the faults of the program and of its shards.
    pub(super) fn supervise(&mut self) {
        if self.program.is_running() {
            self.program.condemned = self.restart_reason();
            if self.is_volatile() {
                self.supervise_volatile()
            } else {
                self.supervise_expendable()
            }
        }
        if self.program.run == Run::Halting && !self.shards().any(Shard::runs_hook) {
            self.program.run = Run::Freezing;
            self.actions.push(Action::Freeze);
        }
        let may_be_killed = self.may_be_killed();
        if self.program.is_frozen() && self.is_chosen_again() {
            self.program.retiring = None;
            self.thaw("because no other broker leads in its place");
        } else if let Some(reason) = self.program.condemned.clone().filter(|_| may_be_killed) {
            self.end(Fate::Kill, reason);
        }
    }

    /// A fault that has lasted so long that only a restart is left to try.
    fn restart_reason(&self) -> Option<String> {
        let timing = &self.settings.timing;
        let silence = self
            .program
            .silence
            .as_ref()
            .filter(|silence| self.since(silence.since) >= self.silence_max());
        if let Some(Silence { since, error, .. }) = silence {
            return Some(format!(
                "no status for {} ms: {error}",
                self.since(*since).as_millis()
            ));
        }
        let stuck = self
            .shards()
            .filter_map(|shard| Some((shard.stuck.as_ref()?, shard)));
        let (stuck, shard) = stuck.min_by_key(|(stuck, _)| stuck.since)?;
        (self.since(stuck.since) >= timing.restart_after)
            .then(|| format!("{}: {}", shard.name, stuck.reason))
    }

    fn silence_max(&self) -> Duration {
        let timing = &self.settings.timing;
        // A follower may be too busy to respond while it catches up, and a restart would make it begin again.
        let only_follows =
            !self.shards.is_empty() && !self.may_lead() && !self.shards().any(Shard::should_lead);
        if only_follows || self.is_volatile() {
            timing.restart_after.max(timing.failure)
        } else if self.keeps_data() {
            timing.failure * DURABLE_TIMEOUT_FACTOR
        } else {
            timing.failure
        }
    }

    /// Why a shard that must not be led may still be.
    fn refusal_to_stop(&self) -> Option<String> {
        self.shards().find_map(|shard| {
            let must_stop =
                shard.blocks_successor() || !self.lease.allows_leading || self.program.is_given_up;
            let stuck = shard
                .stuck
                .as_ref()
                .filter(|stuck| must_stop && stuck.is_leading)?;
            Some(format!("{}: {}", shard.name, stuck.reason))
        })
    }

    /// Whether a kill would cost a shard a leader that works.
    pub(super) fn has_working_leader(&self) -> bool {
        self.allows_leading()
            && !self.hangs()
            && self
                .shards()
                .any(|shard| shard.should_lead() && shard.condition < Condition::Failing)
    }

    fn supervise_expendable(&mut self) {
        let refusal = self
            .refusal_to_stop()
            .filter(|_| !self.has_working_leader());
        if let Some(reason) = self.program.condemned.take().or(refusal) {
            self.retire(reason);
        }
        let Some(reason) = self.program.retiring.clone() else {
            return;
        };
        let has_given_up =
            |shard: &Shard| shard.stuck.as_ref().is_some_and(|stuck| stuck.is_leading);
        if self.settings.supervision == Supervision::Server {
            self.end(Fate::Kill, reason);
        } else if !self.may_lead() {
            self.end(Fate::Keep, reason);
        } else if self
            .shards()
            .all(|shard| shard.may_lead.is_none() || has_given_up(shard))
        {
            self.end(Fate::Abandon, reason);
        }
    }

    fn supervise_volatile(&mut self) {
        // Frozen with a shard that has no successor, it could neither go on nor be killed.
        let is_needed = || {
            self.lease.allows_leading
                && !self.program.is_given_up
                && self.shards().any(Shard::should_lead)
        };
        if let Some(reason) = self.refusal_to_stop().filter(|_| !is_needed()) {
            if self.program.is_exiting && self.may_be_last_copy() {
                self.log(
                    Level::Error,
                    format!(
                        "{reason}; waiting for the program to exit, as it may have the last copy"
                    ),
                );
                self.program.run = Run::Terminating;
                self.actions.push(Action::Terminate);
            } else {
                self.halt(reason);
            }
        } else if let Some(reason) = self.program.retiring.clone()
            && !self.program.is_offline
            && self
                .shards()
                .all(|shard| shard.may_lead.is_none() && !shard.has_usurped)
        {
            self.end(Fate::Keep, reason);
        }
    }

    fn halt(&mut self, reason: String) {
        if matches!(self.program.run, Run::Running | Run::Terminating) {
            self.log(
                Level::Error,
                format!("freezing the program, because a kill would delete its data: {reason}"),
            );
            self.program.run = Run::Halting;
            self.program.condemned = Some(reason);
            self.step_all();
        }
    }

    fn is_chosen_again(&self) -> bool {
        let has_lease = self.lease.allows_leading && !self.program.is_given_up;
        self.shards()
            .all(|shard| shard.may_lead.is_none() || has_lease && !shard.blocks_successor())
    }

    fn thaw(&mut self, cause: &str) {
        self.log(Level::Warn, format!("the program goes on, {cause}"));
        self.actions.push(Action::Thaw);
        self.program.run = Run::Running;
        self.program.condemned = None;
        self.program.silence = None;
        self.program.online_since = self.now;
        self.shards
            .values_mut()
            .for_each(|shard| shard.resume(self.now));
        self.step_all();
    }

    /// Whether the program is condemned, and other brokers are known to have its data.
    fn may_be_killed(&mut self) -> bool {
        let is_exiting = self.program.is_exiting;
        let is_replaced = self.program.condemned.is_some()
            && (self.lease.is_exclusive || is_exiting)
            && self.all_replicas(Assignment::has_other_leader);
        self.program.replaced_since =
            is_replaced.then(|| self.program.replaced_since.unwrap_or(self.now));
        let Some(since) = self.program.replaced_since else {
            return false;
        };
        let mut wait = self.lease.length * SUCCESSOR_LEASES;
        if !self.all_replicas(|assignment| !assignment.shard.isr.contains(&self.me.node)) {
            wait += self.settings.timing.lag * SUCCESSOR_LAGS;
        }
        // The center must hear of the kill at once, or it may fence the leader and be left with an ISR of empty
        // replicas. A lease outlasts the connection, so only a renewal shows that the center is within reach.
        let confirmed = if is_exiting {
            self.now
        } else {
            self.lease.renewed
        };
        confirmed >= since + wait
    }

    fn end(&mut self, fate: Fate, reason: String) {
        if std::mem::replace(&mut self.program.run, Run::Ended) != Run::Ended {
            self.actions.push(Action::End(fate, Failure(reason)));
        }
    }
}
