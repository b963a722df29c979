//! What the core knows of a replica's state machine. The machine itself runs on another thread, in an applier that
//! fetches the committed records.

use std::ops::Range;

use super::Bounds;
use crate::ShardId;
use crate::cause::{MachineFault, Unavailable};
use crate::core::condition::Warning;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::state_machine::{Cursor, Phase};
use mutants::mutant;

/// Requests are refused while this many committed records are not applied.
const BACKLOG_MAX: u64 = 16_384;
/// A follower has caught up once it applies all committed records within this time.
const CAUGHT_UP_MS: u64 = 1_000;

/// A replica's place for a state machine, which is empty unless an applier is attached.
#[derive(Default)]
pub(crate) struct MachineSlot(Option<Box<Machine>>);

/// The state machines of all replicas, for the metrics.
#[derive(Clone, Copy, Default)]
pub(crate) struct Machines {
    pub(crate) running: u64,
    pub(crate) rebuilding: u64,
    pub(crate) failing: u64,
    /// The committed records that have yet to be applied.
    pub(crate) backlog: u64,
}

/// The progress of an attached applier.
#[derive(Default)]
pub(crate) struct Machine {
    /// Whether the applier's state belongs to this log.
    is_current: bool,
    /// The end of the records that the state contains.
    applied: u64,
    /// The cursor that the applier has last passed in.
    cursor: Cursor,
    /// The commit offset when the running read began. Later records may have been replaced since.
    readable: u64,
    failure: Option<MachineFault>,
    catch_up: CatchUp,
}

/// Whether a state machine is close enough to the end of its log for the replica to take over as the leader.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum CatchUp {
    #[default]
    Restoring,
    /// The machine has been applying the records below `end` since `since_ms`.
    Applying {
        end: u64,
        since_ms: u64,
    },
    Done,
}

/// A replica's place in the ISR, which decides when its state machine has caught up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IsrStatus {
    Leader,
    InSync,
    /// The replica may get records much faster than they were written.
    OutOfSync,
}

impl Machine {
    /// Takes the applier's cursor. If the log no longer continues the applier's state, this moves the cursor to the
    /// log's start and returns false.
    pub(crate) fn resume(&mut self, cursor: &mut Cursor, log_start: u64) -> bool {
        let continues = std::mem::replace(&mut self.is_current, true) && cursor.next >= log_start;
        if !continues {
            *cursor = Cursor::at(log_start);
        }
        self.cursor = *cursor;
        continues
    }

    /// Lets the read that begins now return the records below `committed`.
    pub(crate) fn begin_read(&mut self, committed: u64) {
        self.readable = committed;
    }

    /// Records how far the applier is, and returns the offsets that it may read next. An applier that has advanced or
    /// has nothing to do has recovered from its failure.
    pub(crate) fn advance(&mut self, committed: u64) -> Range<u64> {
        let Cursor { next, phase, .. } = self.cursor;
        if phase == Phase::Applying && (next > self.applied || next == committed) {
            self.applied = next;
            self.failure = None;
        }
        next..self.readable
    }

    /// Follows the applier as it catches up with the commit offset.
    pub(crate) fn track(&mut self, committed: u64, status: IsrStatus, now_ms: u64) {
        let Cursor { next, phase, .. } = self.cursor;
        let round = CatchUp::Applying {
            end: committed,
            since_ms: now_ms,
        };
        self.catch_up = match self.catch_up {
            _ if phase != Phase::Applying => CatchUp::Restoring,
            _ if next >= committed => CatchUp::Done,
            CatchUp::Applying { end, .. } if next < end => self.catch_up,
            // A leader's backlog is its clients' doing.
            CatchUp::Applying { since_ms, .. }
                if status == IsrStatus::Leader || now_ms < since_ms + CAUGHT_UP_MS =>
            {
                CatchUp::Done
            }
            CatchUp::Done if status != IsrStatus::OutOfSync => CatchUp::Done,
            CatchUp::Restoring | CatchUp::Applying { .. } | CatchUp::Done => round,
        };
    }

    /// Records a failure, and returns whether the machine had none.
    pub(crate) fn fail(&mut self, cause: MachineFault) -> bool {
        self.failure.replace(cause).is_none()
    }
}

impl MachineSlot {
    pub(crate) fn is_attached(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn attach(&mut self) {
        self.0 = Some(Box::default());
    }

    pub(crate) fn detach(&mut self) {
        self.0 = None;
    }

    pub(crate) fn get_mut(&mut self) -> Option<&mut Machine> {
        self.0.as_deref_mut()
    }

    /// Whether the shard's log is that of a state machine, even if this program has none for it. Only a snapshot may
    /// replace the records of such a log.
    pub(crate) fn has_state(&self, id: ShardId, context: &Context) -> bool {
        let table = || context.storage.producers(id);
        self.is_attached() || table().is_some_and(|table| table.has_state)
    }

    /// Has the applier start over, because the log was discarded.
    pub(crate) fn discard_state(&mut self, id: ShardId, context: &mut Context) {
        if let Some(machine) = &mut self.0 {
            machine.is_current = false;
            machine.cursor = Cursor::default();
            machine.catch_up = CatchUp::Restoring;
            context.events.push(Event::Advanced(id));
        }
    }

    /// Whether the applier has yet to find the snapshot that replaces the log's first records.
    pub(crate) fn is_restoring(&self, log: Bounds) -> bool {
        let machine = self.0.as_ref();
        log.start > 0 && machine.is_some_and(|machine| machine.cursor.phase != Phase::Applying)
    }

    /// Whether the applier has read the whole log without finding that snapshot. Such a log is an unfinished copy, and
    /// worth less than any other.
    pub(crate) fn lacks_snapshot(&self, log: Bounds) -> bool {
        let machine = self.0.as_ref();
        self.is_restoring(log) && machine.is_some_and(|machine| machine.cursor.next == log.end)
    }

    /// Whether the replica could not serve as the leader yet, because its machine is far from the end of its log.
    pub(crate) fn is_rebuilding(&self, log: Bounds) -> bool {
        log.committed > 0
            && self
                .0
                .as_ref()
                .is_some_and(|machine| machine.catch_up != CatchUp::Done)
            && !mutant!(HidesRebuilding)
    }

    /// Why the applier cannot go on, if that is so.
    pub(crate) fn failure(&self) -> Option<MachineFault> {
        self.0.as_ref()?.failure.clone()
    }

    /// Why the machine cannot serve on a leader. A follower without a snapshot is merely still being copied.
    pub(crate) fn failure_as_leader(&self, log: Bounds) -> Option<MachineFault> {
        let incomplete = self.lacks_snapshot(log).then_some(MachineFault::NoSnapshot);
        self.failure().or(incomplete)
    }

    /// How many committed records the machine has yet to apply.
    pub(crate) fn backlog(&self, log: Bounds) -> u64 {
        let applied = self
            .0
            .as_ref()
            .map(|machine| machine.applied.max(log.start));
        applied.map_or(0, |applied| log.committed.saturating_sub(applied))
    }

    fn is_behind(&self, log: Bounds) -> bool {
        self.backlog(log) > BACKLOG_MAX
    }

    pub(crate) fn warning(&self, log: Bounds) -> Option<Warning> {
        if self.0.as_ref()?.cursor.is_snapshot_overdue {
            return Some(Warning::SnapshotOverdue);
        }
        self.is_behind(log).then_some(Warning::MachineBehind)
    }

    /// Checks that a leader's machine can take a command or a query now.
    pub(crate) fn check_ready(&self, log: Bounds) -> Result<(), Unavailable> {
        match self.failure_as_leader(log) {
            Some(cause) => Err(Unavailable::MachineFailing(cause)),
            None if self.is_behind(log) => Err(Unavailable::MachineBehind),
            None => Ok(()),
        }
    }
}
