//! Feeds a replica's committed records to its state machine, which runs on another thread, and deletes those that a
//! snapshot has replaced.

use super::condition::Warning;
use super::node::reads::{Fetched, Read, Reader};
use super::replica::Replica;
use super::{Context, Core, Event, key, led};
use crate::cause::{MachineFault, Unavailable};
use crate::state_machine::{Cursor, Phase};
use crate::{Error, Record, ShardId};

const FEED_BYTES: usize = 256 << 10;
/// Requests are refused while this many committed records are not applied.
const BACKLOG_MAX: u64 = 16_384;
/// A leader keeps up to this much for a follower that is behind, which would otherwise start over at each snapshot.
const KEPT_BYTES_MAX: u64 = if cfg!(test) { 16 << 10 } else { 64 << 20 };

/// What the core knows of a state machine.
#[derive(Default)]
pub(super) struct Machine {
    /// Whether the applier's state belongs to this log.
    is_current: bool,
    applied: u64,
    cursor: Cursor,
    /// The commit offset when the running read began. Later records may have been replaced since.
    readable: u64,
    failure: Option<MachineFault>,
}

/// What an applier does next.
pub(crate) enum Feed {
    /// The replica has left this broker.
    End,
    /// Run this, and ask again with its result.
    Fetch(Read),
    /// Empty if it has all that is committed.
    Records(Vec<Record>),
    /// Ask again after a pause.
    Unreadable,
}

impl Replica {
    /// Also if this program has no state machine for it.
    pub(super) fn has_state(&self, context: &Context) -> bool {
        self.machine.is_some()
            || context
                .storage
                .producers(self.id)
                .is_some_and(|table| table.has_state)
    }

    pub(super) fn discard_state(&mut self, context: &mut Context) {
        if let Some(machine) = &mut self.machine {
            machine.is_current = false;
            machine.cursor = Cursor::default();
            context.events.push(Event::Advanced(self.id));
        }
    }

    pub(super) fn machine_failure(&self) -> Option<MachineFault> {
        let is_incomplete = self.lacks_snapshot() && self.leader.is_some();
        self.machine
            .as_ref()?
            .failure
            .clone()
            .or(is_incomplete.then_some(MachineFault::NoSnapshot))
    }

    /// The applier's cursor, while it has yet to find the snapshot that replaces the first records.
    pub(super) fn restoring(&self) -> Option<Cursor> {
        Some(self.machine.as_ref()?.cursor)
            .filter(|cursor| self.start > 0 && cursor.phase != Phase::Applying)
    }

    /// Such a log is an unfinished copy, and worth less than any other.
    pub(super) fn lacks_snapshot(&self) -> bool {
        self.restoring()
            .is_some_and(|cursor| cursor.next == self.tip.end)
    }

    fn needed_by_followers(&self, context: &Context) -> Option<u64> {
        let behind = self.followers().filter(|progress| {
            self.has_replica_on(progress.member.node) && progress.is_live(context)
        });
        let needed = behind.map(|progress| progress.matched.unwrap_or(0)).min()?;
        (context.storage.extent(self.id).bytes < KEPT_BYTES_MAX).then_some(needed)
    }

    fn is_machine_behind(&self) -> bool {
        self.machine
            .as_ref()
            .is_some_and(|machine| self.committed > machine.applied.max(self.start) + BACKLOG_MAX)
    }

    pub(super) fn machine_warning(&self) -> Option<Warning> {
        if self.machine.as_ref()?.cursor.is_snapshot_overdue {
            return Some(Warning::SnapshotOverdue);
        }
        self.is_machine_behind().then_some(Warning::MachineBehind)
    }

    pub(super) fn check_machine(&self) -> Result<(), Error> {
        if self.lineage.is_some() {
            return Err(Error::Invalid(
                "an elastic group cannot have a state machine".to_owned(),
            ));
        }
        if self.machine.is_none() {
            return Err(Error::Invalid(
                "the broker's options have no state machine for this group".to_owned(),
            ));
        }
        let trouble = self
            .machine_failure()
            .map(Unavailable::MachineFailing)
            .or(self
                .is_machine_behind()
                .then_some(Unavailable::MachineBehind));
        trouble.map_or(Ok(()), |cause| Err(cause.error()))
    }
}

impl Core {
    /// Returns whether a replica needs a new applier, which then calls [`Core::feed`] until that ends it.
    pub(crate) fn attach_machine(&mut self, id: ShardId) -> bool {
        let found = self.replicas.get_mut(&key(id));
        let free = found.filter(|replica| {
            replica.is_assigned && replica.lineage.is_none() && replica.machine.is_none()
        });
        free.map(|replica| replica.machine = Some(Box::default()))
            .is_some()
    }

    /// Reports the replica as failing, until its applier has advanced or has nothing to do.
    pub(crate) fn fail_machine(&mut self, id: ShardId, cause: MachineFault) -> Option<()> {
        let machine = self.replicas.get_mut(&key(id))?.machine.as_mut()?;
        if machine.failure.replace(cause.clone()).is_none() {
            self.context
                .events
                .push(Event::Warning(id, cause.to_string()));
        }
        Some(())
    }

    /// What the state machine must have applied for a linearizable read.
    pub(crate) fn read_barrier(&mut self, id: ShardId, has_lease: bool) -> Result<u64, Error> {
        let replica = led(&mut self.replicas, id, has_lease)?;
        replica.check_machine()?;
        Ok(replica.committed_offsets()?.end)
    }

    /// Takes an applier's progress. It starts over if the log no longer continues its state.
    pub(crate) fn feed(
        &mut self,
        id: ShardId,
        cursor: &mut Cursor,
        mut fetched: Option<Fetched>,
    ) -> Feed {
        let context = &mut self.context;
        let Some(replica) = self.replicas.get_mut(&key(id)) else {
            return Feed::End;
        };
        let Some(mut machine) = replica.machine.take().filter(|_| replica.is_assigned) else {
            return Feed::End;
        };
        if !std::mem::replace(&mut machine.is_current, true) || cursor.next < replica.start {
            *cursor = Cursor::at(replica.start);
            fetched = None;
        }
        machine.cursor = *cursor;
        let needed = replica.needed_by_followers(context).unwrap_or(u64::MAX);
        replica.delete_before(cursor.snapshot.min(needed), context);
        if fetched.is_none() {
            machine.readable = replica.committed;
        }
        if cursor.phase == Phase::Applying
            && (cursor.next > machine.applied || cursor.next == replica.committed)
        {
            machine.applied = cursor.next;
            machine.failure = None;
        }
        let offsets = cursor.next..machine.readable;
        let feed = if fetched.is_none()
            && !offsets.is_empty()
            && let Some(read) =
                replica.start_read(Reader::Client, offsets.start, FEED_BYTES, context)
        {
            Feed::Fetch(read)
        } else {
            replica
                .read(offsets, FEED_BYTES, fetched, context)
                .map_or(Feed::Unreadable, Feed::Records)
        };
        if matches!(feed, Feed::Unreadable) && replica.has_lost_records(context) {
            machine.failure = Some(MachineFault::LostRecords);
        }
        replica.machine = Some(machine);
        feed
    }
}
