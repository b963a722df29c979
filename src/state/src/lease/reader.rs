//! Lease state shared between the apply thread and the rest of the member: deadlines, counters and change
//! notifications.

use super::store::Change;
use super::{Deadlines, LeaseInfo};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::{Notify, watch};

/// Lease statistics since this member started. Reads are lock-free.
#[derive(Debug, Default)]
pub struct Counters {
    /// Leases granted.
    pub granted: AtomicU64,
    /// Leases revoked by clients.
    pub revoked: AtomicU64,
    /// Leases that expired.
    pub expired: AtomicU64,
    /// Renewals acknowledged (leader only).
    pub renewed: AtomicU64,
    /// Checkpoints written, including clears (leader only).
    pub checkpointed: AtomicU64,
    /// Total time from lease deadlines to their removal (leader only).
    pub delay_ms_total: AtomicU64,
    /// The longest such delay.
    pub delay_ms_max: AtomicU64,
    /// Number of delays measured.
    pub delays: AtomicU64,
}

/// Leases as of the latest committed entry.
#[derive(Debug)]
pub struct LeaseReader {
    deadlines: Mutex<Deadlines>,
    /// Incremented on each publication, to wake tasks waiting for a lease to change.
    version: watch::Sender<u64>,
    /// Wakes the checkpoint task.
    clears: Notify,
    /// Statistics.
    pub counters: Counters,
}

impl LeaseReader {
    pub(super) fn new(leases: &BTreeMap<i64, LeaseInfo>) -> LeaseReader {
        let mut deadlines = Deadlines::default();
        deadlines.replace(leases);
        LeaseReader {
            deadlines: Mutex::new(deadlines),
            version: watch::Sender::new(0),
            clears: Notify::new(),
            counters: Counters::default(),
        }
    }

    pub(super) fn publish(&self, leases: &BTreeMap<i64, LeaseInfo>, changes: &[Change]) {
        let count = |counter: &AtomicU64| {
            counter.fetch_add(1, Relaxed);
        };
        {
            let mut deadlines = self.deadlines.lock();
            for change in changes {
                match *change {
                    Change::Touched(id) => deadlines.update(id, leases.get(&id)),
                    Change::Cleared(id) => {
                        deadlines.update(id, leases.get(&id));
                        deadlines.cleared(id);
                    }
                    Change::Granted => count(&self.counters.granted),
                    Change::Revoked => count(&self.counters.revoked),
                    Change::Expired => count(&self.counters.expired),
                }
            }
        }
        self.notify();
    }

    pub(super) fn replace(&self, leases: &BTreeMap<i64, LeaseInfo>) {
        self.deadlines.lock().replace(leases);
        self.notify();
    }

    /// Locks the deadlines. Hold the lock briefly, because it blocks the apply thread.
    pub fn deadlines(&self) -> MutexGuard<'_, Deadlines> {
        self.deadlines.lock()
    }

    /// Wakes all subscribers.
    pub fn notify(&self) {
        self.version.send_modify(|version| *version += 1);
    }

    /// Subscribes to future changes.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Waits until [`LeaseReader::clear_soon`] has been called since the last wait. Supports a single waiter.
    pub async fn clears(&self) {
        self.clears.notified().await;
    }

    /// Signals that a renewal is waiting for a checkpoint to be cleared.
    pub fn clear_soon(&self) {
        self.clears.notify_one();
    }
}
