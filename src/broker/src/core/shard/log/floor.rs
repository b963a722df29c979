//! The *floor* of a log: the offset before which an application has deleted the records.
//!
//! A storage deletes only whole batches, and may keep more. So clients read from the floor on, wherever the stored
//! records begin. The storage keeps the floor as the start of a second, empty log, which needs no new format.

use super::ReplicaLog;
use crate::auxiliary::{floor_id, is_aliased};
use crate::core::context::Context;
use crate::core::key::key;
use crate::{Error, ShardId};

#[derive(Default)]
pub(super) struct Floor {
    offset: u64,
    /// As much of `offset` as the running sync makes durable.
    syncing: u64,
    /// As much of `offset` as is known to be durable.
    synced: u64,
}

impl Floor {
    pub(super) fn open(id: ShardId, context: &Context) -> Floor {
        if !context.storage.keeps_auxiliary_logs() && !context.floored.contains(&key(id)) {
            return Floor::default();
        }
        Floor {
            offset: context.storage.extent(floor_id(id)).offsets.end,
            ..Floor::default()
        }
    }

    pub(super) fn begin_sync(&mut self) {
        self.syncing = self.offset;
    }

    pub(super) fn finish_sync(&mut self) {
        self.synced = self.syncing;
    }

    pub(super) fn assert_invariants(&self) {
        assert!([self.synced, self.syncing, self.offset].is_sorted());
    }
}

impl ReplicaLog {
    pub(crate) fn floor(&self) -> u64 {
        self.floor.offset
    }

    pub(crate) fn synced_floor(&self) -> u64 {
        self.floor.synced
    }

    /// The first offset that clients can read.
    pub(crate) fn readable_start(&self) -> u64 {
        self.start.max(self.floor.offset.min(self.committed))
    }

    /// Raises the floor to `offset`, as far as the records are committed. That becomes durable with the next sync.
    pub(crate) fn raise_floor(&mut self, offset: u64, context: &mut Context) -> Result<(), Error> {
        let offset = offset.min(self.committed);
        if offset > self.floor.offset {
            let has_floor = context.floored.contains(&key(self.id));
            if !has_floor && is_aliased(&*context.storage, floor_id(self.id)) {
                return Err(Error::Invalid(
                    "a deletion needs a log that stores all 32 bits of a shard's number".to_owned(),
                ));
            }
            self.store_floor(offset, context)?;
            self.floor.offset = offset;
        }
        Ok(())
    }

    /// Lowers the floor to the end of a log that was cut, so that it hides no new record.
    pub(super) fn clamp_floor(&mut self, context: &mut Context) {
        let end = self.tip.end;
        if self.floor.offset > end {
            self.floor = Floor {
                offset: end,
                syncing: self.floor.syncing.min(end),
                synced: self.floor.synced.min(end),
            };
            // The log records a failure.
            let _ = self.store_floor(end, context);
        }
    }

    fn store_floor(&mut self, offset: u64, context: &mut Context) -> Result<(), Error> {
        context.floored.insert(key(self.id));
        context.syncs.request(self.id);
        self.call(context, |storage, id| storage.reset(floor_id(id), offset))
    }
}
