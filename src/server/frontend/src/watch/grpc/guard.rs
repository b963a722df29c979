//! Authorizes watchers, on creation and again for every batch of events, because a watcher can outlive its user's
//! permission.

use crate::error::ServiceError;
use crate::raft::Raft;
use state_machine::auth::{self, AccessRequest};
use state_machine::watch::{Batch, Rejection, Spec};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Tracks the watchers of one stream that are being cancelled for lack of permission.
pub(super) struct Guard {
    raft: Arc<Raft>,
    denied: BTreeMap<i64, auth::Rejection>,
    /// Denied watchers whose cancellation has not been sent to the hub.
    unsent: VecDeque<i64>,
}

impl Guard {
    pub(super) fn new(raft: Arc<Raft>) -> Guard {
        Guard {
            raft,
            denied: BTreeMap::new(),
            unsent: VecDeque::new(),
        }
    }

    /// Returns `spec` if the caller may watch its keys.
    pub(super) fn check(&self, spec: Spec) -> Result<Spec, Rejection> {
        match self.authorize(&spec) {
            Ok(()) => Ok(spec),
            Err(refusal) => Err(Rejection::Denied(refusal)),
        }
    }

    fn authorize(&self, spec: &Spec) -> Result<(), auth::Rejection> {
        let authorized = self.raft.authorize(AccessRequest::Watch(&spec.keys));
        authorized.map_err(|failure| match failure {
            ServiceError::Auth(refusal) => refusal,
            _ => auth::Rejection::PermissionDenied,
        })
    }

    /// Whether users and roles are being reloaded, so that nothing can be authorized.
    pub(super) fn must_wait(&self) -> bool {
        let auth = self.raft.auth();
        auth.is_enforced() && auth.state().is_none()
    }

    /// Whether the caller may see these events. If not, their watcher is queued for cancellation.
    pub(super) fn authorize_batch(&mut self, batch: &Batch) -> bool {
        if self.denied.contains_key(&batch.watch_id) {
            return false;
        }
        match self.authorize(batch.spec()) {
            Ok(()) => true,
            Err(refusal) => {
                self.denied.insert(batch.watch_id, refusal);
                self.unsent.push_back(batch.watch_id);
                false
            }
        }
    }

    /// Takes the next watcher to cancel.
    pub(super) fn next_cancellation(&mut self) -> Option<i64> {
        self.unsent.pop_front()
    }

    /// Whether a watcher is waiting to be cancelled.
    pub(super) fn has_cancellation(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Returns the reason if this guard cancelled the watcher, and frees its id.
    pub(super) fn take_denial(&mut self, watch_id: i64) -> Option<Rejection> {
        self.denied.remove(&watch_id).map(Rejection::Denied)
    }
}
