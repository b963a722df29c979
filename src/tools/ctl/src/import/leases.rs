//! Mirrors etcd's leases in the center, with the same ids and TTLs. Their owners renew them in etcd, so the import
//! renews them in the center and revokes those that end in etcd.
//!
//! A lease that expires early in the center deletes its keys. It is granted again only after the checkpoint is reset to
//! require a full copy, so that the loss is detected even if the import is killed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use protocol::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
};
use tokio::time::Instant;
use tonic::{Code, Response};

use crate::Error;
use crate::session::{Effect, Session};

/// Maximum interval between renewal rounds.
const ROUND_MAX: Duration = Duration::from_secs(10);
/// How often to check whether a round is due: a new lease may be shorter than all others.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Consecutive failed rounds after which the import fails.
const FAILURES_MAX: u32 = 10;

/// The mirrored leases. Cheap to clone.
#[derive(Clone)]
pub struct Leases {
    source: Session,
    target: Session,
    /// TTL in seconds by lease id; 0 if the lease expired early in the center.
    known: Rc<RefCell<BTreeMap<i64, i64>>>,
    /// The minimum of `known`.
    shortest: Rc<Cell<i64>>,
}

impl Leases {
    pub fn new(source: Session, target: Session) -> Leases {
        Leases {
            source,
            target,
            known: Rc::default(),
            shortest: Rc::new(Cell::new(i64::MAX)),
        }
    }

    /// Number of mirrored leases.
    pub fn len(&self) -> usize {
        self.known.borrow().len()
    }

    /// Whether a lease that is live in etcd expired in the center, so that keys may be missing.
    pub fn lost_any(&self) -> bool {
        self.shortest.get() == 0
    }

    fn learn(&self, id: i64, ttl: i64) {
        self.known.borrow_mut().insert(id, ttl);
        self.shortest.set(self.shortest.get().min(ttl));
    }

    /// Drops matching leases and recomputes the shortest TTL.
    fn forget(&self, is_over: impl Fn(i64, i64) -> bool) {
        let mut known = self.known.borrow_mut();
        known.retain(|id, ttl| !is_over(*id, *ttl));
        self.shortest
            .set(known.values().min().copied().unwrap_or(i64::MAX));
    }

    /// Recovers the leases of an interrupted import. One that is missing from the center counts as lost.
    pub async fn find(&self) -> Result<(), Error> {
        let live = self.list().await?;
        self.renew(live).await
    }

    /// Mirrors every lease of etcd, including lost ones. The checkpoint must already require a full copy.
    pub async fn take_over(&self) -> Result<(), Error> {
        self.forget(|_, ttl| ttl == 0);
        for id in self.list().await? {
            self.ensure(id).await?;
        }
        Ok(())
    }

    /// Renews every live lease for its full TTL. Returns true if none was lost.
    pub async fn settle(&self) -> Result<bool, Error> {
        let live = self.list().await?;
        for id in &live {
            self.ensure(*id).await?;
        }
        self.renew(live).await?;
        Ok(!self.lost_any())
    }

    /// Ensures that a lease exists in the center. Returns its id, or 0 if it has ended in etcd, in which case the
    /// deletion of its keys follows.
    pub async fn ensure(&self, id: i64) -> Result<i64, Error> {
        if id == 0 || self.known.borrow().contains_key(&id) {
            return Ok(id);
        }
        let query = LeaseTimeToLiveRequest { id, keys: false };
        let send = async || {
            let request = self.source.request(query);
            self.source.leases().lease_time_to_live(request).await
        };
        let lease = self.source.call(Effect::Read, send).await?;
        // An expired lease that is not yet revoked has a negative remaining TTL and still has its keys.
        if lease.granted_ttl <= 0 {
            return Ok(0);
        }
        let ttl = lease.granted_ttl;
        let granting = async || {
            let request = self.target.request(LeaseGrantRequest { ttl, id });
            self.target.leases().lease_grant(request).await
        };
        match self.target.call(Effect::Write, granting).await {
            // Already granted by an interrupted import.
            Err(Error::Refused {
                code: Code::FailedPrecondition,
                ..
            }) => {}
            granted => drop(granted?),
        }
        self.learn(id, ttl);
        Ok(id)
    }

    async fn list(&self) -> Result<BTreeSet<i64>, Error> {
        let send = async || {
            let request = self.source.request(LeaseLeasesRequest {});
            self.source.leases().lease_leases(request).await
        };
        let leases = self.source.call(Effect::Read, send).await?.leases;
        Ok(leases.into_iter().map(|lease| lease.id).collect())
    }

    /// Keeps the leases alive in the center while they are live in etcd. Returns only after repeated failures.
    pub async fn keep(&self) -> Error {
        let (mut started, mut failures) = (Instant::now(), 0);
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if !self.is_due(started) {
                continue;
            }
            started = Instant::now();
            match self.round(started).await {
                Ok(()) => failures = 0,
                Err(_) if failures < FAILURES_MAX => failures += 1,
                Err(error) => return error,
            }
        }
    }

    /// Whether the next round is due: a third of the shortest TTL after the last one started.
    fn is_due(&self, started: Instant) -> bool {
        let third = Duration::from_secs(self.shortest.get().unsigned_abs()) / 3;
        started.elapsed() >= third.min(ROUND_MAX)
    }

    /// One renewal round. Renewals come first, so that revocations and grants cannot delay them: leases not revoked in
    /// time expire, and new ones wait for the next round.
    async fn round(&self, started: Instant) -> Result<(), Error> {
        let live = self.list().await?;
        let known: BTreeSet<i64> = self.known.borrow().keys().copied().collect();
        let (kept, ended): (BTreeSet<i64>, BTreeSet<i64>) =
            known.into_iter().partition(|id| live.contains(id));
        self.renew(kept).await?;
        self.forget(|id, _| ended.contains(&id));
        for id in ended {
            if self.is_due(started) {
                return Ok(());
            }
            self.revoke(id).await?;
        }
        for id in live {
            if self.is_due(started) {
                return Ok(());
            }
            self.ensure(id).await?;
        }
        Ok(())
    }

    async fn revoke(&self, id: i64) -> Result<(), Error> {
        let revoking = async || {
            let request = self.target.request(LeaseRevokeRequest { id });
            self.target.leases().lease_revoke(request).await
        };
        match self.target.call(Effect::Write, revoking).await {
            Err(Error::Refused {
                code: Code::NotFound,
                ..
            }) => {}
            revoked => drop(revoked?),
        }
        Ok(())
    }

    async fn renew(&self, ids: BTreeSet<i64>) -> Result<(), Error> {
        self.target
            .retrying(async || self.renew_once(ids.clone()).await)
            .await
    }

    async fn renew_once(&self, ids: BTreeSet<i64>) -> Result<(), Error> {
        // The stream cannot be retried, so refresh an expired token with a unary call first.
        super::checkpoint::read(&self.target).await?;
        let count = ids.len();
        let renewals = ids.into_iter().map(|id| LeaseKeepAliveRequest { id });
        let renewals = self.target.streaming_request(tokio_stream::iter(renewals));
        let mut client = self.target.leases();
        let opening = client.lease_keep_alive(renewals);
        let mut responses = self.target.wait(Effect::Read, opening).await?;
        for _ in 0..count {
            let next = async { responses.message().await.map(Response::new) };
            let response = self.target.wait(Effect::Read, next).await?;
            let response = response.ok_or_else(|| Error::Unreachable {
                endpoint: self.target.endpoint().to_string(),
                reason: "the stream ended before all leases were renewed".to_owned(),
            })?;
            // An expired lease has TTL 0.
            self.learn(response.id, response.ttl);
        }
        Ok(())
    }
}
