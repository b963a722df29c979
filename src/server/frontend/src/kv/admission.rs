//! Admits a write by the memory that it needs. Apply builds a revision and its response whole, and can neither wait nor
//! refuse, so that is decided before the write is proposed.

use super::service::{KvService, SHORT_RANGE_KEYS_MAX};
use crate::error::ServiceError;
use crate::memory::{Account, Charge, RANGE_COPIES, UNIT_BYTES};
use crate::raft::Deadline;
use crate::raft::reply::FromReply;
use bytes::Bytes;
use protocol::etcdserverpb::{PutRequest, RangeRequest};
use state_machine::auth::AccessRequest;
use state_machine::kv::{self, Footprint, Touched};
use state_machine::machine::{self, Reply};
use storage::View;
use tokio::sync::SemaphorePermit;

/// Applying a write may take this much without a reservation. Apply ends its batches by size, so these do not add up.
const UNRESERVED_APPLY_BYTES: usize = 1 << 20;
/// A write with at most this footprint needs no admission, even if a whole pipeline is full of them.
const NEGLIGIBLE: Footprint = Footprint {
    returned_bytes: 16 << 10,
    applied_bytes: 128 << 10,
};

impl KvService {
    /// Proposes a write once there is memory for what it touches. That is measured only if it has no upper bound, or
    /// too many writes are in flight to assume the worst of all of them.
    pub(super) async fn write<T: FromReply<Reply>>(
        &self,
        command: Bytes,
        touched: Touched,
        deadline: Deadline,
    ) -> Result<T, ServiceError> {
        for put in &touched.leased {
            self.check_lease_room(put)?;
        }
        if machine::extends_keys(&command) && !self.gate.is_open_for(kv::ATTRIBUTES_FORMAT) {
            Box::pin(self.gate.require(kv::ATTRIBUTES_FORMAT, deadline)).await?;
        }
        let worst = touched.bytes_max(self.raft.limits.request_bytes_max);
        match worst.and_then(|bytes| self.raft.memory.allow_unmeasured(RANGE_COPIES * bytes)) {
            Some(_allowed) => self.raft.propose(command, deadline).await,
            None => Box::pin(self.write_measured(command, touched, deadline)).await,
        }
    }

    /// Whether a write touches so little that it may be proposed without [`KvService::write`].
    pub(super) fn is_negligible(&self, touched: &Touched) -> Result<bool, ServiceError> {
        for put in &touched.leased {
            self.check_lease_room(put)?;
        }
        if touched.bytes_max(1) == Some(0) {
            return Ok(true);
        }
        let footprint =
            touched.measure(&self.raft.state.view(), Some(SHORT_RANGE_KEYS_MAX as usize));
        Ok(footprint.is_ok_and(|it| {
            it.returned_bytes <= NEGLIGIBLE.returned_bytes
                && it.applied_bytes <= NEGLIGIBLE.applied_bytes
        }))
    }

    async fn write_measured<T: FromReply<Reply>>(
        &self,
        command: Bytes,
        touched: Touched,
        deadline: Deadline,
    ) -> Result<T, ServiceError> {
        let raft = &self.raft;
        // A write that got its memory at the last moment would time out, with an unknown outcome.
        let admission = deadline.halved();
        let _turn = if touched.returns_range() {
            Some(self.take_turn(admission).await?)
        } else {
            None
        };
        let footprint = self.measure(touched, admission).await?;
        if footprint.applied_bytes > raft.limits.apply_bytes_max {
            return Err(ServiceError::RevisionTooLarge);
        }
        let bytes = RANGE_COPIES * footprint.returned_bytes
            + footprint
                .applied_bytes
                .saturating_sub(UNRESERVED_APPLY_BYTES);
        let reservation = if bytes < RANGE_COPIES * UNIT_BYTES {
            None
        } else {
            raft.reserve(bytes, admission).await?
        };
        let reply = raft.propose(command, deadline).await?;
        reservation.into_iter().for_each(Charge::keep_until_encoded);
        Ok(reply)
    }

    /// Waits behind the other writes that return a range. That counts as a wait for memory, because it can use up the
    /// time for measuring.
    async fn take_turn(&self, deadline: Deadline) -> Result<SemaphorePermit<'_>, ServiceError> {
        let raft = &self.raft;
        let turn = async {
            let permit = raft.memory.range_writes.acquire();
            match Account::current() {
                Some(account) => account.wait(permit).await,
                None => permit.await,
            }
        };
        let turn = deadline.within(&raft.abort, turn).await;
        turn.map_err(|interrupted| raft.no_memory(interrupted))?
            .map_err(|error| ServiceError::internal(error))
    }

    async fn measure(
        &self,
        touched: Touched,
        deadline: Deadline,
    ) -> Result<Footprint, ServiceError> {
        let short = touched.measure(&self.raft.state.view(), Some(SHORT_RANGE_KEYS_MAX as usize));
        if !matches!(short, Err(kv::ReadFailure::TooLong)) {
            return Ok(short?);
        }
        // Apply checks the user's permissions for the keys.
        let claim = self.raft.claim(AccessRequest::AnyUser);
        let long = move |view: &View| touched.measure(view, None);
        self.raft.read(claim, deadline, long).await
    }

    /// Refuses another key or label for a lease whose end would not fit in memory: an expiry cannot be refused.
    pub(super) fn check_lease_room(&self, put: &PutRequest) -> Result<(), ServiceError> {
        let (lease, key) = (put.lease, &put.key);
        if lease == 0 {
            return Ok(());
        }
        let raft = &self.raft;
        let info = raft.published.leases.deadlines().info(lease);
        let bytes = info.as_ref().map_or(0, kv::lease_end_bytes);
        if bytes < raft.limits.apply_bytes_max {
            return Ok(());
        }
        let request = RangeRequest {
            key: key.clone(),
            keys_only: true,
            with_attributes: true,
            ..RangeRequest::default()
        };
        let found = raft
            .published
            .kv
            .range(&raft.state.view(), &request, usize::MAX)?;
        (!kv::grows_lease(put, found.kvs.first()))
            .then_some(())
            .ok_or(ServiceError::LeaseFull)
    }
}
