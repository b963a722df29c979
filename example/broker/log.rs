//! The log of one replica. Each record carries its leader epoch, which lets two replicas find where they diverge.

use bytes::Bytes;

/// A record. Its offset is its index in the log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Record {
    /// Leader epoch in which it was appended.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The payload.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The point at which a follower's log diverges from the leader's.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Split {
    /// The leader has none of the follower's records of later epochs.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The leader has none of the follower's records from this offset on.
    #[prost(uint64, tag = "2")]
    pub end: u64,
}

/// Records by offset. Epochs never decrease.
#[derive(Clone, Debug, Default)]
pub struct Log {
    records: Vec<Record>,
    bytes: u64,
}

/// The space that records take on disk or on the network, with an allowance for their headers.
pub fn bytes_of(records: &[Record]) -> u64 {
    records
        .iter()
        .map(|record| record.value.len() as u64 + 16)
        .sum()
}

impl Log {
    /// The offset that the next record gets.
    pub fn end(&self) -> u64 {
        self.records.len() as u64
    }

    /// The size of the records; see [`bytes_of`].
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Epoch of the last record; 0 if there is none.
    pub fn last_epoch(&self) -> u64 {
        self.records.last().map_or(0, |record| record.epoch)
    }

    /// Epoch of the record at an offset; 0 if there is none.
    pub fn epoch(&self, offset: u64) -> u64 {
        let record = usize::try_from(offset)
            .ok()
            .and_then(|offset| self.records.get(offset));
        record.map_or(0, |record| record.epoch)
    }

    /// Adds a record.
    pub fn append(&mut self, record: Record) {
        self.bytes += bytes_of(std::slice::from_ref(&record));
        self.records.push(record);
    }

    /// Removes the records from `end` on.
    pub fn truncate(&mut self, end: u64) {
        self.records
            .truncate(usize::try_from(end).unwrap_or(usize::MAX));
        self.bytes = bytes_of(&self.records);
    }

    /// Reads the records in `begin..end`, up to about `bytes`. Returns at least one if the range is not empty.
    pub fn read(&self, begin: u64, end: u64, bytes: usize) -> Vec<Record> {
        let index = |offset: u64| {
            self.records
                .len()
                .min(usize::try_from(offset).unwrap_or(usize::MAX))
        };
        let range = index(begin)..index(end).max(index(begin));
        let mut left = bytes;
        let fitting = self.records[range].iter().take_while(|record| {
            let fits = left > 0;
            left = left.saturating_sub(record.value.len() + 16);
            fits
        });
        fitting.cloned().collect()
    }

    /// Compares the leader's log with a follower's last epoch and end offset. `None` if the follower's log is a prefix.
    pub fn split(&self, last_epoch: u64, end: u64) -> Option<Split> {
        let until = self
            .records
            .partition_point(|record| record.epoch <= last_epoch);
        let epoch = self.records[..until]
            .last()
            .map_or(0, |record| record.epoch);
        let until = until as u64;
        // A leader writes each offset once per epoch, so the same epoch and no greater length imply a prefix.
        let same = epoch == last_epoch && end <= until;
        (!same).then_some(Split { epoch, end: until })
    }

    /// The offset to which a follower truncates after a divergence. It must fetch again, as the logs may diverge
    /// earlier.
    pub fn truncation_offset(&self, split: Split) -> u64 {
        let until = self
            .records
            .partition_point(|record| record.epoch <= split.epoch);
        split.end.min(until as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(epochs: &[u64]) -> Log {
        let record = |epoch: &u64| Record {
            epoch: *epoch,
            value: Bytes::new(),
        };
        let mut log = Log::default();
        epochs.iter().for_each(|epoch| log.append(record(epoch)));
        log
    }

    /// Truncates a follower's log until the leader accepts it, and returns the remaining epochs.
    fn reconciled(leader: &[u64], follower: &[u64]) -> Vec<u64> {
        let (leader, mut follower) = (log(leader), log(follower));
        while let Some(split) = leader.split(follower.last_epoch(), follower.end()) {
            let end = follower.truncation_offset(split);
            assert!(end < follower.end(), "each round removes something");
            follower.truncate(end);
        }
        follower.records.iter().map(|record| record.epoch).collect()
    }

    #[test]
    fn follower_truncates_to_common_prefix() {
        let cases: [(&[u64], &[u64], &[u64]); 9] = [
            (&[], &[], &[]),
            (&[], &[3, 3], &[]),
            (&[1, 1, 2], &[], &[]),
            (&[1, 1, 2], &[1, 1], &[1, 1]),
            (&[1, 1, 2], &[1, 1, 2], &[1, 1, 2]),
            // The follower has more records of an epoch than the new leader.
            (&[1, 1, 4], &[1, 1, 1, 1], &[1, 1]),
            // An epoch that the leader never saw.
            (&[1, 1, 4, 4], &[1, 1, 3], &[1, 1]),
            // Two such epochs.
            (&[1, 4, 4, 4, 6], &[1, 2, 2, 5, 5], &[1]),
            (&[2, 2], &[1, 1, 1], &[]),
        ];
        for (leader, follower, left) in cases {
            assert_eq!(
                reconciled(leader, follower),
                left,
                "{leader:?} {follower:?}"
            );
        }
    }

    #[test]
    fn read_respects_range_and_byte_limit() {
        let log = log(&[1; 10]);
        assert_eq!(log.read(0, 10, 1).len(), 1);
        assert_eq!(log.read(0, 10, 33).len(), 3);
        assert_eq!(log.read(8, 100, 1000).len(), 2);
        assert_eq!(log.read(9, 4, 1000).len(), 0);
        assert_eq!(log.read(100, u64::MAX, 1000).len(), 0);
    }
}
