//! The key queues behind etcd's locks and elections. Each key under a queue's name is an entry, the oldest entry is the
//! head, and an entry lives as long as its lease.
//!
//! A waiter watches its predecessor and its own entry, so a release wakes one waiter and an expired entry is noticed
//! immediately. Any member can serve a queue: writes go to the leader and waiting is local. A deleted predecessor never
//! returns with its old create revision, so stale state can only prolong a wait. Before reporting success, the waiter
//! confirms its own lease and entry with the leader.

mod cleanup;
mod entry;
mod error;

pub(super) use entry::{conditional_delete, conditional_put, has_create_revision, prefix_range};
pub use error::QueueError;

use crate::error::{Outcome, ServiceError};
use crate::kv::service::KvService;
use crate::lease::service::LeaseService;
use crate::memory::Account;
use crate::raft::Deadline;
use crate::raft::Raft;
use bytes::Bytes;
use cleanup::CleanupGuard;
use consensus::ProposeError;
use entry::Entry;
use protocol::etcdserverpb::response_op::Response;
use protocol::etcdserverpb::{LeaseGrantRequest, RangeResponse, TxnRequest, TxnResponse};
use state_machine::lease::TimeToLive;
use state_machine::watch::Hub;
use state_machine::watch::{Keys, Spec, Watch, WatchError};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// TTL in seconds of the lease granted to a client that supplies none, as in etcd.
const OWN_LEASE_TTL: i64 = 60;
/// Renewal interval of such a lease during the wait, so that it is still live when the wait ends.
const OWN_LEASE_RENEWAL: Duration = Duration::from_secs(20);
/// Attempts to enqueue when the outcome is unknown, for example after a leader change. Enqueuing is idempotent.
const ENTRY_ATTEMPTS_MAX: usize = 3;

/// A request to join a queue.
pub struct Bid {
    /// Name of the queue.
    pub name: Bytes,
    /// The entry's lease; 0 to have one granted.
    pub lease: i64,
    /// The entry's value.
    pub value: Bytes,
}

/// An entry at the head of its queue. If dropped before [`QueueHead::keep`], the client is gone and the entry is
/// removed.
pub struct QueueHead {
    pub key: Bytes,
    pub lease: i64,
    /// The entry's create revision.
    pub created: i64,
    /// The revision at which it was confirmed as the head; higher than that of every earlier head.
    pub revision: i64,
    cleanup: CleanupGuard,
}

impl QueueHead {
    /// Hands the entry over to the client. From now on, only the client or its lease removes it.
    pub fn keep(mut self) -> QueueHead {
        self.cleanup.disarm();
        self
    }
}

/// Queues clients for locks and elections.
pub struct ConcurrencyService {
    pub raft: Arc<Raft>,
    pub kv: Arc<KvService>,
    pub leases: Arc<LeaseService>,
    pub watches: Hub,
}

impl ConcurrencyService {
    /// Joins a queue and waits to become its head. An existing entry with the same lease keeps its position.
    ///
    /// Dropping the future removes an entry that this call created or waited in, unless a later call has requested it
    /// again. If that removal fails, the lease's expiry removes the entry.
    ///
    /// # Errors
    /// The entry did not become the head. After an unknown outcome it may remain until its lease expires.
    pub async fn wait_for_head(
        self: &Arc<Self>,
        bid: Bid,
        deadline: Deadline,
    ) -> Result<QueueHead, QueueError> {
        let mut cleanup = CleanupGuard::new(Arc::clone(&self.raft));
        let lease = match bid.lease {
            0 => self.own_lease(&mut cleanup, deadline).await?,
            lease => lease,
        };
        let entry = self.enqueue(Entry::new(&bid, lease), deadline).await?;
        if entry.is_new {
            cleanup.delete(&entry);
        }
        let revision = if entry.is_alone {
            entry.revision
        } else {
            self.wait_for_predecessors(&entry, &mut cleanup, deadline)
                .await?
        };
        Ok(QueueHead {
            key: entry.key,
            lease,
            created: entry.created,
            revision,
            cleanup,
        })
    }

    /// Grants a lease for a client that supplies none. It is revoked if the client gives up.
    async fn own_lease(
        &self,
        cleanup: &mut CleanupGuard,
        deadline: Deadline,
    ) -> Result<i64, QueueError> {
        let request = LeaseGrantRequest {
            ttl: OWN_LEASE_TTL,
            id: 0,
        };
        let lease = self
            .leases
            .lease_grant(request, self.step_deadline(deadline))
            .await?
            .id;
        cleanup.revoke(lease);
        Ok(lease)
    }

    /// The deadline for a single request within a long wait.
    fn step_deadline(&self, deadline: Deadline) -> Deadline {
        deadline.no_later_than(self.raft.limits.request_timeout)
    }

    async fn enqueue(
        self: &Arc<Self>,
        entry: Entry,
        deadline: Deadline,
    ) -> Result<Entry, QueueError> {
        let mut attempt = 1;
        loop {
            match self
                .kv
                .txn(entry.enqueue_request(), self.step_deadline(deadline))
                .await
            {
                Err(failure) if attempt < ENTRY_ATTEMPTS_MAX && is_in_doubt(&failure) => {
                    attempt += 1;
                }
                taken => {
                    return entry.with_reply(taken?).ok_or_else(|| {
                        ServiceError::internal("the transaction has an unexpected reply").into()
                    });
                }
            }
        }
    }

    /// Waits until no older entry is left. Returns the revision at which that, the entry and its lease were confirmed.
    async fn wait_for_predecessors(
        self: &Arc<Self>,
        entry: &Entry,
        cleanup: &mut CleanupGuard,
        deadline: Deadline,
    ) -> Result<i64, QueueError> {
        self.raft
            .reached(entry.revision, self.step_deadline(deadline))
            .await?;
        // One future for the whole wait, because the queue may advance more often than the lease is renewed.
        let mut renewing = pin!(self.renew(entry.lease));
        loop {
            let (revision, ahead) = self.read_position(entry, deadline).await?;
            let Some(ahead) = ahead else {
                break;
            };
            // Clean up even if an earlier call created the entry: it holds nothing while it has a predecessor, and this
            // client may be the last one that wants it.
            cleanup.delete(entry);
            let own = self.watch_deletion(entry.key.clone(), revision).await?;
            let ahead = self.watch_deletion(ahead, revision).await?;
            let waiting = async {
                tokio::select! {
                    result = deleted(ahead) => result,
                    result = deleted(own) => result,
                    never = &mut renewing, if entry.has_own_lease => never,
                    () = self.raft.draining.cancelled() => Err(ServiceError::Stopping(Outcome::NotApplied)),
                    // Without a leader this member may miss releases. A retry at another member with the same lease
                    // keeps the position.
                    () = self.raft.leader_lost() => Err(ProposeError::OutcomeUnknown { leader: None }.into()),
                }
            };
            let waited = deadline.within(&self.raft.abort, waiting).await;
            waited.map_err(crate::raft::not_applied)??;
        }
        if entry.has_own_lease {
            self.leases
                .keep_alive(&[entry.lease], self.step_deadline(deadline))
                .await?;
        }
        let lease = self
            .leases
            .lease_view(entry.lease, false, self.step_deadline(deadline));
        match lease.await? {
            Some(lease) if lease.remaining_ms > 0 => {}
            _ => return Err(QueueError::EntryLost),
        }
        // The lease query included a read barrier, so this read is current.
        Ok(self.read_position(entry, deadline).await?.0)
    }

    /// Reads the entry locally. Returns the revision read and the predecessor's key, if any.
    async fn read_position(
        self: &Arc<Self>,
        entry: &Entry,
        deadline: Deadline,
    ) -> Result<(i64, Option<Bytes>), QueueError> {
        let reply = self
            .kv
            .txn(entry.position_request(), self.step_deadline(deadline))
            .await?;
        let revision = reply.header.map_or(0, |header| header.revision);
        let [own, ahead] = ranges(reply)
            .ok_or_else(|| ServiceError::internal("the transaction has an unexpected reply"))?;
        let is_there = own.kvs.first().map(|own| own.create_revision) == Some(entry.created);
        if is_there {
            Ok((revision, ahead.kvs.into_iter().next().map(|kv| kv.key)))
        } else {
            Err(QueueError::EntryLost)
        }
    }

    /// Watches for the deletion of a key that existed at `revision`.
    async fn watch_deletion(&self, key: Bytes, revision: i64) -> Result<Watch, ServiceError> {
        let spec = Spec {
            no_put: true,
            ..Spec::new(Keys::One(key), revision + 1)
        };
        let watches = Account::watches(&self.watches);
        watches.watch(spec).await.map_err(watch_failure)
    }

    /// Renews a lease for as long as this is polled.
    async fn renew(&self, lease: i64) -> ! {
        loop {
            tokio::time::sleep(OWN_LEASE_RENEWAL).await;
            let deadline = Deadline::after(self.raft.limits.request_timeout);
            // If the lease is lost, the watch on the entry's key reports it.
            let _: Result<Vec<TimeToLive>, ServiceError> =
                self.leases.keep_alive(&[lease], deadline).await;
        }
    }

    /// Runs a conditional transaction. Returns the revision and whether the comparison held.
    pub async fn change_if(
        self: &Arc<Self>,
        request: TxnRequest,
        deadline: Deadline,
    ) -> Result<(i64, bool), ServiceError> {
        let reply = self.kv.txn(request, deadline).await?;
        let revision = reply.header.map_or(0, |header| header.revision);
        Ok((revision, reply.succeeded))
    }
}

/// Waits until the watched key may have been deleted.
async fn deleted(mut watch: Watch) -> Result<(), ServiceError> {
    match watch.next().await {
        Ok(_) | Err(WatchError::Compacted(_)) => Ok(()),
        Err(error) => Err(watch_failure(error)),
    }
}

/// Maps the failure of an internal watch to a request error.
pub fn watch_failure(error: WatchError) -> ServiceError {
    match error {
        // The member's watcher limit is reached.
        WatchError::Refused(_) => ServiceError::Propose(ProposeError::Overloaded),
        WatchError::Compacted(_) | WatchError::Unreadable => ServiceError::Store,
        WatchError::Oversized(_) => ServiceError::TooLong,
        WatchError::Stopping => ServiceError::Stopping(Outcome::NotApplied),
    }
}

/// Whether a write may have been applied, because the leader was lost.
fn is_in_doubt(failure: &ServiceError) -> bool {
    let row = failure.info();
    row.outcome == Outcome::Unknown && row.code == Code::Unavailable
}

/// Extracts the responses of a transaction of `N` ranges.
fn ranges<const N: usize>(reply: TxnResponse) -> Option<[RangeResponse; N]> {
    let ranges = reply
        .responses
        .into_iter()
        .map(|reply| match reply.response {
            Some(Response::ResponseRange(range)) => Some(range),
            _ => None,
        });
    ranges.collect::<Option<Vec<_>>>()?.try_into().ok()
}
