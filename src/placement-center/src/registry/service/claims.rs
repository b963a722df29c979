//! Acquiring, waiting for and releasing names, locks and elections.

use super::RegistryService;
use super::translate;
use crate::error::{Outcome, ServiceError};
use crate::raft::Deadline;
use crate::raft::Interrupted;
use protocol::placement::v1::*;
use registry::entity::{Claim, Entry, EntryKey, Key};
use registry::{ClaimRequest, Command, Reply};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Longest wait of one request.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(24 * 3600);
/// Time reserved at the end of a request to leave the queue and respond: a quarter of what remains, at most this.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(1);
/// Minimum interval between a waiter's checks of the registry, since there may be many waiters.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);

impl RegistryService {
    pub(crate) async fn acquire(
        &self,
        request: AcquireRequest,
        deadline: Deadline,
    ) -> Result<AcquireResponse, ServiceError> {
        let purpose = translate::purpose(request.kind())?;
        // `deadline` includes the wait. Joining the queue gets only the ordinary request timeout.
        let step = deadline.no_later_than(self.raft.limits.request_timeout);
        let cluster = self.placement.cluster(request.cluster, step).await?;
        let bid = ClaimRequest {
            cluster,
            purpose,
            name: request.name,
            holder: translate::holder_from(request.holder)?,
            hold: (request.hold_ms != 0).then_some(request.hold_ms),
            waits: request.wait_ms > 0,
        };
        let applied = self
            .propose_registry(&Command::Acquire(bid.clone()), step)
            .await?;
        let Reply::Claim {
            mut acquired,
            claim,
        } = applied.reply
        else {
            return Err(ServiceError::unexpected_reply());
        };
        let (mut claim, mut revision) = (Some(claim), applied.revision);
        if !acquired && bid.waits {
            let left = deadline.at().saturating_duration_since(Instant::now());
            let longest = left - WITHDRAWAL_TIME.min(left / 4);
            let wait = Duration::from_millis(request.wait_ms).min(longest);
            claim = self
                .wait_for_claim(&bid, revision, Instant::now() + wait)
                .await?;
            if claim.is_none() {
                // Leave the queue before reporting failure. The claim may have been granted meanwhile.
                claim = self.withdraw(&bid, deadline).await?;
            }
            let holder = claim.as_ref().map(|claim| &claim.holder);
            acquired = holder.is_some_and(|holder| holder.is_still(&bid.holder));
            revision = self.coordination().revision();
        }
        Ok(AcquireResponse {
            acquired,
            claim: claim.map(|claim| translate::claim(bid.purpose, &bid.name, &claim)),
            revision,
        })
    }

    /// Waits in the queue. Returns the claim once the bidder holds it; `None` at `until` or if the bidder is no longer
    /// queued.
    async fn wait_for_claim(
        &self,
        bid: &ClaimRequest,
        revision: u64,
        until: Instant,
    ) -> Result<Option<Claim>, ServiceError> {
        let mut changes = self.coordination().subscribe();
        let waiting = async {
            self.coordination().reached(revision).await;
            loop {
                changes.mark_unchanged();
                let entry = self.claim_entry(bid);
                let Some(Entry::Claim(claim)) = entry.as_deref() else {
                    return None;
                };
                if claim.holder.is_still(&bid.holder) {
                    return Some(claim.clone());
                }
                // Another process may have replaced this bidder in the queue.
                let mut waiting = claim.waiting.iter();
                if !waiting.any(|waiter| waiter.holder.is_still(&bid.holder)) {
                    return None;
                }
                sleep(POLL_INTERVAL_MIN).await;
                changes.changed().await.ok()?;
            }
        };
        tokio::select! {
            claim = timeout_at(until, waiting) => Ok(claim.unwrap_or(None)),
            // The queue position is kept for a while, so the client can retry at another member.
            () = self.raft.draining.cancelled() => Err(ServiceError::Stopping(Outcome::Unknown)),
            // Likewise without a leader: this member would never see the grant.
            () = self.raft.leader_lost() => Err(consensus::ProposeError::OutcomeUnknown { leader: None }.into()),
        }
    }

    /// Leaves the queue without releasing a claim that was granted meanwhile. Returns the resulting claim.
    async fn withdraw(
        &self,
        bid: &ClaimRequest,
        deadline: Deadline,
    ) -> Result<Option<Claim>, ServiceError> {
        let command = Command::Release {
            cluster: bid.cluster,
            purpose: bid.purpose,
            name: bid.name.clone(),
            holder: bid.holder.clone(),
            // No claim ever has token 0.
            token: Some(0),
        };
        let revision = self.propose_registry(&command, deadline).await?.revision;
        let reached = self.coordination().reached(revision);
        match deadline.within(&self.raft.abort, reached).await {
            Ok(()) => Ok(match self.claim_entry(bid).as_deref() {
                Some(Entry::Claim(claim)) => Some(claim.clone()),
                _ => None,
            }),
            Err(Interrupted::TimedOut) => Err(ServiceError::TimedOut(Outcome::Unknown)),
            Err(Interrupted::Stopping) => Err(ServiceError::Stopping(Outcome::Unknown)),
        }
    }

    /// Returns the local registry entry that `bid` is for; `None` if the claim is free.
    fn claim_entry(&self, bid: &ClaimRequest) -> Option<Arc<Entry>> {
        let place = EntryKey {
            cluster: bid.cluster,
            key: Key::Claim(bid.purpose, bid.name.clone()),
        };
        self.coordination().read(|state| state.get(&place).cloned())
    }

    pub(crate) async fn release(
        &self,
        request: ReleaseRequest,
        deadline: Deadline,
    ) -> Result<ReleaseResponse, ServiceError> {
        let command = Command::Release {
            purpose: translate::purpose(request.kind())?,
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            name: request.name,
            holder: translate::holder_from(request.holder)?,
            token: (request.token != 0).then_some(request.token),
        };
        let applied = self.propose_registry(&command, deadline).await?;
        match applied.reply {
            Reply::Released(released) => Ok(ReleaseResponse {
                released,
                revision: applied.revision,
            }),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }
}
