//! The counters behind a broker's metrics.

use crate::Record;
use crate::storage::bytes_of;

/// An amount of records. A batch counts with all records in it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Volume {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl Volume {
    pub(crate) fn add(&mut self, records: &[Record]) {
        self.records += records.iter().map(Record::span).sum::<u64>();
        self.bytes += bytes_of(records);
    }
}

/// What all replicas together have done since the core was created.
#[derive(Clone, Copy, Default)]
pub(crate) struct Totals {
    /// The records written by leaders.
    pub(crate) appended: Volume,
    /// The records written by followers.
    pub(crate) replicated: Volume,
    /// The records returned to clients.
    pub(crate) read: Volume,
    pub(crate) scrubbed: Volume,
    /// How often an intact replica was found corrupt.
    pub(crate) corruptions: u64,
    pub(crate) compaction_passes: u64,
    /// The bytes that compaction has removed.
    pub(crate) compacted_bytes: u64,
}
