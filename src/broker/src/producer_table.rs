//! The producer state of a shard, by which the shard appends each batch once and in order.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::RangeInclusive;

use bytes::{Buf, BufMut};
use prost::encoding::{decode_varint, encode_varint};

use crate::batch::Content;
use crate::core::mistake;
use crate::{Appended, BATCHES_IN_FLIGHT_MAX, Error, Record, Sequence};

/// How many producers a sweep keeps. It evicts those whose last batch is the oldest.
const PRODUCERS_MAX: usize = if cfg!(test) { 16 } else { 10_000 };
/// A producer that has been idle for this long is evicted.
const IDLE_MS: u64 = 7 * 24 * SWEEP_MS;
/// The interval between two sweeps, by the times of the batches, so that it needs no clock.
const SWEEP_MS: u64 = 3_600_000;
/// A sweep also runs whenever the table has grown by this many producers beyond [`PRODUCERS_MAX`].
const SWEEP_PRODUCERS: usize = PRODUCERS_MAX / 8;
/// Beyond this many ranges of evicted producer ids, the closest two are merged.
const FORGOTTEN_RANGES_MAX: usize = if cfg!(test) { 4 } else { 256 };
/// The version of the table's encoding, which is its first byte.
const VERSION: u8 = 1;

/// The last batches of each producer of one shard. Only a [`Log`](crate::Log) that keeps batches needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerTable {
    /// The batches of each producer: the uncommitted ones, and enough committed ones to outlast a truncation. Each
    /// queue is ordered by sequence number, and is never empty.
    producers: BTreeMap<u128, VecDeque<Entry>>,
    /// Sorted ranges that cover the id of every evicted producer, whose first batch could otherwise be appended again.
    forgotten: Vec<RangeInclusive<u128>>,
    /// The append time of the last batch.
    pub(crate) time_ms: u64,
    /// The offset after the last batch, or the end of the log after a truncation below that.
    pub(crate) end: u64,
    /// Whether the log feeds a state machine, so that only a snapshot can replace its records.
    pub(crate) has_state: bool,
    /// How many offsets the table has not seen, because their records were lost.
    pub(crate) missing: u64,
}

/// One batch of a producer: its sequence number, how many offsets it takes, and where it was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    number: u64,
    span: u64,
    appended: Appended,
}

impl ProducerTable {
    /// Adds a record that was appended or repaired to the table. `committed` is the last `end` of
    /// [`Log::commit`](crate::Log::commit), or less.
    pub fn record(&mut self, record: &Record, committed: u64) {
        let Some(header) = record.header() else {
            return;
        };
        let mut needs_sweep = header.time_ms / SWEEP_MS > self.time_ms / SWEEP_MS;
        self.time_ms = self.time_ms.max(header.time_ms);
        self.end = self.end.max(header.end());
        self.has_state |= header.content != Content::Records;
        if let Some(Sequence { producer, number }) = header.sequence {
            let count = self.producers.len();
            let entries = self.producers.entry(producer).or_default();
            needs_sweep |= entries.is_empty()
                && count > PRODUCERS_MAX
                && count.is_multiple_of(SWEEP_PRODUCERS);
            if let Err(index) = entries.binary_search_by_key(&number, |entry| entry.number) {
                let appended = Appended {
                    offset: header.offset,
                    time_ms: header.time_ms,
                };
                entries.insert(
                    index,
                    Entry {
                        number,
                        span: header.span.into(),
                        appended,
                    },
                );
            }
            while entries
                .get(BATCHES_IN_FLIGHT_MAX)
                .is_some_and(|entry| entry.appended.offset < committed)
            {
                entries.pop_front();
            }
        }
        if needs_sweep {
            self.sweep(committed);
        }
    }

    /// Removes the batches from the offset `end` on, after a truncation of the log.
    pub fn truncate(&mut self, end: u64) {
        let mut lost = Vec::new();
        self.end = self.end.min(end);
        self.producers.retain(|producer, entries| {
            let had_earlier = entries[0].number > 0;
            entries.retain(|entry| entry.appended.offset < end || mistake!(KeepsTruncatedBatches));
            lost.extend((had_earlier && entries.is_empty()).then_some(*producer));
            !entries.is_empty()
        });
        self.forget(lost);
    }

    /// Evicts the producers that are idle or exceed [`PRODUCERS_MAX`]. A producer with an uncommitted batch stays.
    fn sweep(&mut self, committed: u64) {
        let latest = self
            .producers
            .iter()
            .filter_map(|(producer, entries)| Some((*producer, entries.back()?.appended)));
        let mut settled = Vec::from_iter(latest.filter(|(_, last)| last.offset < committed));
        settled.sort_unstable_by_key(|(_, last)| last.offset);
        let idle = settled.partition_point(|(_, last)| self.time_ms - last.time_ms > IDLE_MS);
        settled.truncate(idle.max(settled.len().saturating_sub(PRODUCERS_MAX)));
        self.forget(settled.into_iter().map(|(producer, _)| producer));
    }

    fn forget(&mut self, producers: impl IntoIterator<Item = u128>) {
        for producer in producers {
            self.producers.remove(&producer);
            if let Err(index) = self.find_forgotten(producer) {
                self.forgotten.insert(index, producer..=producer);
            }
            let ranges = &mut self.forgotten;
            // Merging the closest two ranges rejects the fewest new producers.
            if ranges.len() > FORGOTTEN_RANGES_MAX
                && let Some(index) = (1..ranges.len())
                    .min_by_key(|index| ranges[*index].start() - ranges[index - 1].end())
            {
                let removed = ranges.remove(index);
                ranges[index - 1] = *ranges[index - 1].start()..=*removed.end();
            }
        }
    }

    fn find_forgotten(&self, producer: u128) -> Result<usize, usize> {
        self.forgotten.binary_search_by_key(&producer, |range| {
            producer.clamp(*range.start(), *range.end())
        })
    }

    /// Checks the sequence of a batch that takes `span` offsets. Returns the result of the first append if the batch is
    /// a repeat, and `None` if it is its producer's next batch.
    pub(crate) fn check(&self, sequence: Sequence, span: u64) -> Result<Option<Appended>, Error> {
        let Sequence { producer, number } = sequence;
        let entries = self.producers.get(&producer);
        if entries.is_none()
            && self.find_forgotten(producer).is_ok()
            && !mistake!(TakesForgottenForNew)
        {
            return Err(Error::Forgotten);
        }
        let expected = entries
            .and_then(VecDeque::back)
            .map_or(0, |last| last.number + last.span);
        if number == expected || number > expected && mistake!(AllowsGaps) {
            return Ok(None);
        }
        if number > expected {
            return Err(Error::OutOfSequence(expected));
        }
        match entries
            .into_iter()
            .flatten()
            .rfind(|entry| entry.number <= number)
        {
            Some(entry) if (entry.number, entry.span) == (number, span) => Ok(Some(entry.appended)),
            Some(_) => Err(Error::Invalid(format!(
                "producer {producer} has used the sequence {number} for a different batch"
            ))),
            None => Err(Error::Forgotten),
        }
    }

    /// Encodes the table for storage. Every later version decodes these bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION, self.has_state.into()];
        for number in [
            self.time_ms,
            self.end,
            self.missing,
            self.forgotten.len() as u64,
        ] {
            encode_varint(number, &mut bytes);
        }
        for range in &self.forgotten {
            bytes.put_u128(*range.start());
            bytes.put_u128(*range.end());
        }
        for (producer, entries) in &self.producers {
            bytes.put_u128(*producer);
            encode_varint(entries.len() as u64, &mut bytes);
            for Entry {
                number,
                span,
                appended,
            } in entries
            {
                for field in [*number, *span, appended.offset, appended.time_ms] {
                    encode_varint(field, &mut bytes);
                }
            }
        }
        bytes
    }

    /// The inverse of [`ProducerTable::encode`].
    pub fn decode(mut bytes: &[u8]) -> io::Result<ProducerTable> {
        let bytes = &mut bytes;
        if bytes.try_get_u8()? != VERSION {
            return Err(io::Error::other(
                "the table of producers is of a later version",
            ));
        }
        let mut table = ProducerTable {
            has_state: bytes.try_get_u8()? != 0,
            time_ms: decode_varint(bytes)?,
            end: decode_varint(bytes)?,
            missing: decode_varint(bytes)?,
            ..ProducerTable::default()
        };
        for _ in 0..decode_varint(bytes)? {
            table
                .forgotten
                .push(bytes.try_get_u128()?..=bytes.try_get_u128()?);
        }
        while !bytes.is_empty() {
            let producer = bytes.try_get_u128()?;
            for _ in 0..decode_varint(bytes)? {
                table
                    .producers
                    .entry(producer)
                    .or_default()
                    .push_back(Entry {
                        number: decode_varint(bytes)?,
                        span: decode_varint(bytes)?,
                        appended: Appended {
                            offset: decode_varint(bytes)?,
                            time_ms: decode_varint(bytes)?,
                        },
                    });
            }
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NewBatch;

    fn append(table: &mut ProducerTable, producer: u128, number: u64, time_ms: u64) {
        let sequence = Sequence::new(producer, number);
        assert_eq!(table.check(sequence, 1), Ok(None));
        let offset = table.end;
        let record = NewBatch::new(&["x"]).sequence(sequence).into_record(
            1,
            0,
            Appended { offset, time_ms },
        );
        table.record(&record, offset);
    }

    #[test]
    fn producers_that_come_and_go_are_forgotten_but_never_taken_for_new() {
        let mut table = ProducerTable::default();
        for round in 0..100_000 {
            append(&mut table, 1, round, 0);
            append(&mut table, 10 + u128::from(round), 0, 0);
        }
        assert!(table.encode().len() < 1_000);
        assert!(
            (10..100_010).all(|producer| table.check(Sequence::new(producer, 0), 1) != Ok(None))
        );
        assert_eq!(ProducerTable::decode(&table.encode()).unwrap(), table);
        assert!(matches!(
            table.check(Sequence::new(1, 99_995), 1),
            Ok(Some(_))
        ));
        assert!(matches!(
            table.check(Sequence::new(1, 99_995), 2),
            Err(Error::Invalid(_))
        ));
        assert_eq!(
            table.check(Sequence::new(1, 99_990), 1),
            Err(Error::Forgotten)
        );
        append(&mut table, 200_000, 0, IDLE_MS + 1);
        assert_eq!(table.producers.len(), 1);
    }
}
