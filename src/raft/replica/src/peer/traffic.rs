//! Counts the payload bytes exchanged with each member, over all connections and in either protocol.

use super::batch::{Batch, Incoming, Outgoing};
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The bytes of Raft messages, requests, responses and snapshots exchanged with one member since the start.
#[derive(Debug, Default)]
pub struct Traffic {
    sent: AtomicU64,
    received: AtomicU64,
}

impl Traffic {
    /// Bytes sent to the member.
    pub fn sent(&self) -> u64 {
        self.sent.load(Relaxed)
    }

    /// Bytes received from it.
    pub fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    pub(super) fn count_sent(&self, batch: &Batch) {
        self.sent.fetch_add(bytes(batch), Relaxed);
    }

    pub(super) fn outgoing(self: Arc<Self>, batches: Outgoing) -> Outgoing {
        batches.inspect(move |it| self.count_sent(it)).boxed()
    }

    pub(super) fn incoming(self: Arc<Self>, batches: Incoming) -> Incoming {
        let counted = batches.inspect_ok(move |batch| {
            self.received.fetch_add(bytes(batch), Relaxed);
        });
        counted.boxed()
    }
}

fn bytes(batch: &Batch) -> u64 {
    batch.iter().map(|item| item.payload.len() as u64).sum()
}
