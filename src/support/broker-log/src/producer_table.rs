//! The producer state of a shard, by which the shard appends each batch once and in order.
//!
//! Only committed batches evict producers, one batch at a time and in the order of the log. So replicas with the same
//! commit offset have the same table, however their records and commits have arrived.

mod encoding;
mod kafka;

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use crate::batch::{Content, Numbering};
use crate::mutation::has_small_tables;
use crate::{Appended, BATCHES_IN_FLIGHT_MAX, Record, Sequence};
use mutants::mutant;

/// A producer is evicted once another one has appended a batch this much later than its last.
const IDLE_MS: u64 = 7 * 24 * 3_600_000;
/// The producer of a snapshot's held chunks. Their sequence number is their own offset plus that of the first chunk of
/// their run, so the table knows the runs without a read from the disk. This producer is never evicted.
const HELD_CHUNKS: u128 = 0xffff_ffff_ffff_ffff_9d3c_51e7_a6b8_042f;

/// How many producers are kept. Beyond that, the one whose last batch is the oldest is evicted.
fn producers_max() -> usize {
    if has_small_tables() { 16 } else { 10_000 }
}

/// Beyond this many ranges of evicted producer ids, the closest two are merged.
fn forgotten_ranges_max() -> usize {
    if has_small_tables() { 4 } else { 256 }
}

/// The last batches of each producer of one shard. Only a [`Log`](crate::Log) that keeps batches needs it.
#[derive(Clone, Debug, Default, Eq)]
pub struct ProducerTable {
    /// The batches of each producer: the uncommitted ones, and enough committed ones to outlast a truncation. Each
    /// queue is ordered by offset, and is never empty.
    producers: BTreeMap<u128, VecDeque<Entry>>,
    /// Sorted ranges that cover the id of every evicted producer, whose first batch could otherwise be appended again.
    forgotten: Vec<RangeInclusive<u128>>,
    /// The append time of the last batch.
    #[doc(hidden)]
    pub time_ms: u64,
    /// The offset after the last batch, or the end of the log after a truncation below that.
    #[doc(hidden)]
    pub end: u64,
    /// Whether the log feeds a state machine, so that only a snapshot can replace its records.
    #[doc(hidden)]
    pub has_state: bool,
    /// How many offsets the table has not seen, because their records were lost.
    #[doc(hidden)]
    pub missing: u64,
    /// The offset of the first command that has needed each version of the application.
    rises: BTreeMap<u32, u64>,
    /// The producers of the batches that [`ProducerTable::commit`] has yet to pass, by offset.
    unsettled: BTreeMap<u64, u128>,
    /// Each producer's last batch that `commit` has passed, by offset, with its time. The first is evicted next.
    by_age: BTreeMap<u64, (u128, u64)>,
}

/// One batch of a producer: its sequence number, how many offsets it takes, and where it was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    number: u64,
    span: u64,
    appended: Appended,
}

impl Entry {
    /// Stands for a producer whose remembered batches were all truncated, although it may have had earlier ones. The
    /// producer's next record replaces this entry.
    fn placeholder(time_ms: u64) -> Entry {
        Entry {
            number: 0,
            span: 0,
            appended: Appended { offset: 0, time_ms },
        }
    }

    fn is_placeholder(&self) -> bool {
        self.span == 0
    }
}

/// Why a batch is neither its producer's next one nor a known repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// An earlier batch is missing. Contains the producer's next sequence number.
    OutOfSequence(u64),
    /// The batch or its producer is too old to check.
    Forgotten,
    /// A later epoch of the Kafka producer has written.
    StaleEpoch,
    /// The sequence number was used for a different batch.
    Reused {
        /// The producer's id.
        producer: u128,
        /// The sequence number.
        number: u64,
    },
}

/// Compares what is stored, and not the indexes.
impl PartialEq for ProducerTable {
    fn eq(&self, other: &ProducerTable) -> bool {
        (self.time_ms, self.end, self.has_state, self.missing)
            == (other.time_ms, other.end, other.has_state, other.missing)
            && (&self.forgotten, &self.producers) == (&other.forgotten, &other.producers)
            && self.rises == other.rises
    }
}

impl ProducerTable {
    /// Adds a record that was appended or repaired to the table. `committed` is the last `end` of
    /// [`Log::commit`](crate::Log::commit), or less.
    pub fn record(&mut self, record: &Record, committed: u64) {
        let Some(header) = record.header() else {
            return;
        };
        self.time_ms = self.time_ms.max(header.time_ms);
        self.end = self.end.max(header.end());
        self.has_state |= header.content != Content::Records;
        if header.version > 0 {
            let first = self.rises.entry(header.version).or_insert(header.offset);
            *first = header.offset.min(*first);
        }
        if let Some(Sequence {
            producer, number, ..
        }) = header.sequence
        {
            let entries = self.producers.entry(producer).or_default();
            entries.pop_front_if(|entry| entry.is_placeholder());
            // A producer that was evicted and accepted again may have begun anew at a lower number.
            if let Err(index) =
                entries.binary_search_by_key(&header.offset, |entry| entry.appended.offset)
            {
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
                self.unsettled.insert(header.offset, producer);
            }
        }
        self.commit(committed);
    }

    /// The highest version of the application that a command has needed.
    #[doc(hidden)]
    pub fn program_version(&self) -> u32 {
        self.rises.keys().next_back().copied().unwrap_or(0)
    }

    /// Whether [`ProducerTable::commit`] has anything to do, so that a shared table must be copied for it.
    pub fn awaits_commit(&self, end: u64) -> bool {
        self.unsettled
            .first_key_value()
            .is_some_and(|(offset, _)| *offset < end)
    }

    /// Drops the batches and the producers that the records below the commit offset `end` have made obsolete. Without
    /// this call, that happens with the next [`ProducerTable::record`].
    pub fn commit(&mut self, end: u64) {
        while self.awaits_commit(end)
            && let Some((offset, producer)) = self.unsettled.pop_first()
        {
            let Some(time_ms) = self.settle(producer, offset) else {
                continue;
            };
            while let Some((&last, &(oldest, last_ms))) = self.by_age.first_key_value()
                && (self.by_age.len() > producers_max()
                    || time_ms.saturating_sub(last_ms) > IDLE_MS)
            {
                self.by_age.remove(&last);
                self.evict(oldest, last);
            }
        }
    }

    /// Counts a producer's batch at `offset` as committed. Returns the batch's time if it can evict other producers.
    fn settle(&mut self, producer: u128, offset: u64) -> Option<u64> {
        let entries = self.producers.get_mut(&producer)?;
        let index = entries
            .binary_search_by_key(&offset, |entry| entry.appended.offset)
            .ok()?;
        let time_ms = entries[index].appended.time_ms;
        // A repair may add a batch that is older than the producer's last settled one.
        let next = entries.get(index + 1);
        let is_latest = next.is_none_or(|next| self.unsettled.contains_key(&next.appended.offset));
        if let Some(previous) = index.checked_sub(1).filter(|_| is_latest) {
            self.by_age.remove(&entries[previous].appended.offset);
        }
        entries.drain(..(index + 1).saturating_sub(BATCHES_IN_FLIGHT_MAX));
        (is_latest && producer != HELD_CHUNKS).then(|| {
            self.by_age.insert(offset, (producer, time_ms));
            time_ms
        })
    }

    /// Drops a producer's batches up to the offset `last`. A later one, which is not committed yet, stays.
    fn evict(&mut self, producer: u128, last: u64) {
        if let Some(entries) = self.producers.get_mut(&producer) {
            entries.retain(|entry| entry.appended.offset > last);
            if entries.is_empty() {
                self.producers.remove(&producer);
            }
        }
        self.forget(producer);
    }

    /// Removes the batches from the offset `end` on, after a truncation of the log.
    pub fn truncate(&mut self, end: u64) {
        let mut lost = Vec::new();
        self.end = self.end.min(end);
        self.rises.retain(|_, first| *first < end);
        self.producers.retain(|producer, entries| {
            let had_earlier = entries[0].number > 0 && *producer != HELD_CHUNKS;
            entries.retain(|entry| {
                entry.appended.offset < end
                    || entry.is_placeholder()
                    || mutant!(KeepsTruncatedBatches)
            });
            lost.extend((had_earlier && entries.is_empty()).then_some(*producer));
            !entries.is_empty()
        });
        // An id among the forgotten ones would stay there, and join ranges that cover new producers.
        for producer in lost {
            if mutant!(ForgetsCopiedProducers) {
                self.forget(producer);
            } else {
                self.producers
                    .insert(producer, [Entry::placeholder(self.time_ms)].into());
            }
        }
        if self
            .by_age
            .last_key_value()
            .is_some_and(|(last, _)| *last >= end)
        {
            self.reindex();
        }
        self.unsettled.split_off(&end);
    }

    /// Counts all batches as unsettled. Settling a batch again evicts nothing that has survived the first time.
    fn reindex(&mut self) {
        self.by_age.clear();
        self.unsettled.clear();
        for (producer, entries) in &self.producers {
            let batches = entries.iter().filter(|entry| !entry.is_placeholder());
            self.unsettled
                .extend(batches.map(|entry| (entry.appended.offset, *producer)));
        }
    }

    /// The sequence that marks a chunk at `offset` as held, in the run that begins at `first`.
    #[doc(hidden)]
    pub fn held_chunk(first: u64, offset: u64) -> Sequence {
        Sequence::new(HELD_CHUNKS, first + offset)
    }

    /// If the record before the offset `end` is an uncommitted held chunk, the offset at which its run begins.
    #[doc(hidden)]
    pub fn held_from(&self, end: u64) -> Option<u64> {
        let entries = self.producers.get(&HELD_CHUNKS)?;
        let index = entries
            .binary_search_by_key(&end, |entry| entry.appended.offset + 1)
            .ok()?;
        entries[index]
            .number
            .checked_sub(entries[index].appended.offset)
    }

    fn forget(&mut self, producer: u128) {
        if let Err(index) = self.find_forgotten(producer) {
            self.forgotten.insert(index, producer..=producer);
        }
        let ranges = &mut self.forgotten;
        // Merging the closest two ranges rejects the fewest new producers.
        if ranges.len() > forgotten_ranges_max()
            && let Some(index) = (1..ranges.len())
                .min_by_key(|index| ranges[*index].start() - ranges[index - 1].end())
        {
            let removed = ranges.remove(index);
            ranges[index - 1] = *ranges[index - 1].start()..=*removed.end();
        }
    }

    fn find_forgotten(&self, producer: u128) -> Result<usize, usize> {
        self.forgotten.binary_search_by_key(&producer, |range| {
            producer.clamp(*range.start(), *range.end())
        })
    }

    /// Whether the table has a batch of a producer.
    #[doc(hidden)]
    pub fn knows(&self, producer: u128) -> bool {
        self.producers
            .get(&producer)
            .is_some_and(|entries| !entries[0].is_placeholder())
    }

    /// The sequence number of a producer's next batch.
    fn next_number(&self, producer: u128) -> u64 {
        let last = self.producers.get(&producer).and_then(VecDeque::back);
        last.map_or(0, |last| last.number + last.span)
    }

    /// Checks the sequence of a batch that takes `span` offsets. Returns the result of the first append if the batch is
    /// a repeat, and `None` if it is its producer's next batch.
    #[doc(hidden)]
    pub fn check(&self, sequence: Sequence, span: u64) -> Result<Option<Appended>, Error> {
        let Sequence {
            producer,
            number,
            numbering,
        } = sequence;
        let entries = self.producers.get(&producer);
        let is_forgotten = entries.map_or_else(
            || self.find_forgotten(producer).is_ok(),
            |entries| entries[0].is_placeholder(),
        );
        if is_forgotten && !mutant!(TakesForgottenForNew) {
            return Err(Error::Forgotten);
        }
        let expected = self.next_number(producer);
        let out_of_sequence = Error::OutOfSequence(match numbering {
            Numbering::Plain => expected,
            Numbering::Kafka => expected % kafka::PERIOD,
        });
        if number == expected || number > expected && mutant!(AllowsGaps) {
            return Ok(None);
        }
        if number > expected {
            return Err(out_of_sequence);
        }
        match entries
            .into_iter()
            .flatten()
            .rfind(|entry| entry.number <= number)
        {
            Some(entry) if (entry.number, entry.span) == (number, span) => Ok(Some(entry.appended)),
            Some(_) if numbering == Numbering::Kafka => Err(out_of_sequence),
            Some(_) => Err(Error::Reused { producer, number }),
            None => Err(Error::Forgotten),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NewBatch;
    use std::assert_matches;

    fn append(table: &mut ProducerTable, producer: u128, number: u64, time_ms: u64) {
        let sequence = Sequence::new(producer, number);
        assert_eq!(table.check(sequence, 1), Ok(None));
        let offset = table.end;
        let record = NewBatch::new(&["x"]).sequence(sequence).into_record(
            1,
            0,
            Appended { offset, time_ms },
        );
        table.record(&record, offset + 1);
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
        assert_matches!(table.check(Sequence::new(1, 99_995), 1), Ok(Some(_)));
        assert_matches!(
            table.check(Sequence::new(1, 99_995), 2),
            Err(Error::Reused { .. })
        );
        assert_eq!(
            table.check(Sequence::new(1, 99_990), 1),
            Err(Error::Forgotten)
        );
        append(&mut table, 200_000, 0, IDLE_MS + 1);
        assert_eq!(table.producers.len(), 1);
    }

    #[test]
    fn copy_of_a_log_has_the_producers_of_its_leader() {
        const START: usize = 100;
        let mut random = test_random::Random::scrambled(0);
        let mut leader = ProducerTable::default();
        let mut records = Vec::new();
        let mut numbers = BTreeMap::<u128, u64>::new();
        for offset in 0..400 {
            // Four producers are busy, and the others come and go.
            let producer = 1_000 * u128::from(random.below(if offset % 2 == 0 { 4 } else { 60 }));
            let number = numbers
                .entry(producer)
                .and_modify(|number| *number += 1)
                .or_default();
            let batch = NewBatch::new(&["x"]).sequence(Sequence::new(producer, *number));
            records.push(batch.into_record(1, 0, Appended { offset, time_ms: 0 }));
            leader.record(
                &records[offset as usize],
                offset.saturating_sub(random.below(9)),
            );
        }
        let mut copy = leader.clone();
        copy.truncate(START as u64);
        copy = ProducerTable::decode(&copy.encode()).unwrap();
        assert_eq!(
            copy.check(Sequence::new(1_000, 0), 1),
            Err(Error::Forgotten)
        );
        for record in &records[START..] {
            copy.record(record, 0);
        }
        for table in [&mut leader, &mut copy] {
            table.commit(400);
        }
        assert_eq!(copy, leader);
    }
}
