//! The state of one shard. The modules below change it, in a [`Step`].

mod data;
mod failsafe;
mod following;
mod hooks;
mod observe;
mod runs;
mod settling;
mod step;

use super::isr::Isr;
use super::*;
use crate::model::backoff::Backoff;
use failsafe::{Promise, Support};
use following::Following;
use hooks::Attempt;
use placement_client::cluster::ShardId;
use runs::{Leadership, Runs};
use settling::Settling;
use std::fmt::Display;

/// One shard name. Shards of a deleted and a recreated group take turns in it, since the program knows only the name.
#[derive(Debug)]
pub struct Shard {
    pub name: ShardName,
    pub assignment: Option<Rc<Assignment>>,
    /// The role from the last hook that has succeeded.
    pub role: Role,
    /// The leader epoch that the last hook got; 0 if none in this registration.
    pub epoch: u64,
    /// The last error, until something succeeds.
    pub error: Option<String>,
    /// The shard that the program holds under this name.
    pub(super) record: Option<Record>,
    /// The record's group was gone when this registration began.
    pub(super) lacks_group: bool,
    /// The group id for which the program may be leading. Set before `lead` starts, cleared once it has stopped.
    pub(super) may_lead: Option<u32>,
    /// While it [blocks its successor](Shard::blocks_successor): the last revision before that, and since when.
    pub(super) deposed: Option<(u64, Time)>,
    /// The program has led without a `lead` hook, and no status has shown yet that it has stopped.
    pub(super) has_usurped: bool,
    pub(super) stuck: Option<Stuck>,
    pub(super) condition: Condition,
    /// The leader epoch that `condition` is about.
    pub(super) condition_epoch: u64,
    pub(super) leadership: Option<Leadership>,
    pub(super) isr: Isr,
    /// The leader epoch in which the center waits for the replica's position, and since when.
    pub(super) position_wanted: Option<(u64, Time)>,
    /// When to take a step, unless something happens before.
    pub(super) wake_at: Option<Time>,
    phase: Phase,
    /// The program's state; `None` during a hook and after one has failed.
    reached: Option<Goal>,
    /// Why the program may lead even after a `stop` hook has succeeded.
    doubt: Option<&'static str>,
    /// The latest assignment that had a leader.
    last_led: Option<Rc<Assignment>>,
    /// Status samples from before this time are outdated, or were already used.
    observed_until: Time,
    failing: Option<Failing>,
    /// When the current attempts to stop leading run out of time.
    stop_by: Option<Time>,
    following: Option<Following>,
    promises: Vec<Promise>,
    settling: Option<Settling>,
    has_process: bool,
    runs: Runs,
}

/// What a shard is waiting for. From `Hook` on, that is a [`Task`].
#[derive(Debug)]
enum Phase {
    Idle,
    Queued(Kind),
    /// A status after the `drop` hook.
    Dropped,
    Hook(Attempt),
    StoppingProgram(Attempt),
    Offline(Attempt),
    /// The program is starting again. The error is that of the `offline` hook, if it failed.
    StartingProgram(Attempt, Option<crate::model::hook::HookError>),
    StartingProcess(Goal),
    StoppingProcess,
    CheckingEmpty(Rc<Assignment>),
    CheckingRemoval,
    Storing(Record),
    Forgetting,
}

/// A fault that a restart of the program would end.
#[derive(Debug)]
pub(super) struct Stuck {
    pub(super) since: Time,
    pub(super) reason: String,
    /// The fault is that it does not stop leading.
    pub(super) is_leading: bool,
}

/// Consecutive failures of one kind of hook, or with `None` of writes to the data directory.
#[derive(Debug)]
struct Failing {
    kind: Option<Kind>,
    since: Time,
    retry_at: Time,
    backoff: Backoff,
}

impl Shard {
    pub(super) fn new(core: &Core, name: ShardName, held: Option<Held>) -> Shard {
        Shard {
            name,
            assignment: None,
            role: Role::Stopped,
            epoch: 0,
            error: None,
            reached: held
                .as_ref()
                .is_none_or(|held| held.is_stopped)
                .then_some(Goal::Stop),
            promises: Vec::from_iter(
                (core.settings.is_failsafe && held.is_some()).then(|| Promise::inherited(core.now)),
            ),
            record: held.map(|held| held.record),
            lacks_group: false,
            may_lead: None,
            deposed: None,
            has_usurped: false,
            stuck: None,
            condition: Condition::Starting,
            condition_epoch: 0,
            leadership: None,
            isr: Isr::new(core.me, core.settings.timing.lag),
            position_wanted: None,
            wake_at: Some(core.now),
            phase: Phase::Idle,
            doubt: None,
            last_led: None,
            observed_until: core.now,
            failing: None,
            stop_by: None,
            following: None,
            settling: None,
            has_process: false,
            runs: Runs::new(),
        }
    }

    pub fn id(&self) -> Option<ShardId> {
        self.record.as_ref().map(Record::id)
    }

    pub(super) fn is_replicated(&self) -> bool {
        self.record
            .as_ref()
            .is_some_and(|record| record.is_replicated)
    }

    pub(super) fn is_gone(&self) -> bool {
        self.assignment.is_none() && self.record.is_none() && matches!(self.phase, Phase::Idle)
    }

    /// Whether a task may still start a process that leads.
    pub(super) fn runs_hook(&self) -> bool {
        matches!(self.phase, Phase::Hook(_) | Phase::Offline(_))
    }

    /// The assignment, unless the program still holds another shard of the same name.
    pub(super) fn current(&self) -> Option<&Rc<Assignment>> {
        self.assignment
            .as_ref()
            .filter(|assignment| self.id().is_none_or(|id| id == assignment.record.id()))
    }

    /// Whether the center wants this broker to lead it.
    pub(super) fn should_lead(&self) -> bool {
        self.current().is_some_and(|assignment| assignment.leads)
    }

    /// Whether the program may be leading although the center has taken the shard from it.
    pub(super) fn blocks_successor(&self) -> bool {
        self.may_lead.is_some() && !self.should_lead()
    }

    /// `before` is the revision of the last assignment.
    pub(super) fn assign(&mut self, assignment: Option<Assignment>, before: u64, now: Time) {
        if self.assignment.as_deref() != assignment.as_ref() {
            let earlier = self.deposed.filter(|_| self.blocks_successor());
            self.assignment = assignment.map(Rc::new);
            self.deposed = self
                .blocks_successor()
                .then(|| earlier.unwrap_or((before, now)));
            self.wake_at = Some(now);
        }
    }

    /// Starts over after the program was frozen.
    pub(super) fn resume(&mut self, now: Time) {
        self.reached = None;
        self.stuck = None;
        self.stop_by = None;
        self.failing = None;
        self.following = None;
        self.settling = None;
        self.doubt.take_if(|_| self.deposed.is_some());
        self.condition = Condition::Starting;
        self.isr.resume(now);
    }
}

/// One event's effect on a shard.
pub(super) struct Step<'a> {
    /// Has the other shards.
    core: &'a mut Core,
    shard: &'a mut Shard,
    /// The turn that has just come.
    turn: Option<Kind>,
}
