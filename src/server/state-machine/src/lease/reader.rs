//! Lease state shared between the apply thread and the rest of the member: deadlines, counters and change
//! notifications.

use super::store::Change;
use super::{Deadlines, LeaseInfo, Renewal};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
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
    /// The number of revocations of each lease that this member has proposed, and not applied yet.
    revoking: Mutex<BTreeMap<i64, usize>>,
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
            revoking: Mutex::default(),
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

    /// Announces a revocation before it is proposed here. Keep the result until it has been applied, or has failed.
    pub fn begin_revocation(self: &Arc<Self>, id: i64) -> Revocation {
        *self.revoking.lock().entry(id).or_default() += 1;
        let leases = Arc::clone(self);
        Revocation { leases, id }
    }

    /// Whether the response to a renewal must wait until this leader has applied all that is committed. Its followers
    /// may be ahead of it, and know of a grant or a revocation. Otherwise it suffices to confirm the leadership.
    pub fn needs_apply(&self, id: i64, renewal: Renewal) -> bool {
        !matches!(renewal, Renewal::Renewed { .. }) || self.revoking.lock().contains_key(&id)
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

/// A revocation that may be committed, although the leader has not applied it.
#[derive(Debug)]
pub struct Revocation {
    leases: Arc<LeaseReader>,
    id: i64,
}

impl Drop for Revocation {
    fn drop(&mut self) {
        let mut revoking = self.leases.revoking.lock();
        if let Some(count @ 2..) = revoking.remove(&self.id) {
            revoking.insert(self.id, count - 1);
        }
    }
}
