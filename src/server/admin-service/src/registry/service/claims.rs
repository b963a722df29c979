//! Acquiring, waiting for and releasing names, locks and elections.

use super::Registry;
use super::filter::Kind;
use frontend::audit::Line;
use frontend::error::{Outcome, ServiceError};
use placement_service::names::ClusterName;
use placement_service::{Result, Versioned};
use registry::entity::{Claim, Entry, EntryKey, Holder, Key, Millis, Purpose};
use registry::{ClaimRequest, Command};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Longest wait of one request.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(24 * 3600);
/// Time reserved at the end of a request to leave the queue and respond: a quarter of what remains, at most this.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(1);

/// An attempt to acquire a claim.
pub struct Bid {
    pub(crate) purpose: Purpose,
    pub name: String,
    pub holder: Holder,
    /// 0 does not wait.
    pub wait_ms: Millis,
    /// 0 holds the claim until its owner ends.
    pub hold_ms: Millis,
}

#[derive(Clone, Copy)]
pub struct Claims<'a> {
    pub(super) registry: Registry<'a>,
}

impl Claims<'_> {
    /// Returns whether the bidder holds the claim, and the claim. The request's deadline includes the wait.
    pub async fn acquire(
        self,
        cluster: &ClusterName,
        bid: Bid,
    ) -> Result<Versioned<(bool, Option<Claim>)>> {
        let (kind, name) = (Kind::Claim(bid.purpose), &bid.name);
        let is_audited = self.registry.audits_all || bid.purpose == Purpose::Name;
        let line = is_audited.then(|| Line::begin(&format!("take {kind} {name:?} of {cluster}")));
        let result = self.bid(cluster, bid).await;
        match (line, &result) {
            // A failed attempt changed nothing.
            (Some(line), Ok(((false, _), _))) => line.discard(),
            (Some(line), result) => line.end(result.as_ref()),
            (None, _) => {}
        }
        result
    }

    async fn bid(
        self,
        cluster: &ClusterName,
        bid: Bid,
    ) -> Result<Versioned<(bool, Option<Claim>)>> {
        let (store, wait) = (self.registry.store, Duration::from_millis(bid.wait_ms));
        // Joining the queue gets only the ordinary request timeout.
        let mut joining = self.registry;
        joining.store.deadline = store
            .deadline
            .no_later_than(store.raft.limits.request_timeout);
        let bid = ClaimRequest {
            cluster: joining.store.known_cluster(cluster).await?,
            purpose: bid.purpose,
            name: bid.name,
            holder: bid.holder,
            hold: (bid.hold_ms != 0).then_some(bid.hold_ms),
            waits: !wait.is_zero(),
        };
        let ((acquired, claim), revision) = joining.propose(Command::Acquire(bid.clone())).await?;
        if acquired || !bid.waits {
            return Ok(((acquired, Some(claim)), revision));
        }
        // The claim lists the whole queue, of which every waiter would otherwise keep a copy.
        drop(claim);
        let left = (store.deadline.at()).saturating_duration_since(Instant::now());
        let until = Instant::now() + wait.min(left - WITHDRAWAL_TIME.min(left / 4));
        let claim = match self.wait_for_claim(&bid, revision, until).await? {
            // Leave the queue before reporting failure. The claim may have been granted meanwhile.
            None => self
                .withdraw(&bid)
                .await
                .map_err(ServiceError::after_changes)?,
            claim => claim,
        };
        let acquired = (claim.as_ref()).is_some_and(|claim| claim.holder.is_still(&bid.holder));
        Ok(((acquired, claim), self.registry.local().revision()))
    }

    /// Waits in the queue. Returns the claim once the bidder holds it; `None` at `until` or if the bidder is no longer
    /// queued.
    async fn wait_for_claim(
        self,
        bid: &ClaimRequest,
        revision: u64,
        until: Instant,
    ) -> Result<Option<Claim>> {
        let (local, key) = (self.registry.local(), entry_key(bid));
        let waiting = async {
            local.reached(revision).await;
            let entry = local.dequeued(&key, &bid.holder).await;
            match entry.as_deref() {
                Some(Entry::Claim(claim)) if claim.holder.is_still(&bid.holder) => {
                    Some(claim.clone())
                }
                // The bidder's owner has ended, or another process has replaced it in the queue.
                _ => None,
            }
        };
        let raft = self.registry.store.raft;
        tokio::select! {
            claim = timeout_at(until, waiting) => Ok(claim.unwrap_or(None)),
            // The queue position is kept for a while, so the client can retry at another member.
            () = raft.draining.cancelled() => Err(ServiceError::Stopping(Outcome::Unknown)),
            // Likewise without a leader: this member would never see the grant.
            () = raft.leader_lost() => Err(consensus::ProposeError::OutcomeUnknown { leader: None }.into()),
        }
    }

    /// Leaves the queue without releasing a claim that was granted meanwhile. Returns the resulting claim.
    async fn withdraw(self, bid: &ClaimRequest) -> Result<Option<Claim>> {
        let command = Command::Release {
            cluster: bid.cluster,
            purpose: bid.purpose,
            name: bid.name.clone(),
            holder: bid.holder.clone(),
            // No claim ever has token 0.
            token: Some(0),
        };
        let ((), revision) = self.registry.propose(command).await?;
        let reached = self.registry.local().reached(revision);
        self.registry.store.until_applied(reached).await?;
        Ok(match self.claim_entry(bid).as_deref() {
            Some(Entry::Claim(claim)) => Some(claim.clone()),
            _ => None,
        })
    }

    /// Returns the local registry entry that `bid` is for; `None` if the claim is free.
    fn claim_entry(self, bid: &ClaimRequest) -> Option<Arc<Entry>> {
        let key = entry_key(bid);
        self.registry.local().read(|state| state.get(&key).cloned())
    }

    /// Releases a claim of `holder`, or leaves its queue; with a `token`, only if it is held under that one. Returns
    /// whether it was released.
    pub async fn release(
        self,
        cluster: &ClusterName,
        (purpose, name): (Purpose, String),
        holder: Holder,
        token: Option<u64>,
    ) -> Result<Versioned<bool>> {
        let what = match Kind::Claim(purpose) {
            kind if self.registry.audits_all => {
                Some(format!("take {kind} {name:?} of {cluster} away"))
            }
            Kind::Claim(Purpose::Name) => Some(format!("give name {name:?} of {cluster} back")),
            _ => None,
        };
        let command = |cluster| Command::Release {
            cluster,
            purpose,
            name,
            holder,
            token,
        };
        self.registry.change(what, cluster, command).await
    }

    /// Releases the claim of the current holder, unless its token is not the `expected` one or it changes meanwhile.
    pub(crate) async fn force_release(
        self,
        cluster: &ClusterName,
        (purpose, name): (Purpose, String),
        expected: Option<u64>,
    ) -> Result<Versioned<bool>> {
        let (_, entry) = self
            .registry
            .get(cluster, Kind::Claim(purpose), &name)
            .await?;
        match &*entry {
            Entry::Claim(claim) if expected.is_none_or(|token| token == claim.token) => {
                self.release(
                    cluster,
                    (purpose, name),
                    claim.holder.clone(),
                    Some(claim.token),
                )
                .await
            }
            _ => Ok((false, self.registry.local().revision())),
        }
    }
}

fn entry_key(bid: &ClaimRequest) -> EntryKey {
    EntryKey {
        cluster: bid.cluster,
        key: Key::Claim(bid.purpose, bid.name.clone()),
    }
}
