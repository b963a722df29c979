//! Simulates the driver for one run of a node, from start to crash: feeds events to the core and executes its effects.

use super::leases::Leases;
use super::registry_controller::RegistryController;
use super::requests::Readers;
use super::snapshots::Snapshots;
use super::watches::Watches;
use super::writer::Job;
use super::{CrashPoint, Halt, Item, Running};
use crate::counters::Count;
use crate::ops::{OpId, OpResult};
use crate::queue::Micros;
use crate::world::{Env, Event, Run};
use consensus::core::{Committed, CommittedKind, Core, Effects, Message, StepError};
use consensus::simulation::{self, Directory, Kind};
use state_machine::machine::{Machine, StateReaders};
use std::collections::VecDeque;
use storage::{Applied, Stores};
use test_random::Random;

/// Maximum rounds of effects per input. A handful is normal.
const ROUNDS_MAX: u32 = 1_000;

/// The initial state of a run.
pub(super) struct Parts {
    pub(super) run: Run,
    pub(super) core: Core,
    pub(super) applied: Applied,
    pub(super) stores: Stores,
    pub(super) machine: Machine,
    pub(super) published: StateReaders,
    pub(super) directory: Directory,
    pub(super) tick: Micros,
    pub(super) wall_ms: i64,
    pub(super) started: Micros,
    pub(super) rng: Random,
    pub(super) watches: Watches,
}

impl Running {
    pub(super) fn new(parts: Parts) -> Self {
        Running {
            run: parts.run,
            core: parts.core,
            log: parts.stores.log,
            state: parts.stores.state,
            writer: parts.stores.writer,
            machine: parts.machine,
            published: parts.published,
            directory: parts.directory,
            tick: parts.tick,
            wall_ms: parts.wall_ms,
            started: parts.started,
            rng: parts.rng,
            crash_at: None,
            jobs: VecDeque::new(),
            writing: None,
            writes: VecDeque::new(),
            items: VecDeque::new(),
            apply_due: false,
            applied: parts.applied,
            unreported: VecDeque::new(),
            proposals: Vec::new(),
            waiting: VecDeque::new(),
            readers: Readers::default(),
            snapshots: Snapshots::default(),
            leases: Leases::default(),
            watches: parts.watches,
            controller: RegistryController::default(),
            expiring: None,
            ticks: 0,
            maintenance_pending: false,
            flushed_index: 0,
            flush_at: 0,
            unsynced_writes: 0,
            led: false,
        }
    }

    /// Runs the first turn.
    pub(super) fn begin(&mut self, env: &mut Env) -> Result<(), Halt> {
        self.flushed_index = self.state.flushed_index()?;
        let first = 1 + self.rng.below(self.tick);
        env.after(first, Event::Tick(self.run));
        self.finish_turn(env)
    }

    pub(crate) fn tick(&mut self, env: &mut Env) -> Result<(), Halt> {
        self.ticks += 1;
        env.after(self.tick, Event::Tick(self.run));
        self.core.tick();
        if let Some(successor) = self.core.successor_of_hung_disk()
            && self.core.transfer(successor)
        {
            env.count(Count::HungDiskTransfers);
        }
        self.age_waiting(env);
        self.run_lease_tasks(env);
        self.run_registry_controller(env);
        self.run_expiry(env);
        self.wake_watches(env);
        self.schedule_maintenance(env);
        self.finish_turn(env)
    }

    pub(crate) fn deliver(&mut self, env: &mut Env, bytes: &[u8]) -> Result<(), Halt> {
        let Ok(message) = Message::decode(bytes) else {
            env.check
                .fail("messages can be decoded", || format!("{bytes:?}"));
            return Ok(());
        };
        let (kind, from) = (simulation::summarize(&message).kind, message.from());
        if kind == Kind::ReadIndex {
            env.check.read_index_requested(self.run.node, from);
        }
        match self.core.step(message) {
            Ok(()) => {}
            Err(error) => self.check_rejection(env, kind, from, &error),
        }
        self.finish_turn(env)
    }

    /// Checks a message that the core rejected. That is valid only if the core is busy, the message is late or
    /// duplicated, or the sender is no longer a member.
    pub(super) fn check_rejection(&self, env: &mut Env, kind: Kind, from: u64, error: &StepError) {
        let core = &self.core;
        let is_member = [core.voters(), core.outgoing(), core.learners()]
            .into_iter()
            .any(|members| members.contains(&from));
        let is_outdated = matches!(
            (kind, error),
            (Kind::ReadIndex, StepError::Entries) | (Kind::TimeoutNow, StepError::Sender(_))
        );
        if *error == StepError::Busy {
            // The leader will resend.
            env.count(Count::Busy);
        } else if is_member && !is_outdated {
            env.check.fail("messages from members are accepted", || {
                let id = core.node_id();
                format!("node {id} rejects {kind:?} from node {from}: {error}")
            });
        }
    }

    /// Reports a lost message to the core.
    pub(crate) fn missed(&mut self, env: &mut Env, to: usize) -> Result<(), Halt> {
        env.count(Count::LossesNoticed);
        self.core.unreachable(to as u64 + 1);
        self.finish_turn(env)
    }

    /// Executes the core's effects until there are none left.
    pub(super) fn finish_turn(&mut self, env: &mut Env) -> Result<(), Halt> {
        self.propose(env);
        for round in 0.. {
            let effects = self.core.take_effects();
            if effects.is_empty() {
                break;
            }
            if round == ROUNDS_MAX {
                let text = || format!("node {}: {ROUNDS_MAX} rounds of effects", self.run.node + 1);
                env.check.fail("a turn ends", text);
                break;
            }
            self.perform(env, effects)?;
        }
        self.begin_write(env)?;
        self.begin_apply(env);
        let leads = self.core.role() == consensus::Role::Leader;
        if leads && !self.led {
            env.count(Count::Elections);
        }
        self.led = leads;
        env.check.observe(self.run.node, &self.core);
        Ok(())
    }

    fn perform(&mut self, env: &mut Env, effects: Effects) -> Result<(), Halt> {
        env.check.acts(self.run.node, self.core.term());
        for persist in effects.persist {
            self.writes.extend(persist.number);
            if let Some(mark) = &persist.snapshot {
                env.check.replaced(self.run.node, mark.position);
            }
            env.check.appended(self.run.node, &persist.records);
            self.jobs.push_back(Job::new(persist));
        }
        for committed in effects.apply {
            env.committed(self.run.node, &self.core, &committed);
            self.crash_at_change(env, &committed)?;
            let ops = self.take_waiting(env, committed.position);
            self.items.push_back(Item { committed, ops });
        }
        for message in &effects.send {
            env.send(self.run.node, message);
            self.crash_after_send(env, message)?;
        }
        self.perform_snapshots(env, effects.send_snapshots, effects.snapshots);
        for (round, outcome) in effects.reads {
            self.end_round(env, round, outcome);
        }
        Ok(())
    }

    /// Injects a crash after sending a message, if one is due.
    fn crash_after_send(&mut self, env: &mut Env, message: &Message) -> Result<(), Halt> {
        if self.crash_at == Some(CrashPoint::AfterSend) {
            return Err(Halt::Crash(CrashPoint::AfterSend));
        }
        let summary = simulation::summarize(message);
        let is_new_leaders = !self.led && summary.kind == Kind::Append;
        let votes = summary.kind == Kind::Vote
            || (summary.kind == Kind::VoteResponse && !summary.reject)
            || is_new_leaders;
        let per_mille = env.options.crash_after_vote_per_mille;
        if votes && !env.healed && self.rng.chance(per_mille) {
            return Err(Halt::Crash(CrashPoint::AfterVote));
        }
        Ok(())
    }

    /// May inject a crash when a membership change is committed or applied.
    pub(super) fn crash_at_change(&mut self, env: &Env, committed: &Committed) -> Result<(), Halt> {
        let changes = matches!(committed.kind, CommittedKind::Membership { .. });
        let per_mille = env.options.crash_at_change_per_mille;
        if changes && !env.healed && self.rng.chance(per_mille) {
            return Err(Halt::Crash(CrashPoint::AtChange));
        }
        Ok(())
    }

    /// Fails all pending requests with an unknown outcome, because the run is ending.
    pub(crate) fn abandon(&mut self, env: &mut Env) {
        let waiting = self.waiting.drain(..).flat_map(|waiting| waiting.ops);
        let items = self.items.drain(..).flat_map(|item| item.ops);
        let unreported = self
            .unreported
            .drain(..)
            .flat_map(|unreported| unreported.replies)
            .map(|(op, _)| op);
        let ops: Vec<OpId> = waiting
            .chain(items)
            .chain(unreported)
            .chain(self.proposals.drain(..))
            .chain(self.readers.drain())
            .chain(self.leases.drain())
            .collect();
        for op in ops {
            env.respond(op, OpResult::Unknown, &mut self.rng);
        }
    }

    /// This node's registry.
    pub(crate) fn registry(&self) -> &state_machine::registry::RegistryReader {
        &self.published.registry
    }

    /// The latest revision of its key-value store.
    pub(crate) fn revision(&self) -> i64 {
        self.published.kv.revision()
    }

    /// Whether no work is in flight on this node.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.jobs.is_empty()
            && self.writing.is_none()
            && !self.core.is_installing()
            && self.items.is_empty()
            && self.unreported.is_empty()
    }
}
