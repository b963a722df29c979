//! Turns the records that the log has returned for a read into those that a client gets.

use broker_log::compaction::is_gap;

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
            clean_end: self.clean_end,
            expired_end: self.expired_end,
        }
    }

    /// Expands the records that the log has returned for a read at `offset` to one record for each offset. Stops after
    /// about `bytes`, or before the first opaque batch or removed record.
    pub(crate) fn unpack(self, offset: u64, bytes: usize) -> Result<Batch, Error> {
        if !self.records.iter().any(|record| record.is_batch) {
            return Ok(self);
        }
        let begins_with_gap = self.records.first().is_some_and(is_gap);
        let Batch {
            records: batches,
            committed,
            is_last,
            clean_end,
            expired_end,
        } = self.into_batches(offset);
        let mut taken_bytes = 0;
        let plain = batches.iter().take_while(|batch| !batch.is_opaque());
        let entries = plain.flat_map(|batch| batch.entries().map(move |entry| (batch, entry)));
        let records: Vec<Record> = entries
            .skip_while(|(_, (own, _))| *own < offset)
            .zip(offset..)
            .take_while(|((_, (own, _)), expected)| own == expected)
            .map(|((batch, (_, value)), _)| Record::new(batch.epoch, batch.time_ms, value.clone()))
            .take_while(|record| {
                let has_room = taken_bytes < bytes.max(1) as u64;
                taken_bytes += record.bytes();
                has_room
            })
            .collect();
        if records.is_empty() {
            let offsets = &batches[0].offsets;
            return Err(Error::Invalid(
                if begins_with_gap || batches[0].is_thinned() {
                    format!(
                        "compaction has removed the record at offset {offset}; `read_batches` reads past such gaps"
                    )
                } else {
                    format!(
                        "the offsets {offsets:?} are an opaque batch, which needs `read_batches`"
                    )
                },
            ));
        }
        Ok(Batch {
            is_last: is_last && offset + records.len() as u64 == committed.end,
            records,
            committed,
            clean_end,
            expired_end,
        })
    }
}
