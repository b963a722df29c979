//! What a client appends: plain records or a batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;

use crate::NewBatch;
use crate::storage::HEADER_BYTES;

/// The content of one append.
pub(crate) enum Payload {
    /// Plain records, one for each value.
    Values(Vec<Bytes>),
    /// A batch, with its slot if it comes from an [`Appender`](crate::Appender).
    Batch(Box<NewBatch>, Option<AppenderSlot>),
}

impl Payload {
    /// The bytes that the payload takes in the log; 0 if it has no record.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Payload::Values(values) => values
                .iter()
                .map(|value| (HEADER_BYTES + value.len()) as u64)
                .sum(),
            Payload::Batch(batch, _) if batch.header.span == 0 => 0,
            Payload::Batch(batch, _) => (HEADER_BYTES + batch.bytes.len()) as u64,
        }
    }
}

/// A batch's place among the batches of one appender. A slot that is dropped before its batch is committed counts as
/// failed, so that no path of an error can let a later batch leave a gap.
pub(crate) struct AppenderSlot {
    index: u64,
    /// The lowest index that has failed, shared by all slots of the appender; `u64::MAX` if none has.
    first_failed: Arc<AtomicU64>,
}

impl AppenderSlot {
    pub(crate) fn first() -> AppenderSlot {
        AppenderSlot {
            index: 0,
            first_failed: Arc::new(u64::MAX.into()),
        }
    }

    /// Returns this slot, and leaves the next one in its place.
    pub(crate) fn take(&mut self) -> AppenderSlot {
        let next = AppenderSlot {
            index: self.index + 1,
            first_failed: Arc::clone(&self.first_failed),
        };
        std::mem::replace(self, next)
    }

    /// Whether an earlier batch of the same appender has failed.
    pub(crate) fn follows_failure(&self) -> bool {
        self.first_failed.load(Relaxed) < self.index
    }

    /// Drops the slot of a committed batch without counting it as failed.
    pub(crate) fn succeed(mut self) {
        self.index = u64::MAX;
    }
}

impl Drop for AppenderSlot {
    fn drop(&mut self) {
        self.first_failed.fetch_min(self.index, Relaxed);
    }
}
