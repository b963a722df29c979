//! Turns the records that the log has returned for a read into those that a client gets.

use super::event::Batch;
use crate::{Error, Record, StoredBatch};

impl Batch {
    /// Decodes the records that the log has returned for a read at `offset`.
    pub(crate) fn into_batches(self, mut offset: u64) -> Batch<StoredBatch> {
        let batches = self.records.into_iter().map(|record| {
            let batch = StoredBatch::of(offset, record);
            offset = batch.offsets.end;
            batch
        });
        Batch {
            records: batches.collect(),
            committed: self.committed,
            is_last: self.is_last,
        }
    }

    /// Expands the records that the log has returned for a read at `offset` to one record for each offset. Stops after
    /// about `bytes`, or before the first opaque batch.
    pub(crate) fn unpack(self, offset: u64, bytes: usize) -> Result<Batch, Error> {
        if !self.records.iter().any(|record| record.is_batch) {
            return Ok(self);
        }
        let Batch {
            records: batches,
            committed,
            is_last,
        } = self.into_batches(offset);
        let first = batches[0].offsets.clone();
        let mut taken_bytes = 0;
        let records: Vec<Record> = batches
            .into_iter()
            .take_while(|batch| {
                batch.offsets.start + batch.values.len() as u64 == batch.offsets.end
            })
            .flat_map(StoredBatch::records)
            .skip((offset - first.start) as usize)
            .take_while(|record| {
                let has_room = taken_bytes < bytes.max(1) as u64;
                taken_bytes += record.bytes();
                has_room
            })
            .collect();
        if records.is_empty() {
            return Err(Error::Invalid(format!(
                "the offsets {first:?} are an opaque batch, which needs `read_batches`"
            )));
        }
        Ok(Batch {
            is_last: is_last && offset + records.len() as u64 == committed.end,
            records,
            committed,
        })
    }
}
