//! What waits to be sent on each link, and in which order it fills a message.
//!
//! Batches from 512 KiB on, and those of a follower that is behind, share a second connection, so small records of
//! other shards pass them. While a batch of 3 MiB or more is on its way, the smaller batches for in-sync followers use
//! the first connection.

use std::collections::{BTreeMap, BTreeSet};

use super::reads::Fetched;
use crate::ShardId;
use crate::core::key::{Key, key};
use crate::core::message::Patch;

/// The most patches of one link that are read from the disk, or wait to be sent after that.
const SUPPLIES_MAX: usize = 64;

/// One direction of the traffic with the broker of this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    /// The link that carries positions in the shards which that broker leads.
    ToLeader(u32),
    /// The link that carries records of the shards which that broker follows.
    ToFollower(u32),
}

/// One of a link's connections. A follower may open a second one to its leader, so that small records never queue
/// behind large or old ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    #[default]
    Main,
    Bulk,
}

/// The queues of a link, in the order in which they are served. All but the first take the bulk lane, if there is one.
#[derive(Clone, Copy)]
pub(crate) enum Queue {
    Main,
    Bulk,
    /// The shards whose commits wait for records that have to be read from the disk.
    Parked,
    /// The shards whose follower is outside the ISR. One is served after the other, so that each rejoins the ISR as
    /// early as it can.
    CatchingUp,
}

const QUEUES: [Queue; 4] = [Queue::Main, Queue::Bulk, Queue::Parked, Queue::CatchingUp];

/// A patch that is built once its link can send.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PatchTask {
    /// Request the records that this replica cannot read.
    Request,
    /// Supply the records that the other replica has requested.
    Supply { begin: u64, end: u64 },
}

/// The outbox of each link that has been used.
#[derive(Default)]
pub(crate) struct Outboxes(BTreeMap<Link, Outbox>);

/// The shards that may have something to send on a link. Messages are built only when they can be sent, so that a slow
/// peer costs no memory.
#[derive(Default)]
struct Outbox {
    queues: [RoundRobin; QUEUES.len()],
    has_bulk_lane: bool,
    /// Until when an oversized batch may occupy the bulk lane.
    oversized_until_ms: u64,
    fetch: Fetch,
    patches: BTreeSet<(Key, PatchTask)>,
    /// The requested patches that are read from the disk, by their first offset. Each is `None` until it has been read.
    supplies: BTreeMap<(Key, u64), Option<Patch>>,
}

/// The shards in one queue.
#[derive(Default)]
struct RoundRobin {
    keys: BTreeSet<Key>,
    /// The shard that was served last.
    last: Key,
}

/// A link's read from the disk. A link has one at a time, which bounds the memory of a follower that catches up.
#[derive(Default)]
enum Fetch {
    #[default]
    Idle,
    Running,
    Done(Fetched),
}

impl Outbox {
    /// Whether `lane` is the one that serves the queues other than [`Queue::Main`].
    fn carries_bulk(&self, lane: Lane) -> bool {
        self.has_bulk_lane == (lane == Lane::Bulk)
    }

    fn next_queue(&self, lane: Lane) -> Option<Queue> {
        let mut filled = QUEUES
            .into_iter()
            .filter(|queue| !self.queues[*queue as usize].keys.is_empty());
        filled.find(|queue| match queue {
            Queue::Main => lane == Lane::Main,
            Queue::Bulk => self.carries_bulk(lane),
            Queue::Parked | Queue::CatchingUp => {
                self.carries_bulk(lane) && matches!(self.fetch, Fetch::Idle)
            }
        })
    }

    fn pop(&mut self, lane: Lane) -> Option<Key> {
        let queue = self.next_queue(lane)?;
        let RoundRobin { keys, last } = &mut self.queues[queue as usize];
        if let Queue::CatchingUp = queue {
            return keys.pop_first();
        }
        *last = *keys
            .range(*last..)
            .find(|key| *key != last)
            .or(keys.first())?;
        keys.take(last)
    }

    fn take_fetched(&mut self, shard: Key, lane: Lane) -> Option<Fetched> {
        match std::mem::take(&mut self.fetch) {
            Fetch::Done(fetched) if key(fetched.shard) == shard && self.carries_bulk(lane) => {
                Some(fetched)
            }
            other => {
                self.fetch = other;
                None
            }
        }
    }
}

impl Outboxes {
    fn of(&mut self, link: Link) -> &mut Outbox {
        self.0.entry(link).or_default()
    }

    /// Has a shard's replica build its next position or update once `link` can send.
    pub(crate) fn queue(&mut self, link: Link, id: ShardId, queue: Queue) {
        self.of(link).queues[queue as usize].keys.insert(key(id));
    }

    /// How many shards and patches wait on all links together.
    pub(crate) fn queued(&self) -> usize {
        let count = |outbox: &Outbox| {
            let shards: usize = outbox.queues.iter().map(|queue| queue.keys.len()).sum();
            shards + outbox.patches.len()
        };
        self.0.values().map(count).sum()
    }

    /// The shard to serve next on a lane, with the records that were read from the disk for it, if any.
    pub(crate) fn pop(&mut self, link: Link, lane: Lane) -> Option<(Key, Option<Fetched>)> {
        let outbox = self.0.get_mut(&link)?;
        let key = outbox.pop(lane)?;
        Some((key, outbox.take_fetched(key, lane)))
    }

    pub(crate) fn queue_patch(&mut self, link: Link, id: ShardId, task: PatchTask) {
        self.of(link).patches.insert((key(id), task));
    }

    pub(crate) fn pop_patch(&mut self, link: Link) -> Option<(Key, PatchTask)> {
        self.0.get_mut(&link)?.patches.pop_first()
    }

    /// Reserves the read of a patch that begins at `begin`. Returns false if that read is running already, because the
    /// request was repeated, or if the link has enough reads.
    pub(crate) fn begin_supply(&mut self, link: Link, id: ShardId, begin: u64) -> bool {
        let supplies = &mut self.of(link).supplies;
        let is_free = supplies.len() < SUPPLIES_MAX && !supplies.contains_key(&(key(id), begin));
        if is_free {
            supplies.insert((key(id), begin), None);
        }
        is_free
    }

    /// Ends the read of [`Outboxes::begin_supply`], and queues the patch, if there is one.
    pub(crate) fn finish_supply(
        &mut self,
        link: Link,
        id: ShardId,
        begin: u64,
        patch: Option<Patch>,
    ) {
        let supplies = &mut self.of(link).supplies;
        match patch {
            Some(patch) => supplies.insert((key(id), begin), Some(patch)),
            None => supplies.remove(&(key(id), begin)),
        };
    }

    /// The next patch that has been read from the disk.
    pub(crate) fn pop_supplied(&mut self, link: Link) -> Option<Patch> {
        self.0
            .get_mut(&link)?
            .supplies
            .extract_if(.., |_, patch| patch.is_some())
            .next()?
            .1
    }

    /// The links that may have a message for `lane`.
    pub(crate) fn ready(&self, lane: Lane) -> impl Iterator<Item = Link> {
        let ready = self.0.iter().filter(move |(_, outbox)| {
            outbox.next_queue(lane).is_some()
                || lane == Lane::Main
                    && (!outbox.patches.is_empty() || outbox.supplies.values().any(Option::is_some))
        });
        ready.map(|(link, _)| *link)
    }

    pub(crate) fn set_bulk_lane(&mut self, link: Link, is_open: bool) {
        self.of(link).has_bulk_lane = is_open;
    }

    pub(crate) fn has_bulk_lane(&self, follower: u32) -> bool {
        let outbox = self.0.get(&Link::ToFollower(follower));
        outbox.is_some_and(|outbox| outbox.has_bulk_lane)
    }

    /// Records that an oversized batch may occupy the bulk lane to a follower until `until_ms`.
    pub(crate) fn block_bulk_lane(&mut self, follower: u32, until_ms: u64) {
        self.of(Link::ToFollower(follower)).oversized_until_ms = until_ms;
    }

    pub(crate) fn is_bulk_lane_blocked(&self, follower: u32, now_ms: u64) -> bool {
        let outbox = self.0.get(&Link::ToFollower(follower));
        outbox.is_some_and(|outbox| now_ms < outbox.oversized_until_ms)
    }

    /// Reserves the one read from the disk that the link to a follower may have. Returns false if it is taken.
    pub(crate) fn begin_fetch(&mut self, follower: u32) -> bool {
        let fetch = &mut self.of(Link::ToFollower(follower)).fetch;
        let is_free = matches!(fetch, Fetch::Idle);
        if is_free {
            *fetch = Fetch::Running;
        }
        is_free
    }

    /// Keeps the result of a follower's read, and queues its shard.
    pub(crate) fn finish_fetch(&mut self, follower: u32, fetched: Fetched) {
        let link = Link::ToFollower(follower);
        self.queue(link, fetched.shard, Queue::Bulk);
        self.of(link).fetch = Fetch::Done(fetched);
    }
}
