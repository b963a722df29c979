//! The leases of etcd in the center: the same ids and times. Their owners renew them at etcd, so as long as the
//! import runs, it renews them here; those that end there are ended here.
//!
//! A lease that ends here too early takes its keys along. Nothing may hide that: it is granted again only once the mark
//! says that everything is to be compared, so that an import which is killed at any moment finds it out.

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

use crate::ctl::Error;
use crate::ctl::session::{Effect, Session};

/// Rounds of renewal are at most this far apart.
const ROUND_MAX: Duration = Duration::from_secs(10);
/// How often it is looked whether a round is due: a new lease may be shorter than all others.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Rounds that may fail one after the other before the import gives up.
const FAILURES_MAX: u32 = 10;

/// The leases that were taken over; cheap to clone.
#[derive(Clone)]
pub struct Leases {
    source: Session,
    target: Session,
    /// Seconds of each by its id; 0 when it ended here too early.
    known: Rc<RefCell<BTreeMap<i64, i64>>>,
    /// The lowest of them.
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

    /// How many there are.
    pub fn len(&self) -> usize {
        self.known.borrow().len()
    }

    /// Whether one has ended here that lives at etcd. Keys may be missing then.
    pub fn lost_any(&self) -> bool {
        self.shortest.get() == 0
    }

    fn learn(&self, id: i64, ttl: i64) {
        self.known.borrow_mut().insert(id, ttl);
        self.shortest.set(self.shortest.get().min(ttl));
    }

    /// Forgets leases, and how short they were.
    fn forget(&self, is_over: impl Fn(i64, i64) -> bool) {
        let mut known = self.known.borrow_mut();
        known.retain(|id, ttl| !is_over(*id, *ttl));
        self.shortest
            .set(known.values().min().copied().unwrap_or(i64::MAX));
    }

    /// Finds the leases of an import that was interrupted. One that is not here any more counts as lost.
    pub async fn find(&self) -> Result<(), Error> {
        let living = self.list().await?;
        self.renew(living).await
    }

    /// Takes every lease of etcd over, lost ones too. For an import that compares all keys afterwards, and whose mark
    /// says so.
    pub async fn take_over(&self) -> Result<(), Error> {
        self.forget(|_, ttl| ttl == 0);
        for id in self.list().await? {
            self.ensure(id).await?;
        }
        Ok(())
    }

    /// Makes every lease of etcd live for its whole time from now on. Answers whether none was lost.
    pub async fn settle(&self) -> Result<bool, Error> {
        let living = self.list().await?;
        for id in &living {
            self.ensure(*id).await?;
        }
        self.renew(living).await?;
        Ok(!self.lost_any())
    }

    /// Makes sure that a lease is here; returns its id, or 0 when it has ended at etcd. The deletion of its keys
    /// comes behind then.
    pub async fn ensure(&self, id: i64) -> Result<i64, Error> {
        if id == 0 || self.known.borrow().contains_key(&id) {
            return Ok(id);
        }
        let question = LeaseTimeToLiveRequest { id, keys: false };
        let asking = async || {
            let request = self.source.request(question);
            self.source.leases().lease_time_to_live(request).await
        };
        let lease = self.source.call(Effect::Read, asking).await?;
        // One that is over but still there has a negative time left, and its keys.
        if lease.granted_ttl <= 0 {
            return Ok(0);
        }
        let ttl = lease.granted_ttl;
        let granting = async || {
            let request = self.target.request(LeaseGrantRequest { ttl, id });
            self.target.leases().lease_grant(request).await
        };
        match self.target.call(Effect::Write, granting).await {
            // From an import that was interrupted.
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
        let asking = async || {
            let request = self.source.request(LeaseLeasesRequest {});
            self.source.leases().lease_leases(request).await
        };
        let leases = self.source.call(Effect::Read, asking).await?.leases;
        Ok(leases.into_iter().map(|lease| lease.id).collect())
    }

    /// Keeps the leases alive here as long as they live at etcd. Returns only when that fails for long.
    pub async fn keep(&self) -> Error {
        let (mut begun, mut failures) = (Instant::now(), 0);
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            if !self.is_due(begun) {
                continue;
            }
            begun = Instant::now();
            match self.round(begun).await {
                Ok(()) => failures = 0,
                Err(_) if failures < FAILURES_MAX => failures += 1,
                Err(error) => return error,
            }
        }
    }

    /// Whether it is time for the round behind the one that began then: a third of the shortest lease.
    fn is_due(&self, begun: Instant) -> bool {
        let third = Duration::from_secs(self.shortest.get().unsigned_abs()) / 3;
        begun.elapsed() >= third.min(ROUND_MAX)
    }

    /// Renews first. What has ended at etcd or is new there may be much, and must not keep the others waiting: leases
    /// that are not ended here in time end by themselves, new ones come with the next round.
    async fn round(&self, begun: Instant) -> Result<(), Error> {
        let living = self.list().await?;
        let known: BTreeSet<i64> = self.known.borrow().keys().copied().collect();
        let (kept, ended): (BTreeSet<i64>, BTreeSet<i64>) =
            known.into_iter().partition(|id| living.contains(id));
        self.renew(kept).await?;
        self.forget(|id, _| ended.contains(&id));
        for id in ended {
            if self.is_due(begun) {
                return Ok(());
            }
            self.revoke(id).await?;
        }
        for id in living {
            if self.is_due(begun) {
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
        // The stream cannot be repeated; this call replaces an expired token first.
        super::mark::read(&self.target).await?;
        let count = ids.len();
        let renewals = ids.into_iter().map(|id| LeaseKeepAliveRequest { id });
        let renewals = self
            .target
            .request_without_end(tokio_stream::iter(renewals));
        let mut client = self.target.leases();
        let opening = client.lease_keep_alive(renewals);
        let mut answers = self.target.answer(Effect::Read, opening).await?;
        for _ in 0..count {
            let next = async { answers.message().await.map(Response::new) };
            let answer = self.target.answer(Effect::Read, next).await?;
            let answer = answer.ok_or_else(|| Error::Unreachable {
                endpoint: self.target.endpoint().to_string(),
                reason: "it does not answer all renewals".to_owned(),
            })?;
            // A lease that has ended is answered with 0.
            self.learn(answer.id, answer.ttl);
        }
        Ok(())
    }
}
