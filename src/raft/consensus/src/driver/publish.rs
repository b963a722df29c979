//! Publishes the group's status after each driver iteration.

use super::Driver;
use crate::core::Core;
use crate::status::{Role, Status};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl<R: Send + 'static> Driver<R> {
    /// Publishes what the log writer and apply are working on. Installing a snapshot may take any time.
    pub(super) fn publish_progress(&self) {
        let is_installing = self.snapshots.is_installing();
        let write = self.writes.front().copied().filter(|_| !is_installing);
        let applied = self.core.applied_index();
        let is_applying = applied < self.core.committed_index() && !is_installing;
        let stalls = &self.shared.stalls;
        stalls.tick(write, is_applying.then_some(applied));
    }

    /// Publishes role, leader and indexes to the handles.
    pub(super) fn publish(&mut self) {
        let (role, leader) = (self.core.role(), self.core.leader());
        let has_changed = leader != self.leader;
        if has_changed && leader.is_some() {
            let changes = &self.shared.counters.leader_changes;
            changes.fetch_add(1, Ordering::Relaxed);
        }
        (self.role, self.leader) = (role, leader);
        let stamp_ms = self.core.time_ms();
        self.shared.log_clock.follow(stamp_ms, role == Role::Leader);
        let local = self.core.reads_locally() && self.stopping.is_none();
        self.shared.reads_locally.store(local, Ordering::Release);
        let status = Status {
            progress: self.progress.clone(),
            snapshots_to: self.snapshots.receivers(),
            installing_snapshot: self.snapshots.is_installing(),
            last_snapshot: self.snapshots.last(),
            oldest_entry_ms: self.oldest_ms,
            ..status(
                &self.core,
                self.maintenance.flushed_index(),
                self.shared.pending(),
            )
        };
        if **self.shared.status.load() != status {
            self.shared.status.store(Arc::new(status));
        }
        // Last, because the tasks that this wakes read the status.
        if has_changed {
            self.inbox.leader_tx.send_replace(leader.unwrap_or(0));
            self.controls.leader_changed(leader, self.core.node_id());
        }
    }
}

/// The status of a core.
pub(crate) fn status(core: &Core, flushed_index: u64, proposals_pending: usize) -> Status {
    Status {
        node_id: core.node_id(),
        role: core.role(),
        leader: core.leader(),
        term: core.term(),
        first_index: core.first_index(),
        last_index: core.last_index(),
        persisted_index: core.persisted_index(),
        committed_index: core.committed_index(),
        applied_index: core.applied_index(),
        flushed_index,
        voters: core.voters().to_vec(),
        learners: core.learners().to_vec(),
        outgoing: core.outgoing().to_vec(),
        progress: Vec::new(),
        proposals_pending,
        snapshots_to: Vec::new(),
        snapshots_failing: core.snapshots_failing(),
        installing_snapshot: false,
        last_snapshot: None,
        oldest_entry_ms: None,
    }
}
