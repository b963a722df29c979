//! A state that each replica derives from its shard's log.
//!
//! The leader writes snapshots into that same log, in chunks between the commands. They are thus synced, replicated,
//! throttled and repaired like any record. Once a replica has passed the last chunk, it deletes the records that the
//! snapshot covers. A log that does not begin at 0 is read twice: for its first snapshot, and for the later commands.

mod chunks;
pub(crate) mod conformance;
mod results;
mod schedule;
mod waits;

use std::any::Any;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::Content;
use crate::cause::MachineFault;
use crate::{Record, StoredBatch};
pub(crate) use chunks::{Assembly, Chunks, NewChunk, Part};
use mutants::mutant;
use results::Results;
use schedule::Schedule;
pub(crate) use schedule::{Due, exceeds};
pub(crate) use waits::Times;
use waits::Waits;
pub use waits::Wake;

/// A snapshot of a state machine, as pieces of any size. The pieces are taken on another thread while commands are
/// applied.
pub type Snapshot = Box<dyn Iterator<Item = Bytes> + Send>;

/// The state of one shard. See [`Options::state_machine`](crate::Options::state_machine).
///
/// The methods of a state machine may block, which delays only its shard. After a panic, an error, or a call of more
/// than ten seconds, the replica is reported as failing.
pub trait StateMachine: Any + Send {
    /// Applies a committed record, and returns the result for its proposer. Every replica must come to the same state
    /// and result, so use no clock but the record's. Return a result for a malformed command too.
    fn apply(&mut self, offset: u64, record: Record) -> Bytes;

    /// A view of the current state. The shard waits for this call, so leave the encoding to the iterator. The leader
    /// also takes views to measure the state, and may drop an iterator before its end.
    fn snapshot(&self) -> Snapshot;

    /// Restores one piece of a snapshot. A new state machine gets all pieces in order before any command. The
    /// snapshot may come from another version of your program.
    fn restore(&mut self, piece: Bytes) -> io::Result<()>;

    /// Answers a question of [`Anywhere::ask`](crate::Anywhere::ask) on the leader, while the shard's commands wait.
    /// `None` refuses a question that this version does not understand.
    fn ask(&self, _question: Bytes) -> Option<Bytes> {
        None
    }

    /// Decides on the leader whether the callers of [`Anywhere::wait_until`](crate::Anywhere::wait_until) with this
    /// question go on. `now_ms` is the log's clock: the Unix time in milliseconds that a command would get now. `None`
    /// refuses the question.
    fn wake(&self, _question: &[u8], _now_ms: u64) -> Option<Wake> {
        None
    }

    /// Takes the questions for which [`StateMachine::wake`] may decide otherwise since the last call. It is called on
    /// every replica after some commands. List a question once for each caller that [`Wake::One`] should wake.
    ///
    /// With `None`, every command counts for every question. That suffices while a shard has few distinct questions.
    fn changed_questions(&mut self) -> Option<Vec<Bytes>> {
        None
    }

    /// The [version](crate::Options::version) of your program that has introduced a command. The command is refused
    /// until all replicas of its shard have that version. Return 0 for a malformed command.
    fn version_of(_command: &[u8]) -> u32
    where
        Self: Sized,
    {
        0
    }

    /// Says that the shard's version has risen: the next command, or the snapshot that is restored next, needs
    /// `version`. A shard begins at 0. Older brokers may be replicas until this call, so behave as they do, and write
    /// snapshots that they can restore.
    fn set_version(&mut self, _version: u32) {}
}

pub(crate) type Factory = Arc<dyn Fn() -> Box<dyn StateMachine> + Send + Sync>;

/// One call of [`Options::state_machine`](crate::Options::state_machine): which groups get which state machine.
#[derive(Clone)]
pub(crate) struct Binding {
    pub(crate) matches: Arc<dyn Fn(&str) -> bool + Send + Sync>,
    pub(crate) factory: Factory,
    pub(crate) version_of: fn(&[u8]) -> u32,
}

impl Binding {
    /// The binding that counts for a group.
    pub(crate) fn find<'a>(bindings: &'a [Binding], group: &str) -> Option<&'a Binding> {
        bindings.iter().find(|binding| (binding.matches)(group))
    }
}

/// The position of an [`Applier`] in its log.
#[derive(Clone, Copy, Default)]
pub(crate) struct Cursor {
    /// The offset of the next record that the applier takes.
    pub(crate) next: u64,
    pub(crate) phase: Phase,
    /// The end of the last complete snapshot, or the offset at which the applier began. No record before it is needed.
    pub(crate) snapshot: u64,
    pub(crate) is_snapshot_overdue: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The state is discarded before the next record is taken.
    #[default]
    New,
    /// The log does not begin at 0, so the applier skips commands until it has restored a snapshot.
    Restoring,
    Applying,
}

impl Cursor {
    pub(crate) fn at(start: u64) -> Cursor {
        Cursor {
            next: start,
            phase: Phase::New,
            snapshot: start,
            is_snapshot_overdue: false,
        }
    }
}

/// A request whose callback runs once the records below `end` are applied.
pub(crate) struct Waiter {
    pub(crate) end: u64,
    pub(crate) answer: Box<dyn FnOnce(&mut Applier) + Send>,
}

/// Runs the application's state machine of one replica. It does no I/O.
pub(crate) struct Applier {
    factory: Factory,
    pub(crate) machine: Box<dyn StateMachine>,
    pub(crate) cursor: Cursor,
    /// The waiting requests, ordered by their `end`.
    pub(crate) waiters: VecDeque<Waiter>,
    pub(crate) results: Results,
    assembly: Assembly,
    pub(crate) schedule: Schedule,
    /// The version of the application.
    own_version: u32,
    /// The highest version that the applied commands have needed.
    version: u32,
    pub(crate) waits: Waits,
    /// The commands that were applied since the runtime last took this count.
    pub(crate) applied: u64,
}

impl Applier {
    pub(crate) fn new(factory: Factory, own_version: u32) -> Applier {
        Applier {
            machine: factory(),
            factory,
            cursor: Cursor::default(),
            waiters: VecDeque::new(),
            results: Results::default(),
            assembly: Assembly::default(),
            schedule: Schedule::default(),
            own_version,
            version: 0,
            waits: Waits::default(),
            applied: 0,
        }
    }

    fn clear(&mut self) {
        self.machine = (self.factory)();
        self.results = Results::default();
        self.version = 0;
        self.waits = Waits::default();
    }

    /// Raises the state machine's version for a command or a snapshot, unless the program is too old for that.
    fn rise(&mut self, needed: u32) -> io::Result<()> {
        let own = self.own_version;
        if needed > own && !mutant!(AppliesNewerCommands) {
            return Err(io::Error::other(MachineFault::Outdated { needed, own }));
        }
        if needed > self.version {
            self.version = needed;
            self.machine.set_version(needed);
        }
        Ok(())
    }

    /// Applies or restores `records`, which begin at the cursor. Stops early when a snapshot has been restored, because
    /// the cursor then moves back to that snapshot's end.
    pub(crate) fn take(&mut self, records: impl IntoIterator<Item = Record>) -> io::Result<()> {
        if self.cursor.phase == Phase::New {
            self.clear();
            self.assembly = Assembly::default();
            self.schedule = Schedule::default();
            self.cursor.phase = if self.cursor.next == 0 {
                Phase::Applying
            } else {
                Phase::Restoring
            };
        }
        self.notify_waiters();
        let (phase, applied) = (self.cursor.phase, self.applied);
        for record in records {
            let (offset, header) = (self.cursor.next, record.header().unwrap_or_default());
            self.cursor.next += record.span();
            if header.content == Content::Snapshot {
                self.take_chunk(&record)?;
            } else if phase == Phase::Applying {
                self.rise(header.version)?;
                self.apply(offset, record);
            }
            self.notify_waiters();
            if self.cursor.phase != phase {
                break;
            }
        }
        if self.applied > applied {
            let changed = self.machine.changed_questions();
            self.waits.record_changes(changed, self.applied - applied);
        }
        Ok(())
    }

    /// Asks the state machine the waiting questions that are due, and wakes their callers.
    pub(crate) fn wake_callers(&mut self, now: Times) {
        self.waits.run(&*self.machine, now);
    }

    fn notify_waiters(&mut self) {
        while self.cursor.phase == Phase::Applying
            && let Some(waiter) = self
                .waiters
                .pop_front_if(|waiter| waiter.end <= self.cursor.next)
        {
            (waiter.answer)(self);
        }
    }

    fn apply(&mut self, first: u64, record: Record) {
        self.schedule.add_command(record.bytes());
        self.cursor.is_snapshot_overdue = self.schedule.is_overdue();
        let sequence = record.header().and_then(|header| header.sequence);
        for (offset, command) in (first..).zip(StoredBatch::of(first, record).records()) {
            let result = self.machine.apply(offset, command);
            self.applied += 1;
            self.results
                .insert(offset, sequence.map(|sequence| sequence.producer), result);
        }
    }

    fn take_chunk(&mut self, record: &Record) -> io::Result<()> {
        self.schedule.add_chunk(record.bytes());
        let Some(chunk) = self
            .assembly
            .accept(record)?
            .filter(|chunk| chunk.end >= self.cursor.snapshot)
        else {
            return Ok(());
        };
        if chunk.position == 0 {
            self.schedule.begin();
        }
        let is_restoring = self.cursor.phase == Phase::Restoring;
        if is_restoring {
            if chunk.position == 0 {
                self.clear();
                if !mutant!(RestoresWithoutVersion) {
                    self.rise(chunk.version)?;
                }
            }
            self.assembly.unparsed.extend_from_slice(&chunk.bytes);
            while let Some((index, piece)) = self.assembly.next_piece() {
                match index {
                    0 => self.results = Results::decode(piece)?,
                    _ => self.machine.restore(piece)?,
                }
            }
        }
        if chunk.is_last || !is_restoring && mutant!(TrimsBeforeSnapshotEnds) {
            self.schedule
                .complete(chunk.position + chunk.bytes.len() as u64);
            self.cursor.is_snapshot_overdue = false;
            self.cursor.snapshot = chunk.end;
            if is_restoring {
                self.cursor.next = chunk.end;
                self.cursor.phase = Phase::Applying;
            }
        }
        Ok(())
    }

    /// Takes a snapshot at the cursor, as the chunks that a leader appends.
    pub(crate) fn snapshot(&self) -> Chunks {
        Chunks::new(
            self.cursor.next,
            self.version,
            self.pieces(),
            self.schedule.unheld_bytes(),
        )
    }

    /// A view of the state with its results.
    pub(crate) fn pieces(&self) -> Snapshot {
        Box::new(
            std::iter::once(self.results.encode())
                .chain(self.machine.snapshot())
                .fuse(),
        )
    }
}
