//! Removes the queue entry of a client that has gone away.

use super::entry::{Entry, conditional_delete};
use crate::raft::Raft;
use bytes::Bytes;
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::{Compare, LeaseRevokeRequest};
use state_machine::machine;
use std::sync::Arc;

/// Proposes a cleanup command on drop, unless disarmed. Nothing waits for the reply: if the command is lost, the
/// lease's expiry removes the entry.
pub(super) struct CleanupGuard {
    raft: Arc<Raft>,
    command: Option<Bytes>,
}

impl CleanupGuard {
    /// Creates a guard without a command.
    pub(super) fn new(raft: Arc<Raft>) -> CleanupGuard {
        CleanupGuard {
            raft,
            command: None,
        }
    }

    /// Arms the guard to revoke a lease that only this call knows.
    pub(super) fn revoke(&mut self, id: i64) {
        self.command = Some(machine::encode_lease_revoke(LeaseRevokeRequest { id }));
    }

    /// Arms the guard to delete an entry, unless a later call rewrites it. An armed lease revocation already covers
    /// that.
    pub(super) fn delete(&mut self, entry: &Entry) {
        if self.command.is_some() {
            return;
        }
        let unchanged = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: entry.key.clone(),
            target_union: Some(TargetUnion::ModRevision(entry.revision)),
            ..Compare::default()
        };
        self.command = Some(machine::encode_txn(conditional_delete(
            &entry.key, unchanged,
        )));
    }

    pub(super) fn disarm(&mut self) {
        self.command = None;
    }
}

impl Drop for CleanupGuard {
    fn drop(&mut self) {
        let Some(command) = self.command.take() else {
            return;
        };
        if let Err(error) = self.raft.submit(command) {
            log::debug!("cannot remove a queue entry: {error}; it expires with its lease");
        }
    }
}
