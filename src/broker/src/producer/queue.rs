//! The queue of one shard's records.
//!
//! A record takes its place at once, because a future that waited for room could stop being polled, and all records
//! behind it would wait for good. Beyond the capacity, a record belongs to its future until the sender takes it. The
//! futures that were dropped thus cannot fill the memory.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::Queued;
use crate::Error;
use crate::cause::{Unavailable, Unknown};

/// The most records in a queue, including those beyond its capacity. Memory is allocated as it is needed.
const ENTRIES_MAX: usize = 1 << 24;

/// A record beyond the capacity. Dropping this value withdraws the record, unless the sender has taken it.
pub(super) type Overflow = Arc<Mutex<Option<Queued>>>;

enum Entry {
    Owned(Queued),
    Overflow(Weak<Mutex<Option<Queued>>>),
}

#[derive(Clone)]
pub(super) struct Queue {
    entries: mpsc::Sender<Entry>,
    length: Arc<AtomicUsize>,
    capacity: usize,
}

pub(super) struct Receiver {
    entries: mpsc::Receiver<Entry>,
    length: Arc<AtomicUsize>,
    pub(super) capacity: usize,
}

pub(super) fn with_capacity(capacity: usize) -> (Queue, Receiver) {
    let (sender, entries) = mpsc::channel(ENTRIES_MAX);
    let length = Arc::<AtomicUsize>::default();
    (
        Queue {
            entries: sender,
            length: Arc::clone(&length),
            capacity,
        },
        Receiver {
            entries,
            length,
            capacity,
        },
    )
}

impl Queue {
    /// Adds a record. Keep the result while you wait for the record's reply.
    pub(super) fn push(self, queued: Queued) -> Result<Option<Overflow>, Error> {
        let permit = self.entries.try_reserve().map_err(|error| match error {
            TrySendError::Full(()) => Unavailable::Overloaded.error(),
            TrySendError::Closed(()) => Unknown::DeliveryPanicked.error(),
        })?;
        if self.length.fetch_add(1, Relaxed) < self.capacity {
            permit.send(Entry::Owned(queued));
            return Ok(None);
        }
        let overflow = Arc::new(Mutex::new(Some(queued)));
        permit.send(Entry::Overflow(Arc::downgrade(&overflow)));
        Ok(Some(overflow))
    }
}

impl Receiver {
    /// Waits for records, and takes at most the capacity. `None` if the queue is closed and empty. Cancel-safe.
    pub(super) async fn receive(&mut self) -> Option<Vec<Queued>> {
        let mut entries = Vec::new();
        while self.entries.recv_many(&mut entries, self.capacity).await > 0 {
            self.length.fetch_sub(entries.len(), Relaxed);
            let records = Vec::from_iter(entries.drain(..).filter_map(|entry| match entry {
                Entry::Owned(queued) => Some(queued),
                Entry::Overflow(overflow) => overflow.upgrade()?.lock().take(),
            }));
            if !records.is_empty() {
                return Some(records);
            }
        }
        None
    }
}
