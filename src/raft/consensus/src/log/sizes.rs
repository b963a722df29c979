//! The bytes of the log, for its retention.

use std::collections::VecDeque;
use std::ops::Range;
use storage::{LogStore, Record};

/// Log bytes between two size marks. Determines the precision of retention by bytes.
const MARK_BYTES: u64 = 256 << 10;
/// Bytes per read when stored entries are measured.
const MEASURE_BYTES: usize = 1 << 20;

/// Approximate size of the log after a given index.
#[derive(Debug, Default)]
pub(crate) struct LogSizes {
    /// `(index, bytes appended up to and including it)`, both increasing.
    marks: VecDeque<(u64, u64)>,
    bytes: u64,
}

impl LogSizes {
    /// Reads stored entries for as long as `goes_on`. A failed read ends that too: a snapshot has replaced the log, or
    /// the check for corruption reports the cause.
    pub(crate) fn measure(
        log: &LogStore,
        mut indexes: Range<u64>,
        mut goes_on: impl FnMut() -> bool,
    ) -> Self {
        let mut sizes = LogSizes::default();
        while !indexes.is_empty()
            && goes_on()
            && let Ok(records) = log.read(indexes.clone(), MEASURE_BYTES)
            && let Some(last) = records.last()
        {
            indexes.start = last.index + 1;
            sizes.appended(&records);
        }
        sizes
    }

    /// Adds the entries that precede those that were appended here.
    pub(crate) fn prepend(&mut self, mut older: LogSizes) {
        if let Some((first, _)) = self.marks.front() {
            older.marks.retain(|(index, _)| index < first);
        }
        let shifted = self
            .marks
            .iter()
            .map(|(index, bytes)| (*index, bytes + older.bytes));
        older.marks.extend(shifted);
        older.bytes += self.bytes;
        *self = older;
    }

    pub(crate) fn appended(&mut self, records: &[Record]) {
        let Some(first) = records.first() else { return };
        while self
            .marks
            .back()
            .is_some_and(|(index, _)| *index >= first.index)
        {
            self.marks.pop_back();
        }
        for record in records {
            self.bytes += record.payload.len() as u64;
            let marked = self.marks.back().map_or(0, |(_, bytes)| *bytes);
            if self.bytes - marked >= MARK_BYTES {
                self.marks.push_back((record.index, self.bytes));
            }
        }
    }

    pub(crate) fn truncated(&mut self, first: u64) {
        while self.marks.len() > 1 && self.marks[1].0 < first {
            self.marks.pop_front();
        }
    }

    /// First index from which the log holds at most `bytes_max`, to the precision of the marks.
    pub(crate) fn first_within(&self, bytes_max: u64) -> u64 {
        let excess = self.bytes.saturating_sub(bytes_max);
        let passed = self.marks.partition_point(|(_, bytes)| *bytes <= excess);
        if passed == 0 {
            0
        } else {
            self.marks[passed - 1].0 + 1
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn records(indexes: std::ops::RangeInclusive<u64>, bytes: usize) -> Vec<Record> {
        indexes
            .map(|index| Record {
                index,
                payload: Bytes::from(vec![0; bytes]),
            })
            .collect()
    }

    #[test]
    fn log_sizes_find_first_retained_index() {
        let mut sizes = LogSizes::default();
        assert_eq!(sizes.first_within(0), 0);
        let mark = usize::try_from(MARK_BYTES).unwrap();
        sizes.appended(&records(1..=10, mark));
        assert_eq!(
            sizes.first_within(100 * MARK_BYTES),
            0,
            "all of it may stay"
        );
        assert_eq!(sizes.first_within(4 * MARK_BYTES), 7, "the last four stay");
        assert_eq!(sizes.first_within(0), 11);
        sizes.truncated(7);
        assert_eq!(sizes.first_within(4 * MARK_BYTES), 7);
    }

    #[test]
    fn replaced_suffix_drops_its_marks() {
        let mut sizes = LogSizes::default();
        let mark = usize::try_from(MARK_BYTES).unwrap();
        sizes.appended(&records(1..=10, mark));
        sizes.appended(&records(5..=5, mark));
        let indexes: Vec<u64> = sizes.marks.iter().map(|(index, _)| *index).collect();
        assert_eq!(indexes, [1, 2, 3, 4, 5]);
    }
}
