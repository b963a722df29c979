//! The contract of `docs/reference/placement.md` as code, for a builder with a transport of their own. It has no
//! clock, thread or socket, and reaches the disk only through its [`Log`].
//!
//! A driver passes in layouts, requests, [`Message`]s and the time. After each, it carries out the [`Event`]s, sends
//! the messages of the [ready links](Core::ready_links), and runs a [sync](Core::start_sync) if none is running.
//! Messages may be lost, late or duplicated. The driver must make sure of their sender.
//!
//! Calls take effect in the order in which they are made, and there is nothing to cancel. A request that returns an
//! error was not applied. An append that returns a ticket gets its result in an [`Event`]. The errors are those of the
//! [`Broker`](crate::Broker)'s call of the same name, except that [`Error::NotLeader`] has no address.
//!
//! A follower tells its leader where its synced log ends. The leader has it truncate until that log is a prefix of its
//! own, and from then on pushes new records. Two brokers whose shards are all idle exchange one probe a second.

mod admission;
mod batches;
mod condition;
mod contacts;
mod copies;
mod follower;
mod handover;
mod invariants;
mod isr;
mod layouts;
mod leader;
mod machines;
mod message;
mod metrics;
mod outbox;
mod pace;
mod progress;
mod reads;
mod repair;
mod replica;
mod requests;
mod retention;
mod sealing;
mod sending;
mod settings;
mod status;
mod syncs;
#[cfg(test)]
pub(crate) mod tests;
mod times;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use placement_client::cluster::IsrMember;

pub(crate) use admission::Payload;
pub(crate) use batches::AppenderSlot;
pub use isr::{Report, Verdict};
pub(crate) use machines::Feed;
pub(crate) use message::Envelope;
pub use message::Message;
pub(crate) use metrics::Snapshot;
pub(crate) use outbox::Lane;
pub(crate) use reads::{Fetched, Read, Reader};
pub(crate) use settings::Settings;
pub use status::Status;

use crate::cause::Unavailable;
use crate::{Appended, Error, Log, Record, ShardId};
use admission::Admission;
use contacts::Contacts;
use copies::Copies;
use metrics::Totals;
use outbox::Outbox;
use reads::Scrubber;
use repair::VERIFY_BYTES;
use replica::Replica;
use syncs::Syncs;

/// A message is full at this size, so that a copy delays the records behind it only briefly.
const MESSAGE_BYTES: u64 = 512 << 10;
/// How often all replicas are checked for timeouts.
const SCAN_MS: u64 = 100;
/// How often an unanswered message, a refused report or a failed write is repeated.
const RETRY_MS: u64 = 500;
/// That of a disk of 1 MiB/s that writes each record twice. A slower disk or link counts as faulty.
const SLOWEST_BYTES_PER_MS: u64 = 512;
/// Below this many times that speed, it may count as slow.
const SLOW_FACTOR: u64 = 8;
const TRANSFER_MS_MAX: u64 = 32_000;

/// What a timeout allows for an amount of data.
fn transfer_ms(bytes: u64) -> u64 {
    TRANSFER_MS_MAX.min(bytes / SLOWEST_BYTES_PER_MS)
}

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
pub(crate) use mistake;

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
    /// Answer the append with this ticket: the offset of its first record, or an error. One that has waited for
    /// admission can be refused here.
    Appended(u64, Result<u64, Error>),
    /// Wake the readers of a shard, which has committed records or changed its leader.
    Advanced(ShardId),
    /// Send this to the center, and pass the result to [`Core::resolve`].
    Report(Report),
    /// Tell the administrator.
    Warning(ShardId, String),
    /// Log a change of role or of the ISR.
    Notice(ShardId, String),
    /// The batch with this ticket is committed. Its failure is an [`Event::Appended`].
    BatchAppended(u64, Appended),
}

/// Committed records of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch<R = Record> {
    /// From the requested offset on, without gaps. Empty if that is the end.
    pub records: Vec<R>,
    /// The offsets that can be read.
    pub committed: Range<u64>,
    /// The shard is sealed, and no record follows these.
    pub is_last: bool,
}

/// The replicas of one registration of a broker.
pub struct Core {
    replicas: BTreeMap<Key, Replica>,
    shared: Shared,
    scrubber: Scrubber,
    scanned_ms: u64,
    /// Why the log would refuse records, although no replica may have tried.
    refusal: Option<String>,
    pub(crate) settings: Settings,
    settings_warning: Option<condition::Warning>,
    /// The [leaders](Core::leaders) when the last layout was applied.
    pub(crate) followed: BTreeSet<u32>,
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
    /// The builder has not set `lag_ms`, so an outlier gets less time, and much data more.
    adapts_lag: bool,
    /// Of the last layout.
    revision: u64,
    /// Since then, a replica may have lost its leader, a follower or a learner.
    has_lost_peers: bool,
    /// The shards that it hands over with appends in flight, each with the last revision in which it led.
    resigning: BTreeMap<Key, u64>,
    syncs: Syncs,
    admission: Admission,
    /// `None` if the driver runs none.
    reads: Option<Vec<Read>>,
    totals: Totals,
    outboxes: BTreeMap<Link, Outbox>,
    events: Vec<Event>,
    copies: Copies,
    contacts: Contacts,
    /// This machine's wall clock, unless the driver's times are to be taken unchecked.
    wall_ms: Option<u64>,
    /// What the center's may show.
    center_ms: Option<RangeInclusive<u64>>,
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

    /// How long a follower or a sync may take.
    fn patience_ms(&self, grace_ms: u64) -> u64 {
        self.lag_ms + u64::from(self.adapts_lag) * grace_ms
    }

    fn is_outlier(&self, node: u32) -> bool {
        self.adapts_lag && self.contacts.is_slow(node, self.now_ms) && !mistake!(KeepsOutliers)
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
            adapts_lag: false,
            revision: 0,
            has_lost_peers: false,
            resigning: BTreeMap::new(),
            syncs: Syncs::default(),
            admission: Admission::default(),
            reads: None,
            totals: Totals::default(),
            outboxes: BTreeMap::new(),
            events: Vec::new(),
            copies: Copies::default(),
            contacts: Contacts::default(),
            wall_ms: None,
            center_ms: None,
            verify_bytes: 0,
        };
        let replicas = stored
            .into_iter()
            .map(|id| (key(id), Replica::open(id, &mut shared)))
            .collect();
        Core {
            replicas,
            shared,
            scrubber: Scrubber::default(),
            scanned_ms: 0,
            refusal: None,
            settings: Settings::default(),
            settings_warning: None,
            followed: BTreeSet::new(),
        }
    }

    /// Sets the time, in milliseconds since the core was created, and returns in how many it wants the next call.
    pub fn tick(&mut self, now_ms: u64) -> u64 {
        self.shared
            .copies
            .refill(now_ms.saturating_sub(self.shared.now_ms));
        self.shared.now_ms = now_ms;
        if now_ms >= self.scanned_ms + SCAN_MS {
            let elapsed_ms = now_ms - std::mem::replace(&mut self.scanned_ms, now_ms);
            self.tick_syncs(elapsed_ms);
            let shared = &mut self.shared;
            shared.contacts.tick(elapsed_ms);
            shared
                .admission
                .tick(elapsed_ms, now_ms, &mut shared.events);
            shared.verify_bytes = VERIFY_BYTES;
            for replica in self.replicas.values_mut() {
                replica.tick(shared);
            }
            self.admit_waiting();
            self.scrub();
        }
        if cfg!(any(test, debug_assertions)) {
            self.assert_invariants();
        }
        self.schedule_copies();
        self.shared.copies.tick_ms().unwrap_or(SCAN_MS)
    }

    pub(crate) fn adapt_lag(&mut self) {
        self.shared.adapts_lag = true;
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

    /// Handles a message from the registration `from`.
    pub fn receive(&mut self, from: IsrMember, message: Message) {
        let Envelope {
            to,
            positions,
            updates,
            patches,
            wall_ms,
            level,
            keeps_batches,
        } = message.0;
        if to != self.shared.me {
            return;
        }
        self.settings.keeps_batches.insert(from.node, keeps_batches);
        if !positions.is_empty() {
            self.shared.contacts.heard_from(from.node, wall_ms, level);
        }
        for patch in patches {
            if let Some(replica) = self.replicas.get_mut(&key(patch.shard)) {
                replica.receive_patch(from.node, patch, &mut self.shared);
            }
        }
        for position in positions {
            if let Some(replica) = self.replicas.get_mut(&key(position.shard)) {
                replica.receive_position(from, position, keeps_batches, &mut self.shared);
            }
        }
        for mut update in updates {
            let group = update.shard.group;
            if let Some(dissent) = update.retention.take()
                && self.replicas.contains_key(&key(update.shard))
                && self.settings.adopt(group, *dissent)
            {
                for (_, replica) in self.replicas.range_mut((group, 0)..=(group, u32::MAX)) {
                    replica.configure(&self.settings, &mut self.shared);
                }
            }
            if let Some(replica) = self.replicas.get_mut(&key(update.shard)) {
                replica.receive_update(from, update, &mut self.shared);
            }
        }
        self.admit_waiting();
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
}

fn led(
    replicas: &mut BTreeMap<Key, Replica>,
    id: ShardId,
    has_lease: bool,
) -> Result<&mut Replica, Error> {
    let replica = replicas.get_mut(&key(id)).ok_or(Error::NotLeader(None))?;
    replica.check_leads()?;
    if !has_lease && !mistake!(IgnoresLease) {
        return Err(Unavailable::LeaseExpired.error());
    }
    Ok(replica)
}
