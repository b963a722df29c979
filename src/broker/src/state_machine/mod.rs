//! A state that each replica derives from its shard's log.
//!
//! The leader writes snapshots into that same log, in chunks between the commands. They are thus synced, replicated,
//! throttled and repaired like any record. Once a replica has passed the last chunk, it deletes the records that the
//! snapshot covers. A log that does not begin at 0 is read twice: for its first snapshot, and for the later commands.

mod chunks;
mod results;

use std::any::Any;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::Content;
use crate::core::mistake;
use crate::{Record, StoredBatch};
use chunks::Assembly;
pub(crate) use chunks::Chunks;
use results::Results;

/// A snapshot is due after this many bytes of commands, and after this many times the size of the last one.
const SNAPSHOT_BYTES: u64 = if cfg!(test) { 2 << 10 } else { 1 << 20 };
const SNAPSHOT_FACTOR: u64 = 2;
/// Snapshots count as overdue once the commands since the last complete one take this many snapshot intervals.
const OVERDUE_FACTOR: u64 = 64;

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

    /// A view of the current state. The shard waits for this call, so leave the encoding to the iterator.
    fn snapshot(&self) -> Snapshot;

    /// Restores one piece of a snapshot. A new state machine gets all pieces in order before any other call. The
    /// snapshot may come from another version of your program.
    fn restore(&mut self, piece: Bytes) -> io::Result<()>;
}

pub(crate) type Factory = Arc<dyn Fn() -> Box<dyn StateMachine> + Send + Sync>;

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
    /// The size of the last complete snapshot.
    snapshot_bytes: u64,
    /// The size of the commands since the last snapshot began, which decides when the next one is due.
    command_bytes: u64,
    /// The size of the commands since the last snapshot was completed, which decides when snapshots are overdue.
    uncovered_bytes: u64,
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
            snapshot_bytes: 0,
            command_bytes: 0,
            uncovered_bytes: 0,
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
        self.command_bytes += record.bytes();
        self.uncovered_bytes += record.bytes();
        self.cursor.is_snapshot_overdue =
            self.uncovered_bytes > OVERDUE_FACTOR * self.snapshot_interval();
        let sequence = record.header().and_then(|header| header.sequence);
        for (offset, command) in (first..).zip(StoredBatch::of(first, record).records()) {
            let result = self.machine.apply(offset, command);
            self.results
                .insert(offset, sequence.map(|sequence| sequence.producer), result);
        }
    }

    fn take_chunk(&mut self, record: &Record) -> io::Result<()> {
        let Some(chunk) = self
            .assembly
            .accept(record)?
            .filter(|chunk| chunk.end >= self.cursor.snapshot)
        else {
            return Ok(());
        };
        if chunk.position == 0 {
            self.command_bytes = 0;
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
        if chunk.is_last || !is_restoring && mistake!(TrimsBeforeSnapshotEnds) {
            self.snapshot_bytes = chunk.position + chunk.bytes.len() as u64;
            self.uncovered_bytes = 0;
            self.cursor.is_snapshot_overdue = false;
            self.cursor.snapshot = chunk.end;
            if is_restoring {
                self.cursor.next = chunk.end;
                self.cursor.phase = Phase::Applying;
            }
        }
        Ok(())
    }

    fn snapshot_interval(&self) -> u64 {
        SNAPSHOT_BYTES.max(SNAPSHOT_FACTOR * self.snapshot_bytes)
    }

    pub(crate) fn is_snapshot_due(&self) -> bool {
        self.cursor.phase == Phase::Applying && self.command_bytes >= self.snapshot_interval()
    }

    /// Takes a snapshot at the cursor, as the batches that a leader appends, each after the commit of the previous one.
    pub(crate) fn snapshot(&mut self) -> Chunks {
        self.command_bytes = 0;
        let pieces = std::iter::once(self.results.encode()).chain(self.machine.snapshot());
        Chunks::new(self.cursor.next, Box::new(pieces.fuse()))
    }
}
