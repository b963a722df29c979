//! A state that each replica derives from its shard's log.
//!
//! The leader writes snapshots into that same log, in chunks between the commands. They are thus synced, replicated,
//! throttled and repaired like any record. Once a replica has passed the last chunk, it deletes the records that the
//! snapshot covers. A log that does not begin at 0 is read twice: for its first snapshot, and for the later commands.

mod chunks;
mod results;
mod schedule;

use std::any::Any;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::Content;
use crate::core::mutant;
use crate::{Record, StoredBatch};
pub(crate) use chunks::{Assembly, Chunks, NewChunk, Part};
use results::Results;
use schedule::Schedule;
pub(crate) use schedule::{Due, exceeds};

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

    /// Restores one piece of a snapshot. A new state machine gets all pieces in order before any other call. The
    /// snapshot may come from another version of your program.
    fn restore(&mut self, piece: Bytes) -> io::Result<()>;

    /// Answers a question of [`Anywhere::ask`](crate::Anywhere::ask) on the leader, while the shard's commands wait.
    /// `None` refuses a question that this version does not understand.
    fn ask(&self, _question: Bytes) -> Option<Bytes> {
        None
    }
}

pub(crate) type Factory = Arc<dyn Fn() -> Box<dyn StateMachine> + Send + Sync>;

/// One call of [`Options::state_machine`](crate::Options::state_machine): which groups get which state machine.
#[derive(Clone)]
pub(crate) struct Binding {
    pub(crate) matches: Arc<dyn Fn(&str) -> bool + Send + Sync>,
    pub(crate) factory: Factory,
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
    pub(crate) answer: Box<dyn FnOnce(&Applier) + Send>,
}

/// Runs the builder's state machine of one replica. It does no I/O.
pub(crate) struct Applier {
    factory: Factory,
    pub(crate) machine: Box<dyn StateMachine>,
    pub(crate) cursor: Cursor,
    /// The waiting requests, ordered by their `end`.
    pub(crate) waiters: VecDeque<Waiter>,
    pub(crate) results: Results,
    assembly: Assembly,
    pub(crate) schedule: Schedule,
}

impl Applier {
    pub(crate) fn new(factory: Factory) -> Applier {
        Applier {
            machine: factory(),
            factory,
            cursor: Cursor::default(),
            waiters: VecDeque::new(),
            results: Results::default(),
            assembly: Assembly::default(),
            schedule: Schedule::default(),
        }
    }

    fn clear(&mut self) {
        self.machine = (self.factory)();
        self.results = Results::default();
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
        let phase = self.cursor.phase;
        for record in records {
            let offset = self.cursor.next;
            self.cursor.next += record.span();
            if record
                .header()
                .is_some_and(|header| header.content == Content::Snapshot)
            {
                self.take_chunk(&record)?;
            } else if phase == Phase::Applying {
                self.apply(offset, record);
            }
            self.notify_waiters();
            if self.cursor.phase != phase {
                break;
            }
        }
        Ok(())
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
