//! A node's snapshot handling: taking and sending snapshots, receiving them in chunks, and installing them.

use super::{CrashPoint, Halt, Running};
use crate::counters::Count;
use crate::mutant::Mutant;
use crate::ops::OpResult;
use crate::world::SnapshotTransfer;
use crate::world::{Env, Event, Run};
use bytes::Bytes;
use consensus::StateMachine;
use consensus::core::{Message, Persist, Position};
use consensus::simulation::{BOUNDARY, HARD_STATE, Kind, STAMP};
use std::collections::{BTreeMap, VecDeque};
use storage::{Snapshot, SnapshotStage, StagedSnapshot};

/// The result of receiving a chunk.
pub(crate) enum Received {
    /// More chunks are expected.
    More,
    /// The last chunk has arrived, and the snapshot was accepted or is not needed.
    Whole,
    /// The snapshot was rejected.
    Refused,
}

/// The snapshots of one run.
#[derive(Default)]
pub(super) struct Snapshots {
    /// Snapshots taken but not yet sent, by receiver.
    taken: BTreeMap<u64, Snapshot>,
    shipped: u64,
    receiving: Option<Receiving>,
    /// A fully received snapshot waiting to be installed.
    staged: Option<StagedSnapshot>,
}

struct Receiving {
    from: Run,
    number: u64,
    stage: SnapshotStage,
}

impl Running {
    /// Sends the snapshots that were taken and schedules the requested ones.
    pub(super) fn perform_snapshots(
        &mut self,
        env: &mut Env,
        messages: Vec<Message>,
        wanted: Vec<u64>,
    ) {
        for message in messages {
            let snapshot = self.snapshots.taken.remove(&message.to());
            let to = usize::try_from(message.to() - 1).ok();
            let (Some(snapshot), Some(to)) = (snapshot, to) else {
                env.check.fail("a snapshot is taken before it is sent", || {
                    format!("{message:?}")
                });
                return;
            };
            self.snapshots.shipped += 1;
            let chunks: Result<VecDeque<Bytes>, storage::Error> = snapshot.chunks().collect();
            let ship = Box::new(SnapshotTransfer {
                from: self.run,
                to,
                number: self.snapshots.shipped,
                message: message.encode(),
                chunks: chunks.unwrap_or_default(),
            });
            env.ship(ship);
        }
        for to in wanted {
            let took = 1 + self.rng.exponential(env.options.disk.sync_mean);
            let run = self.run;
            env.after(took, Event::TakeSnapshot { run, to });
        }
    }

    /// Takes a snapshot, as the maintenance thread does.
    pub(crate) fn take_snapshot(&mut self, env: &mut Env, to: u64) -> Result<(), Halt> {
        self.snapshots
            .taken
            .retain(|to, _| self.core.has_offer(*to));
        match self.state.snapshot() {
            Ok(snapshot) => {
                let conf_state = snapshot.conf_state().cloned();
                let applied = snapshot.applied();
                if self.core.snapshot_taken(to, applied, conf_state.as_ref()) {
                    self.snapshots.taken.insert(to, snapshot);
                }
            }
            Err(_) => self.core.snapshot_not_taken(to),
        }
        self.finish_turn(env)
    }

    /// Reports the outcome of a snapshot transfer to the core.
    pub(crate) fn snapshot_sent(
        &mut self,
        env: &mut Env,
        to: u64,
        delivered: bool,
    ) -> Result<(), Halt> {
        self.core.snapshot_sent(to, delivered);
        self.finish_turn(env)
    }

    pub(crate) fn is_receiving(&self) -> bool {
        self.snapshots.receiving.is_some()
    }

    /// Discards a partial snapshot whose sender has stopped.
    pub(crate) fn drop_stage(&mut self, ship: &SnapshotTransfer) {
        self.snapshots
            .receiving
            .take_if(|old| (old.from, old.number) == (ship.from, ship.number));
    }

    /// Receives the next chunk.
    pub(crate) fn receive(
        &mut self,
        env: &mut Env,
        ship: &mut SnapshotTransfer,
    ) -> Result<Received, Halt> {
        let Some(chunk) = ship.chunks.pop_front() else {
            return Ok(Received::Refused);
        };
        let is_new = |old: &Receiving| (old.from, old.number) != (ship.from, ship.number);
        if self.snapshots.receiving.as_ref().is_none_or(is_new) {
            // Any earlier transfer was abandoned or will now be rejected.
            self.snapshots.receiving = None;
            let Ok(stage) = self.state.stage() else {
                return Ok(Received::Refused);
            };
            self.snapshots.receiving = Some(Receiving {
                from: ship.from,
                number: ship.number,
                stage,
            });
        }
        let Some(mut receiving) = self.snapshots.receiving.take() else {
            return Ok(Received::Refused);
        };
        match receiving.stage.push(&chunk) {
            Ok(()) if !ship.chunks.is_empty() => {
                self.snapshots.receiving = Some(receiving);
                return Ok(Received::More);
            }
            Ok(()) => {}
            Err(error) => return refused(error),
        }
        let staged = match receiving.stage.finish() {
            Ok(staged) => staged,
            Err(error) => return refused(error),
        };
        self.arrived(env, &ship.message, staged)
    }

    /// Handles a fully received snapshot.
    fn arrived(
        &mut self,
        env: &mut Env,
        message: &[u8],
        staged: StagedSnapshot,
    ) -> Result<Received, Halt> {
        let Ok(message) = Message::decode(message) else {
            return Ok(Received::Refused);
        };
        let from = message.from();
        let conf_state = staged.conf_state().cloned();
        let stepped = self
            .core
            .step_snapshot(message, staged.applied(), conf_state.as_ref());
        match &stepped {
            Ok(true) => self.snapshots.staged = Some(staged),
            Ok(false) => {}
            Err(error) => self.check_rejection(env, Kind::Snapshot, from, error),
        }
        self.finish_turn(env)?;
        Ok(match stepped {
            Ok(_) => Received::Whole,
            Err(_) => Received::Refused,
        })
    }

    /// Replaces the log and state with the staged snapshot.
    pub(super) fn install(&mut self, env: &mut Env, persist: Persist) -> Result<(), Halt> {
        self.crash_at_install(env)?;
        let (Some(mark), Some(staged)) = (persist.snapshot, self.snapshots.staged.take()) else {
            env.check
                .fail("a snapshot is staged before it is installed", || {
                    format!("{:?}", self.run)
                });
            return Ok(());
        };
        let applied = staged.applied();
        let early = env.has_mutant(Mutant::InstallReportedEarly);
        if early {
            self.core.installed();
            self.finish_turn(env)?;
            self.crash_at_install(env)?;
        }
        let mut values = vec![(BOUNDARY, mark.boundary), (STAMP, mark.stamp)];
        values.extend(persist.hard_state.map(|state| (HARD_STATE, state)));
        self.machine.replacing();
        self.writer.install(staged, &self.log, &values)?;
        env.count(Count::SnapshotsInstalled);
        if self.is_watched() {
            env.count(Count::WatchedInstalls);
        }
        env.check.installed(self.run.node, mark.position);
        env.flushed[self.run.node] = applied.index;
        (self.applied, self.flushed_index) = (applied, applied.index);
        env.check.batch(self.core.node_id(), applied);
        if !env.has_mutant(Mutant::MachineNotRestored) {
            let restored = self.machine.restored(&self.state);
            restored.map_err(|error| Halt::Fatal(error.to_string()))?;
        }
        self.wake_watches(env);
        self.crash_at_install(env)?;
        if let Some(ballot) = persist.ballot {
            self.directory.save_ballot(ballot)?;
        }
        self.end_install(env, mark.position, persist.number);
        if !early {
            self.core.installed();
        }
        self.serve_readers(env, applied.index);
        self.finish_turn(env)
    }

    /// Resolves the requests whose entries the snapshot either includes or discards.
    fn end_install(&mut self, env: &mut Env, position: Position, number: Option<u64>) {
        for unreported in std::mem::take(&mut self.unreported) {
            self.reply(env, unreported);
        }
        let queued: Vec<_> = self.items.drain(..).flat_map(|item| item.ops).collect();
        for id in queued {
            env.respond(id, OpResult::Unknown, &mut self.rng);
        }
        let number = number.unwrap_or(0);
        while self.writes.front().is_some_and(|first| *first <= number) {
            self.writes.pop_front();
        }
        for id in self.take_waiting(env, position) {
            env.respond(id, OpResult::Unknown, &mut self.rng);
        }
    }

    fn crash_at_install(&mut self, env: &Env) -> Result<(), Halt> {
        let per_mille = env.options.crash_at_install_per_mille;
        if !env.healed && self.rng.chance(per_mille) {
            return Err(Halt::Crash(CrashPoint::AtInstall));
        }
        Ok(())
    }
}

/// Handles a staging error, such as a chunk of an abandoned transfer or a full disk. The live state is unaffected.
fn refused(error: storage::Error) -> Result<Received, Halt> {
    if error.is_power_loss() {
        Err(error.into())
    } else {
        Ok(Received::Refused)
    }
}
