//! Feeds a replica's committed records to its state machine, which runs on another thread, and deletes those that a
//! snapshot has replaced.

use super::node::reads::{Fetched, Read, Reader};
use super::replica::Replica;
use super::{Context, Core, Event, key, led};
use crate::cause::{MachineFault, Unavailable};
use crate::state_machine::Cursor;
use crate::{Error, Record, ShardId};

const FEED_BYTES: usize = 256 << 10;
/// A leader keeps up to this much for a follower that is behind, which would otherwise start over at each snapshot.
const KEPT_BYTES_MAX: u64 = if cfg!(test) { 16 << 10 } else { 64 << 20 };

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
    fn needed_by_followers(&self, context: &Context) -> Option<u64> {
        let behind = self.followers().filter(|progress| {
            self.assignment.has_replica_on(progress.member.node) && progress.is_live(context)
        });
        let needed = behind.map(|progress| progress.matched.unwrap_or(0)).min()?;
        (self.log.bytes(context) < KEPT_BYTES_MAX).then_some(needed)
    }

    pub(super) fn check_machine(&self) -> Result<(), Error> {
        if self.assignment.lineage.is_some() {
            return Err(Error::Invalid(
                "an elastic group cannot have a state machine".to_owned(),
            ));
        }
        if !self.machine.is_attached() {
            return Err(Error::Invalid(
                "the broker's options have no state machine for this group".to_owned(),
            ));
        }
        self.machine
            .check_ready(self.log.bounds())
            .map_err(Unavailable::error)
    }
}

impl Core {
    /// Returns whether a replica needs a new applier, which then calls [`Core::feed`] until that ends it.
    pub(crate) fn attach_machine(&mut self, id: ShardId) -> bool {
        let found = self.replicas.get_mut(&key(id));
        let free = found.filter(|replica| {
            replica.is_assigned
                && replica.assignment.lineage.is_none()
                && !replica.machine.is_attached()
        });
        free.map(|replica| replica.machine.attach()).is_some()
    }

    /// Reports the replica as failing, until its applier has advanced or has nothing to do.
    pub(crate) fn fail_machine(&mut self, id: ShardId, cause: MachineFault) -> Option<()> {
        let machine = self.replicas.get_mut(&key(id))?.machine.get_mut()?;
        if machine.fail(cause.clone()) {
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
        if !replica.is_assigned {
            replica.machine.detach();
        }
        let Some(machine) = replica.machine.get_mut() else {
            return Feed::End;
        };
        if !machine.resume(cursor, replica.log.start()) {
            fetched = None;
        }
        if fetched.is_none() {
            machine.begin_read(replica.log.committed());
        }
        let offsets = machine.advance(replica.log.committed());
        let needed = replica.needed_by_followers(context).unwrap_or(u64::MAX);
        replica
            .log
            .delete_before(cursor.snapshot.min(needed), context);
        let feed = if fetched.is_none()
            && !offsets.is_empty()
            && let Some(read) = replica.log.start_read(
                Reader::Client,
                offsets.start,
                FEED_BYTES,
                replica.assignment.shard.leader_epoch,
                context,
            ) {
            Feed::Fetch(read)
        } else {
            replica
                .log
                .read_fetched(
                    offsets,
                    FEED_BYTES,
                    fetched,
                    replica.assignment.shard.leader_epoch,
                    context,
                )
                .map_or(Feed::Unreadable, Feed::Records)
        };
        if matches!(feed, Feed::Unreadable)
            && replica.has_lost_records(context)
            && let Some(machine) = replica.machine.get_mut()
        {
            machine.fail(MachineFault::LostRecords);
        }
        replica.report_failure(context);
        feed
    }
}
