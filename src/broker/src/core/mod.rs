//! The contract of `docs/reference/placement.md` as code, for a builder with a transport of their own. It has no
//! clock, thread or socket, and reaches the disk only through its [`Log`].
//!
//! A driver passes in layouts, requests, [`Message`]s and the time. After each, it carries out the [`Event`]s, sends
//! the messages of the [ready links](Core::ready_links), and runs a [sync](Core::start_sync) if none is running.
//! Messages may be lost, late or duplicated. The driver must make sure of their sender.
//!
//! A follower tells its leader where its synced log ends. The leader has it truncate until that log is a prefix of its
//! own, and from then on pushes new records. Two brokers whose shards are all idle exchange one probe a second.

mod contacts;
mod copies;
mod follower;
mod isr;
mod leader;
mod limits;
mod message;
mod outbox;
mod repair;
mod replica;
mod retention;
mod sealing;
mod status;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use bytes::Bytes;
use placement_client::cluster::{IsrMember, Layout, NodeState, is_assignment_group};

pub use isr::{Report, Verdict};
pub(crate) use limits::Limits;
pub(crate) use message::Envelope;
pub use message::Message;
pub use status::Status;

use crate::{Error, Log, Record, ShardId, SyncJob};
use contacts::Contacts;
use copies::Copies;
use outbox::Outbox;
use repair::VERIFY_BYTES;
use replica::Replica;

/// A message is full at this size, so that a copy delays the records behind it only briefly.
const MESSAGE_BYTES: u64 = 512 << 10;
/// How often all replicas are checked for timeouts.
const SCAN_MS: u64 = 100;
/// How often an unanswered message, a refused report or a failed write is repeated.
const RETRY_MS: u64 = 500;

/// Whether a test has put this mistake in, to show that the simulation finds it.
macro_rules! mistake {
    ($name:ident) => {{
        #[cfg(test)]
        let is_made =
            $crate::core::tests::MISTAKE.get() == Some($crate::core::tests::Mistake::$name);
        #[cfg(not(test))]
        let is_made = false;
        is_made
    }};
}
use mistake;

/// A [`ShardId`] that can be ordered.
type Key = (u32, u32);

fn key(id: ShardId) -> Key {
    (id.group, id.number)
}

/// One direction of the traffic with the broker of this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    /// Positions in the shards that it leads.
    ToLeader(u32),
    /// Records of the shards that it follows.
    ToFollower(u32),
}

/// What the driver has to do.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// Answer the append with this ticket: the offset of its first record, or why its outcome is unknown.
    Appended(u64, Result<u64, Error>),
    /// Wake the readers of a shard, which has committed records or changed its leader.
    Advanced(ShardId),
    /// Send this to the center, and pass the result to [`Core::resolve`].
    Report(Report),
    /// Tell the administrator.
    Warning(ShardId, String),
}

/// Committed records of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch {
    /// From the requested offset on, without gaps. Empty if that is the end.
    pub records: Vec<Record>,
    /// The offsets that can be read.
    pub committed: Range<u64>,
    /// The shard is sealed, and no record follows these.
    pub is_last: bool,
}

/// The replicas of one registration of a broker.
pub struct Core {
    replicas: BTreeMap<Key, Replica>,
    shared: Shared,
    /// The replicas that the running sync covers, and when it began.
    syncing: Option<(BTreeSet<Key>, u64)>,
    sync_retry_ms: u64,
    scanned_ms: u64,
    /// Why the log would refuse records, although no replica may have tried.
    refusal: Option<String>,
    pub(crate) limits: Limits,
    limits_warning: Option<String>,
}

/// What the replicas have in common.
struct Shared {
    me: IsrMember,
    log: Box<dyn Log>,
    now_ms: u64,
    lag_ms: u64,
    peers: BTreeMap<u32, Peer>,
    /// Numbers the positions and the appends.
    sequence: u64,
    unsynced: BTreeSet<Key>,
    unsynced_bytes: u64,
    sync_failure: Option<String>,
    outboxes: BTreeMap<Link, Outbox>,
    events: Vec<Event>,
    copies: Copies,
    contacts: Contacts,
    /// This machine's wall clock, unless the driver's times are to be taken unchecked.
    wall_ms: Option<u64>,
    /// What is left of [`VERIFY_BYTES`] in this scan.
    verify_bytes: u64,
}

#[derive(Clone, Copy, Default)]
struct Peer {
    epoch: u64,
    is_live: bool,
    is_stopping: bool,
}

impl Shared {
    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    fn peer(&self, node: u32) -> Peer {
        self.peers.get(&node).copied().unwrap_or_default()
    }
}

impl Core {
    /// The core of the registration `me`. A follower leaves the ISR when it is `lag_ms` behind.
    pub fn new(me: IsrMember, log: Box<dyn Log>, lag_ms: u64) -> Core {
        let stored = log.shards();
        let mut shared = Shared {
            me,
            log,
            now_ms: 0,
            lag_ms,
            peers: BTreeMap::new(),
            sequence: 0,
            unsynced: BTreeSet::new(),
            unsynced_bytes: 0,
            sync_failure: None,
            outboxes: BTreeMap::new(),
            events: Vec::new(),
            copies: Copies::default(),
            contacts: Contacts::default(),
            wall_ms: None,
            verify_bytes: 0,
        };
        let replicas = stored
            .into_iter()
            .map(|id| (key(id), Replica::open(id, &mut shared)))
            .collect();
        Core {
            replicas,
            shared,
            syncing: None,
            sync_retry_ms: 0,
            scanned_ms: 0,
            refusal: None,
            limits: Limits::default(),
            limits_warning: None,
        }
    }

    /// Leads, follows and sets aside replicas as the broker's own view says. Afterwards, report its revision as
    /// applied.
    pub fn apply(&mut self, layout: &Layout) {
        self.limits_warning = self.limits.update(layout);
        let shared = &mut self.shared;
        shared.peers = layout
            .nodes
            .values()
            .map(|node| {
                let is_live = matches!(node.state(), NodeState::Serving | NodeState::Draining);
                (
                    node.id,
                    Peer {
                        epoch: node.epoch,
                        is_live,
                        is_stopping: node.stopping,
                    },
                )
            })
            .collect();
        let policy = |id: &ShardId| {
            let group = layout
                .groups
                .get(&id.group)
                .filter(|group| !is_assignment_group(group))?;
            group.policy
        };
        for id in layout.shards.keys().filter(|id| policy(id).is_some()) {
            self.replicas
                .entry(key(*id))
                .or_insert_with(|| Replica::open(*id, shared));
        }
        for replica in self.replicas.values_mut() {
            match layout.shards.get(&replica.id).zip(policy(&replica.id)) {
                Some((shard, policy)) => {
                    replica.configure(&self.limits, shared);
                    replica.assign(shard, layout.lineages.get(&replica.id), policy, shared);
                }
                None => replica.set_aside(shared),
            }
        }
        let leaders = self.replicas.values().flat_map(|replica| &replica.leader);
        let followers = leaders
            .flat_map(|leader| &leader.followers)
            .map(|progress| progress.member.node)
            .filter(|node| shared.peer(*node).is_live);
        shared.contacts.set_followers(followers.collect());
        self.configure_copies(layout);
    }

    /// Sets the time, in milliseconds since the core was created, and returns in how many it wants the next call.
    pub fn tick(&mut self, now_ms: u64) -> u64 {
        self.shared
            .copies
            .refill(now_ms.saturating_sub(self.shared.now_ms));
        self.shared.now_ms = now_ms;
        if now_ms >= self.scanned_ms + SCAN_MS {
            self.shared.contacts.tick(now_ms - self.scanned_ms);
            self.shared.verify_bytes = VERIFY_BYTES;
            self.scanned_ms = now_ms;
            if let Some((keys, _)) = self
                .syncing
                .as_ref()
                .filter(|(_, began)| now_ms > began + self.shared.lag_ms)
            {
                self.fail_sync(
                    keys.clone(),
                    format!("a sync takes more than {} ms", self.shared.lag_ms),
                );
            }
            for replica in self.replicas.values_mut() {
                replica.tick(&mut self.shared);
            }
        }
        self.schedule_copies();
        self.shared.copies.tick_ms().unwrap_or(SCAN_MS)
    }

    /// Has this broker compare clocks with the others.
    pub(crate) fn set_wall_clock(&mut self, wall_ms: u64) {
        self.shared.wall_ms = Some(wall_ms);
    }

    /// Deletes the records that have expired at this Unix time. Call it every second. A leader's decision holds for all
    /// replicas, so pass the earlier of your own time and
    /// [the center's](placement_client::broker::ShardReporter::center_time_ms), and the later one to [`Core::append`].
    pub fn expire(&mut self, time_ms: u64) {
        let followers_ms = self.shared.wall_ms.and(self.shared.contacts.clocks().max());
        let confirmed_ms = time_ms.min(followers_ms.unwrap_or(u64::MAX));
        for replica in self.replicas.values_mut() {
            replica.expire(time_ms, confirmed_ms, &mut self.shared);
        }
    }

    /// Appends records with this Unix time, and returns the ticket of their [`Event::Appended`].
    pub fn append(
        &mut self,
        id: ShardId,
        values: Vec<Bytes>,
        time_ms: u64,
        has_lease: bool,
    ) -> Result<u64, Error> {
        let heard = self.shared.contacts.clocks().filter(|wall_ms| *wall_ms > 0);
        let time_ms = time_ms.max(self.shared.wall_ms.and(heard.min()).unwrap_or(0));
        led(&mut self.replicas, id, has_lease)?.append(values, time_ms, &mut self.shared)
    }

    /// Reads about `bytes` of committed records, and at least one unless `offset` is their end.
    pub fn read(
        &mut self,
        id: ShardId,
        offset: u64,
        bytes: usize,
        has_lease: bool,
    ) -> Result<Batch, Error> {
        led(&mut self.replicas, id, has_lease)?.read_committed(offset, bytes, &mut self.shared)
    }

    /// The offsets of the committed records, which include every one that any leader has acknowledged.
    pub fn committed(&mut self, id: ShardId, has_lease: bool) -> Result<Range<u64>, Error> {
        led(&mut self.replicas, id, has_lease)?.committed_offsets()
    }

    /// Whether a shard that has a replica here is sealed.
    pub fn is_sealed(&self, id: ShardId) -> bool {
        self.replicas
            .get(&key(id))
            .and_then(Replica::sealed_end)
            .is_some()
    }

    /// Handles a message from the registration `from`.
    pub fn receive(&mut self, from: IsrMember, message: Message) {
        let Envelope {
            to,
            positions,
            updates,
            patches,
            wall_ms,
        } = message.0;
        if to != self.shared.me {
            return;
        }
        if !positions.is_empty() {
            self.shared.contacts.heard_from(from.node, wall_ms);
        }
        for patch in patches {
            if let Some(replica) = self.replicas.get_mut(&key(patch.shard)) {
                replica.receive_patch(from.node, patch, &mut self.shared);
            }
        }
        for position in positions {
            if let Some(replica) = self.replicas.get_mut(&key(position.shard)) {
                replica.receive_position(from, position, &mut self.shared);
            }
        }
        for mut update in updates {
            if let Some(replica) = self.replicas.get_mut(&key(update.shard)) {
                if let Some(dissent) = update.retention.take() {
                    self.limits.adopt(update.shard.group, *dissent);
                    replica.configure(&self.limits, &mut self.shared);
                }
                replica.receive_update(from, update, &mut self.shared);
            }
        }
        self.schedule_copies();
    }

    /// Says that messages to or from a leader may have been lost, which spares the wait for a retry.
    pub fn reconnected(&mut self, leader: u32) {
        for replica in self
            .replicas
            .values_mut()
            .filter(|replica| replica.shard.leader == leader)
        {
            replica.ask_leader(&mut self.shared);
        }
    }

    /// Takes what the driver has to do.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.shared.events)
    }

    /// Takes the center's response to a report. Every report needs one.
    pub fn resolve(&mut self, report: &Report, verdict: Verdict) {
        if let Some(replica) = self.replicas.get_mut(&key(report.shard)) {
            replica.resolve(report, verdict, &mut self.shared);
        }
    }

    /// The bytes that wait for the next sync. Stop receiving records while there are many.
    pub fn unsynced_bytes(&self) -> u64 {
        self.shared.unsynced_bytes
    }

    /// Whether [`Core::start_sync`] would start one.
    pub fn needs_sync(&self) -> bool {
        self.syncing.is_none()
            && !self.shared.unsynced.is_empty()
            && self.shared.now_ms >= self.sync_retry_ms
    }

    /// Starts a sync if one is due. Run the job, and pass its result to [`Core::finish_sync`].
    pub fn start_sync(&mut self) -> Option<SyncJob> {
        if !self.needs_sync() {
            return None;
        }
        let keys = std::mem::take(&mut self.shared.unsynced);
        for key in &keys {
            self.replicas.entry(*key).and_modify(Replica::begin_sync);
        }
        self.shared.unsynced_bytes = 0;
        self.syncing = Some((keys, self.shared.now_ms));
        Some(self.shared.log.start_sync())
    }

    /// Takes the result of a sync.
    pub fn finish_sync(&mut self, result: io::Result<()>) {
        let Some((keys, _)) = self.syncing.take() else {
            return;
        };
        if let Err(error) = result {
            self.sync_retry_ms = self.shared.now_ms + RETRY_MS;
            self.shared.unsynced.extend(&keys);
            return self.fail_sync(keys, format!("cannot sync: {error}"));
        }
        self.shared.sync_failure = None;
        for key in keys {
            self.replicas
                .entry(key)
                .and_modify(|replica| replica.finish_sync(&mut self.shared));
        }
    }

    fn fail_sync(&mut self, mut keys: BTreeSet<Key>, cause: String) {
        keys.extend(&self.shared.unsynced);
        for key in keys {
            self.replicas
                .entry(key)
                .and_modify(|replica| replica.fail(cause.clone(), &mut self.shared));
        }
        self.shared.sync_failure = Some(cause);
    }

    /// Syncs the log for the last time. No sync may be running.
    pub fn close(mut self) -> io::Result<()> {
        self.shared.log.sync()
    }
}

fn led(
    replicas: &mut BTreeMap<Key, Replica>,
    id: ShardId,
    has_lease: bool,
) -> Result<&mut Replica, Error> {
    let replica = replicas
        .get_mut(&key(id))
        .filter(|replica| replica.leader.is_some())
        .ok_or(Error::NotLeader(None))?;
    if !has_lease && !mistake!(IgnoresLease) {
        return Err(Error::unavailable("the broker's lease has expired"));
    }
    if replica.shard.recovering {
        return Err(Error::unavailable("the leader is recovering"));
    }
    Ok(replica)
}
