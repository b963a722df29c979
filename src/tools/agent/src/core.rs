//! The decisions of one registration, without I/O or a clock: [`Event`]s go in, and [`Action`]s come out.
//!
//! `shard` brings each shard to the role that the center wants. `program` decides what a fault costs the program as a
//! whole. `reports` builds the reports for the center and the clients.

mod isr;
mod messages;
mod program;
mod reports;
mod shard;

pub use isr::Proposal;
pub use messages::*;
pub use reports::{Condition, LeaderReport, Role};
pub use shard::Shard;

use crate::model::assignment::Record;
use crate::model::assignment::{Assignment, ShardName};
use crate::model::clock::Time;
use crate::model::hook::Kind;
use crate::model::sample::Sample;
use crate::model::timing::Timing;
use placement_client::cluster::IsrMember;
use program::Program;
use shard::Step;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// What the core needs of the configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    pub timing: Timing,
    pub hooks: BTreeSet<Kind>,
    pub supervision: Supervision,
    pub is_durable: bool,
    /// `None` if the configuration does not say. The program then counts as asynchronous, which loses nothing.
    pub is_synchronous: Option<bool>,
    /// See `shard::failsafe`.
    pub is_failsafe: bool,
    /// The program holds one data set.
    pub is_single: bool,
    /// The hooks are those of the Redis driver, whose requests take effect in the order in which they were sent.
    pub has_driver: bool,
}

/// Which processes the agent starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supervision {
    /// None, so only the `stop` hook ends a leadership.
    External,
    /// One for all shards.
    Server,
    PerShard,
}

/// A shard that the program has from an earlier registration.
#[derive(Clone, Debug)]
pub struct Held {
    pub record: Record,
    /// Whether its `stop` hook has succeeded.
    pub is_stopped: bool,
}

#[derive(Debug)]
pub struct Core {
    settings: Settings,
    me: IsrMember,
    now: Time,
    lease: LeaseState,
    /// The revision of the assignments; 0 before the first.
    revision: u64,
    sample: Rc<Sample>,
    program: Program,
    /// Without the shard whose [`Step`] is running.
    shards: BTreeMap<ShardName, Box<Shard>>,
    /// Whether the center should compare positions before a change of leader.
    is_asynchronous: bool,
    actions: Vec<Action>,
}

impl Core {
    pub fn new(
        settings: Settings,
        me: IsrMember,
        sample: Sample,
        held: Vec<Held>,
        now: Time,
    ) -> Core {
        // After a restart of all replicas, the center compares their positions before any of them follows.
        let has_position = |held: &Held| {
            let status = sample.status.shard(&held.record.name);
            held.record.is_replicated && status.is_some_and(|status| status.position.is_some())
        };
        let may_lag =
            settings.hooks.contains(&Kind::Follow) && settings.is_synchronous != Some(true);
        let mut core = Core {
            is_asynchronous: settings.has_driver || may_lag && held.iter().any(has_position),
            settings,
            me,
            now,
            lease: LeaseState::default(),
            revision: 0,
            sample: Rc::new(sample),
            program: Program::default(),
            shards: BTreeMap::new(),
            actions: Vec::new(),
        };
        for held in held {
            core.open(held.record.name.clone(), Some(held));
        }
        core
    }

    /// Takes in an event, with the time and the lease as they are now.
    pub fn handle(&mut self, event: Event, now: Time, lease: LeaseState) {
        self.now = now;
        let allowed_leading = self.allows_leading();
        self.lease = lease;
        match event {
            Event::Tick => self.tick(),
            Event::Assigned {
                revision,
                assignments,
                groups,
            } => self.assign(revision, assignments, &groups),
            Event::Status(sample) => self.take_status(sample),
            Event::NoStatus { started, error } => self.miss_status(started, &error),
            Event::Shard(name, event) => self.step(&name, Some(event)),
            Event::Program(event) => self.program_event(event),
        }
        if self.allows_leading() != allowed_leading {
            self.step_all();
        }
    }

    /// The actions since the last call, to be carried out in order.
    pub fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    fn tick(&mut self) {
        let now = self.now;
        self.step_where(|shard| shard.wake_at.is_some_and(|time| time <= now));
        self.supervise();
    }

    fn open(&mut self, name: ShardName, held: Option<Held>) {
        let shard = Shard::new(self, name.clone(), held);
        self.shards.insert(name, Box::new(shard));
    }

    fn assign(
        &mut self,
        revision: u64,
        mut assignments: BTreeMap<ShardName, Assignment>,
        groups: &BTreeSet<u32>,
    ) {
        for name in assignments.keys() {
            if !self.shards.contains_key(name) {
                self.open(name.clone(), None);
            }
        }
        let before = std::mem::replace(&mut self.revision, revision);
        for (name, shard) in &mut self.shards {
            if before == 0 {
                shard.lacks_group = shard.id().is_some_and(|id| !groups.contains(&id.group));
            }
            shard.assign(assignments.remove(name), before, self.now);
        }
        self.tick();
    }

    fn step(&mut self, name: &ShardName, event: Option<ShardEvent>) {
        if self.revision == 0 || self.program.has_ended() {
            return;
        }
        let Some((name, mut shard)) = self.shards.remove_entry(name) else {
            return;
        };
        Step::run(self, &mut shard, event);
        if shard.is_gone() {
            self.actions.push(Action::Shard(name, ShardAction::Close));
        } else {
            self.shards.insert(name, shard);
        }
    }

    fn step_all(&mut self) {
        self.step_where(|_| true);
    }

    fn step_where(&mut self, is_due: impl Fn(&Shard) -> bool) {
        let due = self.shards().filter(|shard| is_due(shard));
        let names: Vec<ShardName> = due.map(|shard| shard.name.clone()).collect();
        for name in names {
            self.step(&name, None);
        }
    }

    fn has_hook(&self, kind: Kind) -> bool {
        self.settings.hooks.contains(&kind)
    }

    fn since(&self, time: Time) -> Time {
        self.now.saturating_sub(time)
    }

    fn log(&mut self, level: Level, text: String) {
        self.actions.push(Action::Log(level, text));
    }

    pub fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.shards.values().map(|shard| &**shard)
    }

    pub fn shard(&self, name: &ShardName) -> Option<&Shard> {
        self.shards.get(name).map(|shard| &**shard)
    }
}

#[cfg(test)]
mod tests;
