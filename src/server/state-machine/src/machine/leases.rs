//! Lease commands. They span several sub state machines, because a lease ends together with its keys.

use super::{Machine, encode};
use crate::auth::Author;
use crate::kv::Rejection;
use crate::lease::{Checkpoint, LeaseRef};
use bytes::Bytes;
use consensus::ApplyContext;
use mutants::mutant;
use protocol::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse, ResponseHeader,
};
use protocol::placement::internal::v1::lease_checkpoint::Remaining;
use protocol::placement::internal::v1::{LeaseCheckpoint, LeaseExpire, command};
use storage::ApplyBatch;

impl Machine {
    pub(super) fn grant(
        &mut self,
        request: LeaseGrantRequest,
        author: Option<&Author>,
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<LeaseGrantResponse, Rejection> {
        let LeaseGrantRequest { ttl, id } = request;
        self.leases.grant(id, ttl, context.index, batch)?;
        let user = author.map(|author| author.user.as_str());
        self.registry.see_lease(id, user, batch);
        Ok(LeaseGrantResponse {
            header: header(self.kv.revision()),
            id,
            ttl,
            error: String::new(),
        })
    }

    pub(super) fn revoke(
        &mut self,
        id: i64,
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Result<LeaseRevokeResponse, Rejection>, storage::Error> {
        if !self.leases.exists(id) {
            return Ok(Err(Rejection::LeaseNotFound));
        }
        let revision = self.end(id, false, batch)?;
        self.registry.end_leases(context, &[id], batch);
        Ok(Ok(LeaseRevokeResponse {
            header: header(revision),
        }))
    }

    /// Expires leases, each in its own revision. Returns false, and does nothing, if the decision was made in another
    /// term than that of its entry.
    pub(super) fn expire(
        &mut self,
        expire: &LeaseExpire,
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<bool, storage::Error> {
        let same_term = expire.term == context.term;
        let same_term = same_term || mutant!(ExpiryOfAnyTerm);
        if !same_term {
            return Ok(false);
        }
        let mut ended = Vec::new();
        for lease in &expire.leases {
            if let Some(id) = self.leases.find(*lease) {
                self.end(id, true, batch)?;
                ended.push(id);
            }
        }
        if mutant!(DeathUntold) {
            return Ok(true);
        }
        self.registry.end_leases(context, &ended, batch);
        Ok(true)
    }

    /// Checkpoints the remaining TTLs. Returns the same as [`Machine::expire`].
    pub(super) fn checkpoint(
        &mut self,
        checkpoint: &LeaseCheckpoint,
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> bool {
        let same_term = checkpoint.term == context.term;
        let same_term = same_term || mutant!(CheckpointOfAnyTerm);
        if !same_term {
            return false;
        }
        let checkpoints = checkpoint.remaining.iter().filter_map(|remaining| {
            Some(Checkpoint {
                lease: remaining.lease?,
                remaining_ms: remaining.remaining_ms,
            })
        });
        let checkpoints: Vec<_> = checkpoints.collect();
        self.leases.checkpoint(&checkpoints, batch);
        true
    }

    /// Deletes a lease and its keys in one revision, and returns that revision. The caller must notify the registry
    /// while applying the same entry, so that the lease's claims are released at once.
    fn end(
        &mut self,
        id: i64,
        has_expired: bool,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<i64, storage::Error> {
        let keys = self.leases.attached(id, batch)?;
        let revision = self.kv.delete_keys(&keys, &mut self.leases, batch)?;
        self.leases.end(id, has_expired, batch)?;
        Ok(revision)
    }
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision,
        ..ResponseHeader::default()
    })
}

/// Encodes a grant for the log. Its id and TTL must be final.
pub fn encode_lease_grant(request: LeaseGrantRequest) -> Bytes {
    encode(command::Command::LeaseGrant(request))
}

/// Encodes a revocation for the log.
pub fn encode_lease_revoke(request: LeaseRevokeRequest) -> Bytes {
    encode(command::Command::LeaseRevoke(request))
}

/// The lease that an encoded command revokes, if any.
pub fn revoked_lease(command: &Bytes) -> Option<i64> {
    super::priority::kind(command).filter(|(kind, _)| *kind == super::fence::LEASE_REVOKE)?;
    match super::decode(command.clone()).ok()? {
        (_, command::Command::LeaseRevoke(request)) => Some(request.id),
        _ => None,
    }
}

/// Encodes lease expiries for the log, decided by the leader of `term`.
pub fn encode_lease_expire(term: u64, leases: Vec<LeaseRef>) -> Bytes {
    encode(command::Command::LeaseExpire(LeaseExpire { term, leases }))
}

/// Encodes checkpoints for the log, decided by the leader of `term`.
pub fn encode_lease_checkpoint(term: u64, checkpoints: &[Checkpoint]) -> Bytes {
    let remaining = checkpoints.iter().map(|checkpoint| Remaining {
        lease: Some(checkpoint.lease),
        remaining_ms: checkpoint.remaining_ms,
    });
    encode(command::Command::LeaseCheckpoint(LeaseCheckpoint {
        term,
        remaining: remaining.collect(),
    }))
}
