//! Replaces the log of a state machine without a moment in which the replica has no state.
//!
//! A follower that has to start over receives its leader's records in a second log of the storage. Once that log has a
//! whole snapshot and is synced, it is *installed*: the replica's own log is discarded, and gets the staged records.
//! A crash before that leaves the old log, and after it the installation begins again.

use super::{ReplicaLog, Tip, producers_at, reset};
use crate::auxiliary::{is_aliased, staged_id};
use crate::core::context::Context;
use crate::core::node::outbox::Lane;
use crate::core::node::reads::{Fetched, Read, Reader};
use crate::core::shard::machine::MachineSlot;
use crate::core::shard::pending::PendingAppends;
use crate::state_machine::Assembly;
use crate::storage::{bytes_of, end_of, numbered};
use crate::{Error, ProducerTable, Record, ShardId};

/// An installation copies about this many bytes at a time.
const INSTALL_BYTES: usize = 1 << 20;

/// A log that is to replace the replica's own.
pub(super) struct Staged {
    /// Tells the reads of this log from those of an earlier one.
    serial: u64,
    start: u64,
    tip: Tip,
    synced: Option<Tip>,
    syncing: Option<Tip>,
    step: Step,
}

enum Step {
    /// The log is whole once it has a snapshot, or all that the leader had committed at `goal`.
    Receiving { goal: u64, assembly: Assembly },
    /// The log is whole, and is installed once it is synced.
    Whole,
    /// The replica's own log gets the staged records.
    Installing,
    /// The next staged records are read in the background.
    Reading,
}

impl Staged {
    fn new(start: u64, tip: Tip, step: Step, context: &mut Context) -> Box<Staged> {
        Box::new(Staged {
            serial: context.next_sequence(),
            start,
            tip,
            synced: None,
            syncing: None,
            step,
        })
    }

    pub(super) fn begin_sync(&mut self) {
        self.syncing = Some(self.tip);
    }

    pub(super) fn finish_sync(&mut self) {
        self.synced = self.syncing.take();
    }

    /// Asserts that the durable end lies within the staged records.
    pub(super) fn assert_offsets(&self) {
        let synced_end = self.synced.map_or(self.start, |synced| synced.end);
        assert!([self.start, synced_end, self.tip.end].is_sorted());
    }
}

impl ReplicaLog {
    fn staged_id(&self) -> ShardId {
        staged_id(self.id)
    }

    /// Whether the storage can hold a staged log beside this one.
    pub(crate) fn can_stage(&self, context: &Context) -> bool {
        !is_aliased(&*context.storage, self.staged_id())
    }

    fn receiving(&self) -> Option<&Staged> {
        self.staged
            .as_deref()
            .filter(|staged| matches!(staged.step, Step::Receiving { .. }))
    }

    /// Whether the leader's records go to a staged log.
    pub(crate) fn is_staging(&self) -> bool {
        self.receiving().is_some()
    }

    /// Whether a whole staged log is replacing this one. The replica takes no records meanwhile.
    pub(crate) fn is_installing(&self) -> bool {
        self.staged.is_some() && !self.is_staging()
    }

    pub(super) fn staged_bytes(&self, context: &Context) -> u64 {
        self.staged
            .as_ref()
            .map_or(0, |_| context.storage.extent(self.staged_id()).bytes)
    }

    /// The offset of the next record that a follower takes from its leader.
    pub(crate) fn received_end(&self) -> u64 {
        self.receiving().map_or(self.end(), |staged| staged.tip.end)
    }

    /// The durable end that a follower reports, if it is known. No end of a whole staged log is reported, or else the
    /// follower could join the ISR while its own log is still the old one.
    pub(crate) fn reported_tip(&self) -> Option<Tip> {
        match self.staged.as_deref() {
            None => self.synced,
            Some(staged) if self.is_staging() => staged.synced,
            Some(staged) => Some(Tip {
                end: staged.start,
                epoch: 0,
            }),
        }
    }

    /// Begins to receive the leader's log from `start` on. `goal` is the leader's commit offset, and above `start`.
    pub(crate) fn begin_staging(
        &mut self,
        start: u64,
        producers: Option<ProducerTable>,
        goal: u64,
        context: &mut Context,
    ) -> Result<(), Error> {
        self.staged = None;
        let id = self.staged_id();
        self.call(context, |storage, _| reset(storage, id, start, producers))?;
        let step = Step::Receiving {
            goal,
            assembly: Assembly::default(),
        };
        self.staged = Some(Staged::new(
            start,
            Tip {
                end: start,
                epoch: 0,
            },
            step,
            context,
        ));
        context.syncs.request(self.id);
        Ok(())
    }

    /// Adds records to the staged log, up to the one that makes it whole.
    pub(crate) fn stage(&mut self, records: &[Record], context: &mut Context) -> Result<(), Error> {
        let id = self.staged_id();
        let Some(Staged {
            start,
            tip,
            step: Step::Receiving { goal, assembly },
            ..
        }) = self.staged.as_deref_mut()
        else {
            return Ok(());
        };
        let last = numbered(tip.end, records).position(|(offsets, record)| {
            offsets.end >= *goal || assembly.completes(record, *start)
        });
        let records = &records[..last.map_or(records.len(), |index| index + 1)];
        let tip = Tip {
            end: end_of(tip.end, records),
            epoch: records.last().map_or(tip.epoch, |last| last.epoch),
        };
        // After a failure, the assembly has seen records that the log lacks.
        self.call(context, |storage, _| storage.append(id, records))
            .inspect_err(|_| self.drop_staged(context))?;
        context.syncs.add_write(self.id, bytes_of(records));
        if let Some(staged) = &mut self.staged {
            staged.tip = tip;
            if last.is_some() {
                // The commit offset marks the staged log as whole after a restart.
                context.storage.commit(id, tip.end);
                staged.step = Step::Whole;
            }
        }
        Ok(())
    }

    /// Deletes a staged log that is not whole yet. It belongs to one leader, which may lack the rest after a change.
    pub(crate) fn cancel_staging(&mut self, context: &mut Context) {
        if self.is_staging() {
            self.drop_staged(context);
        }
    }

    /// Deletes the staged log, if there is one. If that fails, the next start deletes it.
    pub(crate) fn drop_staged(&mut self, context: &mut Context) {
        if self.staged.take().is_some() {
            let _ = context.storage.reset(self.staged_id(), 0);
            context.syncs.request(self.id);
        }
    }

    /// Takes up the staged log that the storage has after a restart: it is installed if it is whole and newer.
    pub(crate) fn resume_staged(&mut self, context: &mut Context) {
        let id = self.staged_id();
        let offsets = context.storage.extent(id).offsets;
        let is_whole = !offsets.is_empty() && context.storage.stored_commit(id) >= offsets.end;
        let epoch = is_whole
            .then(|| context.storage.epoch_at(id, offsets.end - 1).ok())
            .flatten();
        let tip = Tip {
            end: offsets.end,
            epoch: epoch.unwrap_or(0),
        };
        self.staged = Some(Staged::new(offsets.start, tip, Step::Whole, context));
        if epoch.is_none() || (tip.epoch, tip.end) <= (self.tip.epoch, self.tip.end) {
            self.drop_staged(context);
        }
    }

    /// Takes the next steps of an installation, with the result of its last background read, if any. Returns whether
    /// the installation has just ended. If a staged record is unreadable, it ends early, and the leader sends the rest.
    pub(crate) fn install(
        &mut self,
        mut fetched: Option<Fetched>,
        pending: &mut PendingAppends,
        machine: &mut MachineSlot,
        context: &mut Context,
    ) -> bool {
        let id = self.staged_id();
        let Some(staged) = self.staged.as_deref() else {
            return false;
        };
        let (reader, start, end) = (
            Reader::Installer(staged.serial),
            staged.start,
            staged.tip.end,
        );
        fetched.take_if(|fetched| fetched.reader != reader);
        match staged.step {
            Step::Whole if staged.synced == Some(staged.tip) => {
                let producers = producers_at(id, start, context);
                if self
                    .restart(start, producers, pending, machine, context)
                    .is_err()
                {
                    return false;
                }
            }
            Step::Installing => {}
            Step::Reading if fetched.is_some() => {}
            Step::Receiving { .. } | Step::Whole | Step::Reading => return false,
        }
        self.set_step(Step::Installing);
        while self.end() < end
            && !self.is_failing()
            && (fetched.is_some() || context.syncs.has_room(Lane::Bulk))
        {
            let offset = self.end();
            let read = if let Some(fetched) = fetched.take() {
                fetched.content
            } else if context.reads.is_enabled
                && let Some(content) = context.storage.start_read(id, offset, INSTALL_BYTES)
            {
                context.reads.queued.push(Read {
                    reader,
                    shard: self.id,
                    leader_epoch: 0,
                    offset,
                    cleanliness: self.cleanliness(),
                    content,
                });
                self.set_step(Step::Reading);
                return false;
            } else {
                context.storage.read(id, offset, INSTALL_BYTES)
            };
            let Some(records) = read.ok().filter(|records| !records.is_empty()) else {
                self.drop_staged(context);
                return true;
            };
            if self.write(&records, context).is_ok() {
                self.commit(self.end(), pending, context);
            }
        }
        let has_ended = self.end() >= end && self.is_synced();
        if has_ended {
            self.drop_staged(context);
        }
        has_ended
    }

    fn set_step(&mut self, step: Step) {
        if let Some(staged) = &mut self.staged {
            staged.step = step;
        }
    }
}
