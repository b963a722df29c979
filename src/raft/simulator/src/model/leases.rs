//! Reference model for leases: their existence, their checkpoints, and the deletion of their keys when they end.

use super::{Model, header};
use bytes::Bytes;
use consensus::core::Position;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeResponse};
use protocol::mvccpb::KeyValue;
use state_machine::kv::Rejection;
use state_machine::lease::{Checkpoint, LeaseRef};
use std::collections::BTreeMap;

/// All leases, by id.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    leases_by_id: BTreeMap<i64, Lease>,
    /// Leases that expired since the last `take_expired`.
    expired: Vec<i64>,
}

/// One lease.
#[derive(Clone, Copy, Debug)]
struct Lease {
    /// Index of the entry that granted it.
    granted: u64,
    /// Remaining time at the last checkpoint; 0 means the full TTL.
    remaining_ms: u64,
}

impl Leases {
    /// Whether a put may name this lease; 0 means no lease.
    pub(super) fn has(&self, id: i64) -> bool {
        id == 0 || self.leases_by_id.contains_key(&id)
    }

    /// Whether the lease exists.
    pub(crate) fn lives(&self, id: i64) -> bool {
        self.leases_by_id.contains_key(&id)
    }

    /// Whether there are no leases.
    pub(crate) fn is_empty(&self) -> bool {
        self.leases_by_id.is_empty()
    }

    /// Takes the leases that expired since the last call.
    pub(crate) fn take_expired(&mut self) -> Vec<i64> {
        std::mem::take(&mut self.expired)
    }

    /// The checkpointed remaining time; `None` if the lease has its full TTL.
    pub(crate) fn checkpoint_of(&self, id: i64) -> Option<u64> {
        let remaining_ms = self.leases_by_id.get(&id)?.remaining_ms;
        (remaining_ms > 0).then_some(remaining_ms)
    }

    fn is(&self, lease: LeaseRef) -> bool {
        self.leases_by_id
            .get(&lease.id)
            .is_some_and(|found| found.granted == lease.granted)
    }

    /// Applies checkpoints. Always returns true, the reply to a command from the current term.
    pub(super) fn apply_checkpoints(&mut self, checkpoints: &[Checkpoint]) -> bool {
        for checkpoint in checkpoints {
            if self.is(checkpoint.lease)
                && let Some(lease) = self.leases_by_id.get_mut(&checkpoint.lease.id)
            {
                lease.remaining_ms = checkpoint.remaining_ms;
            }
        }
        true
    }
}

impl Model {
    /// Clients use only fresh ids and valid TTLs, so this never fails.
    pub(super) fn grant(
        &mut self,
        request: LeaseGrantRequest,
        position: Position,
    ) -> Result<LeaseGrantResponse, Rejection> {
        let lease = Lease {
            granted: position.index,
            remaining_ms: 0,
        };
        self.leases.leases_by_id.insert(request.id, lease);
        Ok(LeaseGrantResponse {
            header: header(self.now.revision),
            id: request.id,
            ttl: request.ttl,
            error: String::new(),
        })
    }

    pub(super) fn revoke(&mut self, id: i64) -> Result<LeaseRevokeResponse, Rejection> {
        if !self.leases.leases_by_id.contains_key(&id) {
            return Err(Rejection::LeaseNotFound);
        }
        self.end(id);
        self.end_lease_owners(&[id]);
        Ok(LeaseRevokeResponse {
            header: header(self.now.revision),
        })
    }

    /// Applies expiries. Always returns true, the reply to a command from the current term.
    pub(super) fn expire(&mut self, leases: &[LeaseRef]) -> bool {
        let mut ended = Vec::new();
        for lease in leases {
            if self.leases.is(*lease) {
                self.leases.expired.push(lease.id);
                self.end(lease.id);
                ended.push(lease.id);
            }
        }
        self.end_lease_owners(&ended);
        true
    }

    /// Removes a lease and deletes its keys in one revision.
    fn end(&mut self, id: i64) {
        self.leases.leases_by_id.remove(&id);
        let all = (Bytes::new(), Bytes::from_static(b"\0"));
        let mut matched: Vec<KeyValue> = self.live_keys(&all.0, &all.1, self.now.revision);
        matched.retain(|kv| kv.lease == id);
        if !matched.is_empty() {
            self.now.revision += 1;
            self.delete_keys(&matched, self.now.revision);
        }
    }
}
