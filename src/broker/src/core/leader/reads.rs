//! Clients' reads. They return committed records only, and never an end below one that any leader has acknowledged.

use std::ops::Range;

use super::{Leader, Leading};
use crate::Error;
use crate::cause::Unavailable;
use crate::core::event::Batch;
use crate::core::node::reads::{Fetched, Read, Reader};
use crate::core::shard::log::ReplicaLog;
use crate::storage::{bytes_of, end_of};
use mutants::mutant;

impl Leader {
    /// The offsets that can be read, once this leader has committed all that an earlier leader may have.
    pub(crate) fn committed_offsets(&self, log: &ReplicaLog) -> Result<Range<u64>, Error> {
        if log.committed() < self.earlier_commit_max {
            return Err(Unavailable::CommitOffsetUnknown.error());
        }
        Ok(log.readable_start()..log.committed())
    }
}

impl Leading<'_> {
    /// The offsets that can be read. See [`Leader::committed_offsets`].
    pub(crate) fn committed_offsets(&self) -> Result<Range<u64>, Error> {
        self.leader.committed_offsets(self.log)
    }

    /// The job for a client's read at `offset`, if that read would wait for the disk.
    pub(crate) fn start_read(&mut self, offset: u64, bytes: usize) -> Option<Read> {
        if !(self.log.readable_start()..self.log.committed()).contains(&offset) {
            return None;
        }
        let epoch = self.assignment.shard.leader_epoch;
        self.log
            .start_read(Reader::Client, offset, bytes, epoch, self.context)
    }

    /// Reads about `bytes` of committed records. `fetched` is the result of [`Leading::start_read`], if any.
    pub(crate) fn read(
        &mut self,
        offset: u64,
        bytes: usize,
        fetched: Option<Fetched>,
    ) -> Result<Batch, Error> {
        // Records that are known to be committed can be read before the true commit offset is known.
        let committed = if (self.log.floor()..self.log.committed()).contains(&offset) {
            self.log.readable_start()..self.log.committed()
        } else {
            self.committed_offsets()?
        };
        if !(committed.start..=committed.end).contains(&offset) {
            return Err(Error::OutOfRange(committed));
        }
        self.traffic.requests += 1;
        let end = if mutant!(ReadsUncommitted) {
            self.log.end()
        } else {
            committed.end
        };
        let epoch = self.assignment.shard.leader_epoch;
        let marks = self.log.marks();
        // A background read may have values that a pass has removed since.
        let (fetched_clean, _) = fetched
            .as_ref()
            .map_or(self.log.cleanliness(), |fetched| fetched.cleanliness);
        let records = self
            .log
            .read_fetched(offset..end, bytes, fetched, epoch, self.context)?;
        self.traffic.bytes_out += bytes_of(&records);
        self.context.totals.read.add(&records);
        Ok(Batch {
            is_last: self.assignment.sealed_end() == Some(end_of(offset, &records)),
            records,
            committed,
            clean_end: marks.clean.min(fetched_clean),
            expired_end: marks.expired,
        })
    }

    /// The committed offsets from `from` on that a lookup of the time `time_ms` has yet to read.
    pub(crate) fn seek(&mut self, from: u64, time_ms: u64) -> Result<Range<u64>, Error> {
        let committed = self.committed_offsets()?;
        let from = from.max(committed.start);
        let found = self.context.storage.seek(self.log.id(), from, time_ms);
        let found = found
            .ok_or_else(|| Error::Invalid("a lookup by time needs a log with `seek`".to_owned()))?;
        Ok(found.max(from)..committed.end)
    }
}
