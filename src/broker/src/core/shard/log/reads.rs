//! Reads from a replica's log. A read that fails marks the log as failing or corrupt.

use std::io::{self, ErrorKind};
use std::ops::Range;

use broker_log::compaction::clip_gaps;

use super::ReplicaLog;
use crate::cause::Unavailable;
use crate::core::context::Context;
use crate::core::node::reads::{Fetched, Read, Reader};
use crate::storage::{NO_RECORD, numbered};
use crate::{Error, Record};

impl ReplicaLog {
    /// A job that reads about `bytes` from `offset` on, if that would wait for the disk and the driver runs such jobs.
    pub(crate) fn start_read(
        &self,
        reader: Reader,
        offset: u64,
        bytes: usize,
        leader_epoch: u64,
        context: &mut Context,
    ) -> Option<Read> {
        if !context.reads.is_enabled {
            return None;
        }
        let job = context.storage.start_read(self.id, offset, bytes.max(1))?;
        Some(Read {
            reader,
            shard: self.id,
            leader_epoch,
            offset,
            cleanliness: self.cleanliness(),
            content: job,
        })
    }

    /// Reads about `bytes` of the records at `offsets` on this thread, and at least one unless the range is empty.
    pub(crate) fn read(
        &mut self,
        offsets: Range<u64>,
        bytes: usize,
        context: &mut Context,
    ) -> Result<Vec<Record>, Error> {
        self.read_unless_found(offsets, bytes, None, context)
    }

    /// Like [`ReplicaLog::read`], but takes the result of a background read, if there was one. After a failure, the
    /// storage is asked again on this thread, so that it locates corrupt records.
    pub(crate) fn read_fetched(
        &mut self,
        offsets: Range<u64>,
        bytes: usize,
        fetched: Option<Fetched>,
        leader_epoch: u64,
        context: &mut Context,
    ) -> Result<Vec<Record>, Error> {
        match fetched.filter(|_| !offsets.is_empty()) {
            Some(fetched) if !fetched.fits(offsets.start, leader_epoch) || fetched.is_void() => {
                Err(Unavailable::ReadDelayed.error())
            }
            fetched => self.read_unless_found(
                offsets,
                bytes,
                fetched.and_then(|fetched| fetched.content.ok()),
                context,
            ),
        }
    }

    fn read_unless_found(
        &mut self,
        offsets: Range<u64>,
        bytes: usize,
        found: Option<Vec<Record>>,
        context: &mut Context,
    ) -> Result<Vec<Record>, Error> {
        if offsets.is_empty() {
            return Ok(Vec::new());
        }
        let read = match found.map_or_else(
            || context.storage.read(self.id, offsets.start, bytes.max(1)),
            Ok,
        ) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return Err(Unavailable::ReadDelayed.error());
            }
            Ok(records) if records.is_empty() => Err(io::Error::other(NO_RECORD)),
            read => read,
        };
        let mut records = self.call(context, |_, _| read)?;
        let wanted = numbered(offsets.start, &records)
            .take_while(|(own, _)| own.start < offsets.end)
            .count();
        records.truncate(wanted);
        // A first gap keeps its beginning, because `offsets.start` may lie within a batch on other replicas.
        clip_gaps(&mut records, 0..offsets.end);
        Ok(records)
    }

    /// The leader epoch of the record at `offset`, which exists.
    pub(crate) fn epoch_at(&mut self, offset: u64, context: &mut Context) -> Result<u64, Error> {
        self.call(context, |storage, id| storage.epoch_at(id, offset))
    }

    /// The offset of the first record with an epoch above `epoch`, or else the end.
    pub(crate) fn end_of_epoch(&mut self, epoch: u64, context: &mut Context) -> Result<u64, Error> {
        let mut unknown = self.start..self.end();
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            if self.epoch_at(middle, context)? <= epoch {
                unknown.start = middle + 1;
            } else {
                unknown.end = middle;
            }
        }
        Ok(unknown.start)
    }

    /// Where the batch that contains `offset` begins, or else `offset`. This may wait for the disk, and is needed only
    /// after an unclean election in a sealed shard.
    pub(crate) fn batch_start(&self, offset: u64, context: &mut Context) -> u64 {
        if !(self.start..self.end()).contains(&offset) || !self.has_had_batches(context) {
            return offset;
        }
        let records = context.storage.read(self.id, offset, 1).unwrap_or_default();
        let header = records.first().and_then(Record::header);
        header.map_or(offset, |header| header.offset)
    }
}
