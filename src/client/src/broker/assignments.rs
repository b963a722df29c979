//! The shards of assignment groups that a broker owns, as a stream of "start" and "stop".

use super::fence::{Origin, ShardWriter};
use super::heartbeat::Report;
use super::{Broker, LeadershipLease, ended};
use crate::Error;
use crate::cluster::{ClusterView, IsrMember, Layout, ShardId, is_assignment_group};
use std::collections::{HashMap, VecDeque};
use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

/// How often the lease is checked for a renewal or an early end, neither of which is signalled.
const LEASE_POLL: Duration = Duration::from_millis(20);

/// A change of what this broker owns.
#[derive(Debug)]
pub enum Assignment {
    /// Start working on a shard.
    Start(OwnedShard),
    /// Stop working on a shard, then drop the value.
    Stop(Stopping),
}

/// One period in which this broker owns a shard. Clones share it.
#[derive(Clone, Debug)]
pub struct OwnedShard(Arc<Ownership>);

#[derive(Debug)]
struct Ownership {
    id: ShardId,
    group: String,
    epoch: u64,
    lease: LeadershipLease,
    is_released: AtomicBool,
    /// The wrapper keeps [`OwnedShard`] unwind-safe, as it was released. A panic cannot leave a client inconsistent.
    writer: AssertUnwindSafe<ShardWriter>,
}

/// A shard that this broker must stop. Drop it once the work has stopped: unless the broker's lease has expired, the
/// next owner starts only then. A broker that takes more than two leases is fenced.
#[derive(Debug)]
pub struct Stopping {
    shard: OwnedShard,
    released: Arc<Notify>,
}

/// The changes of what a broker owns. See [`Broker::assignments`].
#[derive(Debug)]
pub struct Assignments {
    member: IsrMember,
    view: ClusterView,
    origin: Arc<Origin>,
    lease: LeadershipLease,
    report: watch::Sender<Report>,
    end: watch::Receiver<Option<Error>>,
    released: Arc<Notify>,
    /// The shards that were started and are not released yet.
    started: HashMap<ShardId, Started>,
    /// Changes that are due; stops come first.
    due: VecDeque<Due>,
    /// The layout's revision and the lease's state from which `due` was derived; `None` if it is outdated.
    basis: Option<(u64, bool)>,
    /// Why the stream ends once everything is stopped.
    failure: Option<Error>,
}

#[derive(Debug)]
struct Started {
    shard: OwnedShard,
    /// The last revision in which it was known to be assigned to this broker.
    revision: u64,
    is_stopping: bool,
}

#[derive(Debug)]
enum Due {
    Start(OwnedShard),
    Stop(ShardId),
}

impl OwnedShard {
    /// The shard's id.
    pub fn id(&self) -> ShardId {
        self.0.id
    }

    /// The name of its group.
    pub fn group(&self) -> &str {
        &self.0.group
    }

    /// The shard's number in its group, from 0.
    pub fn number(&self) -> u32 {
        self.0.id.number
    }

    /// The fencing token: greater than that of every earlier owner. Pass it to the systems that the work changes, and
    /// have them refuse smaller ones.
    pub fn epoch(&self) -> u64 {
        self.0.epoch
    }

    /// Whether this broker owns the shard at this moment. Check it right before every side effect, because the process
    /// may have been paused.
    pub fn is_held(&self) -> bool {
        // In this order: a lease that is renewed after the release must not count.
        self.0.lease.holds() && !self.is_released()
    }

    /// Writes keys only until the next owner may have started. In an orderly transfer, that includes [`Stopping`].
    pub fn writer(&self) -> &ShardWriter {
        &self.0.writer
    }

    fn is_released(&self) -> bool {
        self.0.is_released.load(SeqCst)
    }

    fn release(&self) {
        self.0.is_released.store(true, SeqCst);
    }
}

impl Deref for Stopping {
    type Target = OwnedShard;

    fn deref(&self) -> &OwnedShard {
        &self.shard
    }
}

impl Drop for Stopping {
    fn drop(&mut self) {
        self.shard.release();
        self.released.notify_one();
    }
}

impl Broker {
    /// The shards of all assignment groups that this broker is to start and stop. The stream reports to the center what
    /// it has applied, so keep calling [`Assignments::next`], also during a shutdown.
    ///
    /// A broker that also hosts logs calls [`Broker::acted_on`] as usual, and for the first time before this, with
    /// revision 0 if need be. Its heartbeats then report what both have applied.
    ///
    /// # Errors
    /// [`Error::Invalid`] on the second call.
    pub fn assignments(&self) -> Result<Assignments, Error> {
        let is_first = self.report.send_if_modified(|report| {
            let is_first = report.assigned.is_none();
            report.assigned.get_or_insert(0);
            is_first
        });
        if !is_first {
            let message = "a broker has only one stream of assignments";
            return Err(Error::Invalid(message.to_owned()));
        }
        Ok(Assignments {
            member: self.member(),
            view: self.follow(),
            origin: Arc::clone(&self.origin),
            lease: self.lease(),
            report: self.report.clone(),
            end: self.end.clone(),
            released: Arc::default(),
            started: HashMap::new(),
            due: VecDeque::new(),
            basis: None,
            failure: None,
        })
    }
}

impl Assignments {
    /// Waits for the next change. Cancel-safe.
    ///
    /// Every shard is stopped when the lease expires. If the lease is renewed before the center has fenced the broker,
    /// they are started again in the same epoch. A shard does not start while its [`Stopping`] exists.
    ///
    /// # Errors
    /// As [`Broker::ended`], after every shard was stopped. The process must then exit.
    pub async fn next(&mut self) -> Result<Assignment, Error> {
        loop {
            self.refresh();
            if let Some(assignment) = self.take_due() {
                return Ok(assignment);
            }
            if let Some(failure) = &self.failure {
                return Err(failure.clone());
            }
            let poll = Instant::now() + LEASE_POLL;
            let expiry = self.lease.expires().map(Instant::from_std);
            let wake = expiry
                .filter(|it| *it > Instant::now())
                .map_or(poll, |it| it.min(poll));
            tokio::select! {
                failure = self.view.changed() => self.failure = failure.err(),
                failure = ended(self.end.clone()) => self.failure = Some(failure),
                () = self.released.notified() => self.basis = None,
                () = sleep_until(wake) => {}
            }
        }
    }

    /// Derives the changes that are due, and reports the revision up to which everything is stopped.
    fn refresh(&mut self) {
        let layout = self.view.layout();
        let may_own = self.lease.holds() && self.failure.is_none();
        let basis = Some((layout.revision, may_own));
        if std::mem::replace(&mut self.basis, basis) == basis {
            return;
        }
        self.started.retain(|_, it| !it.shard.is_released());
        self.due.clear();
        let mut assigned = assigned(&layout, self.member);
        let mut applied = layout.revision;
        for (id, started) in &mut self.started {
            let is_kept = assigned.remove(id) == Some(started.shard.epoch());
            if is_kept {
                started.revision = layout.revision;
            }
            applied = applied.min(started.revision);
            if !(started.is_stopping || is_kept && may_own) {
                self.due.push_back(Due::Stop(*id));
            }
        }
        let mut starts: Vec<_> = assigned.into_iter().filter(|_| may_own).collect();
        starts.sort_unstable_by_key(|(id, _)| (id.group, id.number));
        self.due.extend(starts.into_iter().map(|(id, epoch)| {
            Due::Start(OwnedShard(Arc::new(Ownership {
                id,
                group: layout.groups[&id.group].name.clone(),
                epoch,
                lease: self.lease.clone(),
                is_released: AtomicBool::new(false),
                writer: AssertUnwindSafe(self.origin.writer(
                    &layout.groups[&id.group].name,
                    id.number,
                    epoch,
                )),
            })))
        }));
        let applied = Some(applied);
        self.report
            .send_if_modified(|it| std::mem::replace(&mut it.assigned, applied) != applied);
    }

    fn take_due(&mut self) -> Option<Assignment> {
        match self.due.pop_front()? {
            Due::Start(shard) => {
                let started = Started {
                    shard: shard.clone(),
                    revision: self.basis.map_or(0, |(revision, _)| revision),
                    is_stopping: false,
                };
                self.started.insert(shard.id(), started);
                Some(Assignment::Start(shard))
            }
            Due::Stop(id) => {
                let started = self.started.get_mut(&id)?;
                started.is_stopping = true;
                Some(Assignment::Stop(Stopping {
                    shard: started.shard.clone(),
                    released: Arc::clone(&self.released),
                }))
            }
        }
    }
}

impl Drop for Assignments {
    fn drop(&mut self) {
        self.started.values().for_each(|it| it.shard.release());
    }
}

/// The shards of assignment groups that a layout gives to a broker, each with its epoch.
fn assigned(layout: &Layout, member: IsrMember) -> HashMap<ShardId, u64> {
    let owned = layout.shards.iter().filter(|(id, shard)| {
        (shard.leader, shard.leader_node_epoch) == (member.node, member.epoch)
            && layout
                .groups
                .get(&id.group)
                .is_some_and(is_assignment_group)
    });
    owned.map(|(id, shard)| (*id, shard.leader_epoch)).collect()
}
