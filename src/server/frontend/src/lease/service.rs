//! Lease operations shared by all APIs: grant, revoke, renew and query. Only the leader tracks lease time, so followers
//! forward to it.

use super::controller::{self, Leases};
use crate::error::{Outcome, ServiceError};
use crate::raft::Caller;
use crate::raft::Deadline;
use crate::raft::Interrupted;
use crate::raft::Raft;
use crate::raft::peers::LEASES;
use bytes::Bytes;
use consensus::ReadError;
use protocol::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse,
};
use state_machine::auth::{self, AccessRequest};
use state_machine::kv::Rejection;
use state_machine::lease::{self, TimeToLive};
use state_machine::machine;
use std::sync::Arc;
use std::time::Duration;
use storage::View;
use tokio::time::timeout;

/// Retry interval while there is no leader. A leader change ends it early.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Attempts to find an unused random lease id. With 2^63 ids, a collision is practically impossible.
const ID_ATTEMPTS_MAX: usize = 8;
/// While waiting for an expired lease to be revoked, ask the leader again this often: a new leader may have extended
/// it.
const EXPIRY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Give up after this many polls; the client may retry.
const EXPIRY_POLLS_MAX: usize = 60;

/// The state of a lease, as reported to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseView {
    /// Seconds granted.
    pub ttl: i64,
    /// Remaining time; 0 once expired.
    pub remaining_ms: u64,
    /// The attached keys in order, if requested.
    pub keys: Vec<Bytes>,
}

/// Grants, renews and revokes leases.
pub struct LeaseService {
    pub raft: Arc<Raft>,
    pub leases: Arc<Leases>,
    /// In seconds; long enough to survive a leader change.
    pub lease_ttl_min: i64,
}

impl LeaseService {
    /// Grants a lease.
    ///
    /// # Errors
    /// As for [`Raft::write`], and [`ServiceError::TooManyLeases`].
    pub async fn lease_grant(
        &self,
        request: LeaseGrantRequest,
        deadline: Deadline,
    ) -> Result<LeaseGrantResponse, ServiceError> {
        self.raft.check_quota()?;
        if request.ttl > lease::TTL_MAX {
            return Err(Rejection::LeaseTtlTooLarge.into());
        }
        if self.leases.published().deadlines().len() >= self.raft.limits.leases_max {
            return Err(ServiceError::TooManyLeases);
        }
        let ttl = request.ttl.max(self.lease_ttl_min);
        for _ in 0..ID_ATTEMPTS_MAX {
            let id = match request.id {
                0 => random_id()?,
                id => id,
            };
            let command = machine::encode_lease_grant(LeaseGrantRequest { ttl, id });
            match self.raft.propose(command, deadline).await {
                Err(ServiceError::Refused(Rejection::LeaseExists)) if request.id == 0 => {}
                granted => return granted,
            }
        }
        Err(Rejection::LeaseExists.into())
    }

    /// Revokes a lease and deletes its keys.
    ///
    /// # Errors
    /// As for [`Raft::write`].
    pub async fn lease_revoke(
        &self,
        id: i64,
        deadline: Deadline,
    ) -> Result<LeaseRevokeResponse, ServiceError> {
        let command = machine::encode_lease_revoke(LeaseRevokeRequest { id });
        self.raft.propose(command, deadline).await
    }

    /// Renews leases. One that has expired but is not revoked yet is [`TimeToLive::Expiring`];
    /// see [`LeaseService::wait_for_lease_expiry`].
    ///
    /// # Errors
    /// Always safe to retry. The leases may have been renewed despite an error.
    pub async fn keep_alive(
        &self,
        ids: &[i64],
        deadline: Deadline,
    ) -> Result<Vec<TimeToLive>, ServiceError> {
        for id in ids {
            self.raft.authorize(AccessRequest::Renewal(*id))?;
        }
        self.query_leader(ids, true, deadline).await
    }

    /// Whether the caller may renew a lease. A denial is not an error, so that it does not fail the other renewals of a
    /// stream.
    pub(super) fn may_renew(&self, id: i64) -> Result<bool, ServiceError> {
        match self.raft.authorize(AccessRequest::Renewal(id)) {
            Err(ServiceError::Auth(auth::Rejection::PermissionDenied)) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Waits until an expiring lease is revoked. Returns the TTL that the client can rely on: 0, unless a new leader
    /// extended the lease.
    ///
    /// # Errors
    /// As for [`LeaseService::keep_alive`], or a timeout if the lease is not revoked.
    pub(crate) async fn wait_for_lease_expiry(&self, id: i64) -> Result<i64, ServiceError> {
        let published = self.leases.published();
        for _ in 0..EXPIRY_POLLS_MAX {
            let mut changes = published.subscribe();
            let gone = async {
                while published.deadlines().info(id).is_some() {
                    if changes.changed().await.is_err() {
                        return;
                    }
                }
            };
            let poll_deadline = Deadline::after(EXPIRY_POLL_INTERVAL);
            match poll_deadline.within(&self.raft.abort, gone).await {
                Ok(()) => return Ok(0),
                Err(Interrupted::Stopping) => {
                    return Err(ServiceError::Stopping(Outcome::Unknown));
                }
                Err(Interrupted::TimedOut) => {}
            }
            if !self.may_renew(id)? {
                return Ok(0);
            }
            let deadline = Deadline::after(self.raft.limits.request_timeout);
            match self.query_leader(&[id], true, deadline).await?.first() {
                Some(TimeToLive::Live { ttl, .. }) => return Ok(*ttl),
                Some(TimeToLive::Missing) | None => return Ok(0),
                Some(TimeToLive::Expiring) => {}
            }
        }
        Err(ServiceError::TimedOut(Outcome::Unknown))
    }

    /// Returns a lease's remaining time and, optionally, its keys; `None` if it does not exist.
    ///
    /// # Errors
    /// See [`ServiceError::info`].
    pub(crate) async fn lease_view(
        self: &Arc<Self>,
        id: i64,
        with_keys: bool,
        deadline: Deadline,
    ) -> Result<Option<LeaseView>, ServiceError> {
        let (ttl, remaining_ms) = match self.query_leader(&[id], false, deadline).await?.first() {
            None | Some(TimeToLive::Missing) => return Ok(None),
            Some(TimeToLive::Live { ttl, remaining_ms }) => (Some(*ttl), *remaining_ms),
            Some(TimeToLive::Expiring) => (None, 0),
        };
        // This member may not have reached the state that the leader's response reflects.
        self.raft.read_barrier(deadline).await?;
        let Some(facts) = self.leases.published().deadlines().info(id) else {
            return Ok(None);
        };
        let keys = if with_keys {
            let claim = self.raft.claim(AccessRequest::LeaseKeys(id));
            let reading = move |view: &View| Ok(lease::keys(view, id)?);
            self.raft.read(claim, deadline, reading).await?
        } else {
            Vec::new()
        };
        Ok(Some(LeaseView {
            ttl: ttl.unwrap_or(facts.ttl),
            remaining_ms,
            keys,
        }))
    }

    /// The locally known lease ids, ordered by expiry on the leader and by id elsewhere.
    pub fn lease_ids(&self) -> Vec<i64> {
        let mut ends = self
            .leases
            .published()
            .deadlines()
            .ends(self.leases.now_ms());
        ends.sort_unstable();
        ends.into_iter().map(|(_, id)| id).collect()
    }

    /// The [`LeaseService::lease_ids`] whose keys the caller may read. A lease without keys is visible only to `root`,
    /// because knowing its id is enough to revoke it.
    ///
    /// # Errors
    /// See [`ServiceError::info`].
    pub(crate) async fn visible_lease_ids(
        self: &Arc<Self>,
        deadline: Deadline,
    ) -> Result<Vec<i64>, ServiceError> {
        // A lease granted through the leader may not be applied here yet. Without a leader, use the local state.
        if self.raft.handle.status().leader.is_some() {
            self.raft.read_barrier(deadline).await?;
        }
        let mut ids = self.lease_ids();
        if !self.raft.auth().is_enforced() || self.raft.authorize(AccessRequest::AllData).is_ok() {
            return Ok(ids);
        }
        let caller = Caller::current().ok_or(auth::Rejection::UserEmpty)?;
        let service = Arc::clone(self);
        let is_visible = move |id: &i64, view: &View| {
            let claim = service.raft.claim(AccessRequest::LeaseKeys(*id));
            lease::keys(view, *id).is_ok_and(|keys| !keys.is_empty())
                && service.raft.authorize_read(&claim, view).is_ok()
        };
        let filter = move |view: &View| {
            caller.serve_now(|| ids.retain(|id| is_visible(id, view)));
            Ok(ids)
        };
        let claim = self.raft.claim(AccessRequest::AnyUser);
        self.raft.read(claim, deadline, filter).await
    }

    /// Gets the state of leases from the leader, renewing them if `renew`, and retries across leader changes. The
    /// caller must have authorized the request.
    pub(super) async fn query_leader(
        &self,
        ids: &[i64],
        renew: bool,
        deadline: Deadline,
    ) -> Result<Vec<TimeToLive>, ServiceError> {
        let leader_deadline = deadline.no_later_than(self.raft.leader_wait);
        loop {
            // A former leader whose disk hangs may never respond.
            let attempt = async {
                tokio::select! {
                    biased;
                    () = self.raft.handle.leader_changed() => None,
                    lives = self.try_query_leader(ids, renew) => Some(lives),
                }
            };
            match deadline.within(&self.raft.abort, attempt).await {
                Ok(Some(Some(lives))) => return Ok(lives),
                Ok(Some(None)) => {}
                Ok(None) => continue,
                Err(Interrupted::TimedOut) => {
                    return Err(ServiceError::TimedOut(Outcome::Unknown));
                }
                Err(Interrupted::Stopping) => {
                    return Err(ServiceError::Stopping(Outcome::Unknown));
                }
            }
            let next_leader = timeout(RETRY_PAUSE, self.raft.handle.leader_changed());
            let waited = leader_deadline.within(&self.raft.abort, next_leader).await;
            if waited.is_err() {
                return Err(ServiceError::NoLeader);
            }
        }
    }

    /// Makes one attempt; `None` if there is no leader or it failed.
    async fn try_query_leader(&self, ids: &[i64], renew: bool) -> Option<Vec<TimeToLive>> {
        match self.raft.handle.status().leader {
            None => None,
            Some(leader) if leader == self.raft.identity.node_id => {
                let lives = if renew {
                    self.leases.renew(ids).await
                } else {
                    self.leases.lives(ids).await
                };
                lives
                    .inspect_err(|error: &ReadError| {
                        log::debug!("cannot handle a lease request: {error}")
                    })
                    .ok()
            }
            Some(leader) => {
                let request = controller::encode_request(ids, renew);
                let response = self.raft.peers.request(leader, LEASES, &request).await;
                controller::decode_response(response.ok()?.ok()?, ids.len())
            }
        }
    }
}

/// Returns an unpredictable positive id.
fn random_id() -> Result<i64, ServiceError> {
    let random: Result<[u8; 8], _> = replica::peer::random();
    let random = random.map_err(|error| {
        ServiceError::internal(format_args!("cannot generate a lease id: {error}"))
    })?;
    let id = i64::from_be_bytes(random) & i64::MAX;
    Ok(id.max(1))
}
