//! What the core hands to its driver: events to carry out, and the records that a client has read.

use std::ops::Range;

use super::report::Report;
use crate::{Appended, Error, Record, ShardId};

/// What the driver has to do.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// Respond to the append with this ticket: the offset of its first record, or an error. An append that has waited
    /// for admission can be refused here.
    Appended(u64, Result<u64, Error>),
    /// Wake the readers of a shard, which has committed records or changed its leader.
    Advanced(ShardId),
    /// Send the report to the center, and pass the result to [`Core::resolve`](super::Core::resolve).
    Report(Report),
    /// Show the administrator this warning about a shard.
    Warning(ShardId, String),
    /// Log a change of role or of the ISR.
    Notice(ShardId, String),
    /// The batch with this ticket is committed. The failure of a batch is an [`Event::Appended`].
    BatchAppended(u64, Appended),
    /// The replicas have confirmed the answer with this ticket, or the error takes its place. Only a
    /// [`Broker`](crate::Broker) that serves without the center, or always confirms, has such answers.
    Confirmed(u64, Result<(), Error>),
}

impl Event {
    pub(super) fn isr_changed(shard: ShardId, old: &[u32], new: &[u32]) -> Event {
        Event::Notice(shard, format!("the ISR is {new:?}, and was {old:?}"))
    }
}

/// Committed records of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch<R = Record> {
    /// The records from the requested offset on, without gaps. Empty if that offset is the committed end.
    pub records: Vec<R>,
    /// The offsets that can be read.
    pub committed: Range<u64>,
    /// The shard is sealed, and no record follows these.
    pub is_last: bool,
    /// In a compacted shard: no record below this offset is the last of its key and has replaced one of these. A reader
    /// keeps the lowest value of its reads, for [`Batch::may_lack_tombstones`].
    pub clean_end: u64,
    /// In a compacted shard: the tombstones below this offset have outlived their lifetime, and may be gone.
    pub expired_end: u64,
}

impl<R> Batch<R> {
    /// Whether the tombstone of a value that the reader has from an earlier read may be gone. The reader then has to
    /// discard its state, and read from the start.
    ///
    /// `offset` is that of this read. `clean_end` is the lowest [`Batch::clean_end`] of the earlier reads: `u64::MAX`
    /// before the first, and 0 if the reader has kept only its offset.
    pub fn may_lack_tombstones(&self, offset: u64, clean_end: u64) -> bool {
        self.expired_end > offset.max(clean_end)
    }
}
