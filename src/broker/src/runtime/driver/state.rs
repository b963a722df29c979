//! What the driver's thread owns: the core, and the callers that wait for it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::Waker;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::journal::Journal;
use super::outage::Tenure;
use crate::core::{Authority, Core, Lane, Lease, Link, Payload};
use crate::state_machine::{Applier, Waiter};
use crate::{Appended, Error, ShardId, clock};

/// The core and all else that the driver's tasks share. They reach it through [`Driver::with`](super::Driver::with).
pub(crate) struct State {
    pub(crate) core: Core,
    pub(crate) tenure: Tenure,
    pub(crate) reference: Arc<Mutex<clock::Reference>>,
    /// The revision of the last layout that was applied.
    pub(crate) revision: u64,
    /// The replies of the appends that the core has accepted, by ticket.
    pub(crate) appends: HashMap<u64, Reply>,
    /// The replies of the answers that wait for their round, by ticket.
    pub(crate) rounds: HashMap<u64, oneshot::Sender<Result<(), Error>>>,
    /// The requests that the state machines have yet to take.
    pub(crate) waiters: HashMap<ShardId, Vec<Waiter>>,
    /// A channel for each shard with waiting readers. Dropping the sender wakes the readers that wait at the shard's
    /// end.
    pub(crate) readers: HashMap<ShardId, watch::Sender<()>>,
    pub(crate) outlets: BTreeMap<(Link, Lane), Outlet>,
    /// See [`Broker::first_offset`](crate::Broker::first_offset).
    pub(crate) first_offsets: Arc<RwLock<HashMap<ShardId, u64>>>,
    /// When the last sync ended.
    pub(crate) synced: Instant,
    /// Whether the broker is shutting down, and rejects new appends.
    pub(crate) is_closing: bool,
    /// The applied revision that was last passed to the heartbeats.
    pub(super) applied_revision: u64,
    /// The version of the configuration in the last layout, which the heartbeats report with `applied_revision`.
    pub(super) config_version: u64,
    /// The tasks of the reports and the disk reads in flight.
    pub(super) jobs: JoinSet<()>,
    pub(crate) journal: Journal,
    /// Set during a call of [`Driver::with`](super::Driver::with), so that it stays set if the call panics.
    pub(super) is_poisoned: bool,
}

/// A callback for a committed append. It runs on the driver's thread, before any reader learns of the commit.
pub(crate) type OnCommit = Box<dyn FnOnce(&mut State, Appended) + Send>;

/// Where the result of an append goes.
pub(crate) struct Reply {
    pub(crate) sender: oneshot::Sender<Result<Appended, Error>>,
    pub(crate) on_commit: Option<OnCommit>,
}

/// Whether a long poll can return.
pub(crate) enum Readiness {
    Ready(Vec<ShardId>),
    /// All shards are at their ends. Each channel closes when that may have changed for its shard.
    Waiting(Vec<watch::Receiver<()>>),
}

/// The sending end of one lane of a link. Only the lane's newest stream takes messages.
#[derive(Default)]
pub(crate) struct Outlet {
    /// The serial number of the newest stream.
    pub(crate) number: u64,
    /// The waker of the newest stream, while that stream waits for a message.
    pub(crate) waker: Option<Waker>,
}

impl Outlet {
    pub(crate) fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

impl State {
    pub(super) fn new(core: Core, tenure: Tenure, journal: Journal) -> State {
        State {
            core,
            tenure,
            rounds: HashMap::new(),
            reference: Arc::default(),
            revision: 0,
            appends: HashMap::new(),
            waiters: HashMap::new(),
            readers: HashMap::new(),
            outlets: BTreeMap::new(),
            first_offsets: Arc::default(),
            synced: Instant::now(),
            is_closing: false,
            applied_revision: 0,
            config_version: 0,
            jobs: JoinSet::new(),
            journal,
            is_poisoned: false,
        }
    }

    /// Passes the state of the lease at this moment to the core, and returns it.
    pub(crate) fn check_lease(&mut self) -> Lease {
        let lease = self.tenure.lease();
        self.core.set_lease(lease);
        lease
    }

    /// Like [`State::check_lease`], but returns the authority that follows from the lease.
    pub(crate) fn check_authority(&mut self) -> Authority {
        self.check_lease();
        self.core.authority()
    }

    /// Like [`State::check_lease`], and also times and logs the outages.
    pub(crate) fn tick_lease(&mut self) -> Lease {
        let lease = self.check_lease();
        let mut outages = self.tenure.outages.lock();
        outages.is_cut_off = self.core.is_cut_off();
        if let Some((level, line)) = outages.update(lease) {
            self.journal.write_line(level, line);
        }
        lease
    }

    /// Passes an append to the core, and keeps its `reply` until the result is known.
    pub(crate) fn submit(&mut self, shard: ShardId, payload: Payload, reply: Reply) {
        if self.is_closing {
            return drop(reply.sender.send(Err(Error::NotLeader(None))));
        }
        let authority = self.check_authority();
        match self
            .core
            .submit(shard, payload, clock::unix_ms(), authority)
        {
            Ok(ticket) => drop(self.appends.insert(ticket, reply)),
            Err(error) => drop(reply.sender.send(Err(error))),
        }
    }

    /// Delivers the result of the append with this `ticket`.
    pub(super) fn complete_append(&mut self, ticket: u64, result: Result<Appended, Error>) {
        let Some(reply) = self.appends.remove(&ticket) else {
            return;
        };
        if let (Some(on_commit), Ok(appended)) = (reply.on_commit, &result) {
            on_commit(self, *appended);
        }
        let _ = reply.sender.send(result);
    }

    pub(crate) fn wait_for_machine(
        &mut self,
        shard: ShardId,
        end: u64,
        callback: impl FnOnce(&mut Applier) + Send + 'static,
    ) {
        self.waiters.entry(shard).or_default().push(Waiter {
            end,
            answer: Box::new(callback),
        });
        self.readers.remove(&shard);
    }

    pub(crate) fn poll_ends(&mut self, positions: &[(ShardId, u64)]) -> Readiness {
        self.check_lease();
        let ready: Vec<ShardId> = positions
            .iter()
            .filter(|(shard, offset)| !self.core.is_at_end(*shard, *offset))
            .map(|(shard, _)| *shard)
            .collect();
        if !ready.is_empty() {
            return Readiness::Ready(ready);
        }
        let subscribe =
            |(shard, _): &(ShardId, u64)| self.readers.entry(*shard).or_default().subscribe();
        Readiness::Waiting(positions.iter().map(subscribe).collect())
    }

    pub(crate) fn publish_first_offset(&self, shard: ShardId) {
        let offset = self.core.first_offset(shard);
        self.first_offsets.write().insert(shard, offset);
    }
}
