//! Simulates the apply thread: applies committed entries to the state machine in batches.

use super::{CrashPoint, Halt, Running};
use super::{Item, Unreported};
use crate::mutant::Mutant;
use crate::world::{Env, Event};
use consensus::core::{Committed, CommittedKind};
use consensus::payload::Decoder;
use consensus::simulation::chain_hash;
use consensus::{ApplyContext, StateMachine};
use state_machine::machine::{Machine, Reply};
use storage::{Applied, ApplyBatch};

/// Maximum entries per batch.
const BATCH_ENTRIES_MAX: u64 = 16;
/// Per mille of batches that are followed by a housekeeping step.
const HOUSEKEEP_PER_MILLE: u64 = 50;

impl Running {
    /// Wakes the apply thread if there is something to apply.
    pub(super) fn begin_apply(&mut self, env: &mut Env) {
        if !self.apply_due && !self.items.is_empty() {
            self.apply_due = true;
            let took = 1 + self.rng.exponential(env.options.apply_mean);
            env.after(took, Event::Apply(self.run));
        }
    }

    /// Applies one batch.
    pub(crate) fn apply(&mut self, env: &mut Env) -> Result<(), Halt> {
        self.apply_due = false;
        if self.items.is_empty() {
            // A snapshot replaced the queued entries.
            return Ok(());
        }
        let entries = self.rng.between(1, BATCH_ENTRIES_MAX);
        let entries = usize::try_from(entries).unwrap_or(1).min(self.items.len());
        let batch: Vec<Item> = self.items.drain(..entries).collect();
        let changes: Vec<Committed> = batch
            .iter()
            .filter(|item| matches!(item.committed.kind, CommittedKind::Membership { .. }))
            .map(|item| item.committed.clone())
            .collect();
        self.apply_batch(env, batch)?;
        for change in &changes {
            self.crash_at_change(env, change)?;
        }
        if self.crash_at == Some(CrashPoint::BetweenBatches) {
            return Err(Halt::Crash(CrashPoint::BetweenBatches));
        }
        if self.rng.chance(HOUSEKEEP_PER_MILLE) {
            self.housekeep()?;
        }
        env.after(1 + self.rng.below(200), Event::Reported(self.run));
        self.begin_apply(env);
        Ok(())
    }

    fn apply_batch(&mut self, env: &mut Env, items: Vec<Item>) -> Result<(), Halt> {
        let splits = env.has_mutant(Mutant::AppliedAheadOfData);
        let mut batch = self.writer.begin();
        let mut applied = self.applied;
        if splits {
            for item in &items {
                applied = next(applied, item);
            }
            batch.commit(applied)?;
            batch = self.writer.begin();
            applied = self.applied;
        }
        for mut item in items {
            applied = next(applied, &item);
            let position = item.committed.position;
            if env.has_mutant(Mutant::MembershipNotStored)
                && let CommittedKind::Membership { conf_state, .. } = &mut item.committed.kind
            {
                *conf_state = None;
            }
            let replies = apply_entry(&mut self.machine, &mut batch, &item)?;
            env.check.applied(self.core.node_id(), position, &replies);
            let replies = item.ops.into_iter().zip(replies).collect();
            self.unreported.push_back(Unreported { position, replies });
        }
        if splits {
            batch.commit_housekeeping()?;
        } else {
            batch.commit(applied)?;
        }
        self.applied = applied;
        self.machine.committed(applied);
        self.wake_watches(env);
        env.check.batch(self.core.node_id(), applied);
        let registry = &self.published.registry;
        env.check.coordinated(self.run.node, applied, registry);
        Ok(())
    }

    /// Runs one housekeeping step and returns whether it did any work.
    pub(crate) fn housekeep(&mut self) -> Result<bool, Halt> {
        if self.applied.index == 0 {
            return Ok(false);
        }
        let mut batch = self.writer.begin();
        let more = self
            .machine
            .housekeep(&mut batch)
            .map_err(|error| Halt::Fatal(format!("{error:?}")))?;
        batch.commit_housekeeping()?;
        self.machine.committed(self.applied);
        Ok(more)
    }

    /// Reports the applied entries to the driver.
    pub(crate) fn reported(&mut self, env: &mut Env) -> Result<(), Halt> {
        let Some(last) = self.unreported.back() else {
            return Ok(());
        };
        let index = last.position.index;
        self.core.applied(index);
        for unreported in std::mem::take(&mut self.unreported) {
            self.reply(env, unreported);
        }
        self.serve_readers(env, index);
        self.finish_turn(env)
    }
}

/// Position after one more entry.
fn next(applied: Applied, item: &Item) -> Applied {
    let position = item.committed.position;
    Applied {
        index: position.index,
        term: position.term,
        chain_hash: chain_hash(applied.chain_hash, position, &item.committed.payload),
    }
}

fn apply_entry(
    machine: &mut Machine,
    batch: &mut ApplyBatch<'_>,
    item: &Item,
) -> Result<Vec<Reply>, Halt> {
    let committed = &item.committed;
    let broken = |error: &dyn std::error::Error| Halt::Fatal(error.to_string());
    let mut context = ApplyContext {
        index: committed.position.index,
        term: committed.position.term,
        time_ms: 0,
    };
    if let CommittedKind::Membership {
        conf_state,
        membership,
    } = &committed.kind
    {
        if let Some(conf_state) = conf_state {
            batch.set_conf_state(conf_state);
            machine
                .membership(context, membership, batch)
                .map_err(|error| broken(&error))?;
        }
        return Ok(Vec::new());
    }
    if committed.payload.is_empty() {
        return Ok(Vec::new());
    }
    let decoder = Decoder::new(committed.payload.clone()).map_err(|error| broken(&error))?;
    context.time_ms = decoder.time_ms();
    let mut replies = Vec::new();
    for command in decoder {
        let command = command.map_err(|error| broken(&error))?;
        batch.raise_format(Machine::data_format(&command))?;
        let reply = machine
            .apply(context, command, batch)
            .map_err(|error| broken(&error))?;
        replies.push(reply);
    }
    Ok(replies)
}
