//! What waits to be sent on each link, and in which order it fills a message.
//!
//! Batches from 512 KiB on, and those of a follower that is behind, share a second connection, so small records of
//! other shards pass them. While a batch of 3 MiB or more is on its way, the smaller ones for in-sync followers use
//! the first connection.

use std::collections::BTreeSet;

use placement_client::cluster::IsrMember;

use super::message::{LEVEL, entry_bytes};
use super::reads::Fetched;
use super::repair::{PATCH_BYTES, PatchTask};
use super::{Core, Envelope, Key, Link, MESSAGE_BYTES, Message, Shared, key};
use crate::ShardId;

/// A follower may have a second connection to its leader, so that small records never queue behind large or old ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    #[default]
    Main,
    Bulk,
}

/// In the order in which they are served. All but the first take the bulk lane, if there is one.
#[derive(Clone, Copy)]
pub(super) enum Queue {
    Main,
    Bulk,
    /// Commits wait for records that have to be read from the disk.
    Parked,
    /// One shard after the other, so that each rejoins the ISR as early as it can.
    CatchingUp,
}

const QUEUES: [Queue; 4] = [Queue::Main, Queue::Bulk, Queue::Parked, Queue::CatchingUp];

/// A link's read from the disk.
#[derive(Default)]
pub(super) enum Fetch {
    #[default]
    Idle,
    Running,
    Done(Key, Fetched),
}

/// The replicas that may have something to say on a link. The messages are built only when they can be sent.
#[derive(Default)]
pub(super) struct Outbox {
    queues: [Turns; QUEUES.len()],
    has_bulk_lane: bool,
    /// Until when an oversized batch may occupy that lane.
    pub(super) oversized_until_ms: u64,
    pub(super) fetch: Fetch,
    pub(super) patches: BTreeSet<(Key, PatchTask)>,
}

#[derive(Default)]
struct Turns {
    keys: BTreeSet<Key>,
    last: Key,
}

impl Outbox {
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
        let Turns { keys, last } = &mut self.queues[queue as usize];
        if let Queue::CatchingUp = queue {
            return keys.pop_first();
        }
        *last = *keys
            .range(*last..)
            .find(|key| *key != last)
            .or(keys.first())?;
        keys.take(last)
    }

    fn take_fetched(&mut self, key: Key, lane: Lane) -> Option<Fetched> {
        match std::mem::take(&mut self.fetch) {
            Fetch::Done(done, fetched) if done == key && self.carries_bulk(lane) => Some(fetched),
            other => {
                self.fetch = other;
                None
            }
        }
    }
}

impl Shared {
    pub(super) fn queue(&mut self, link: Link, id: ShardId, queue: Queue) {
        let outbox = self.outboxes.entry(link).or_default();
        outbox.queues[queue as usize].keys.insert(key(id));
    }

    pub(super) fn has_bulk_lane(&self, follower: u32) -> bool {
        let outbox = self.outboxes.get(&Link::ToFollower(follower));
        outbox.is_some_and(|outbox| outbox.has_bulk_lane)
    }
}

impl Core {
    /// The links that may have a message.
    pub fn ready_links(&self) -> impl Iterator<Item = Link> {
        self.ready_on(Lane::Main)
    }

    pub(crate) fn ready_on(&self, lane: Lane) -> impl Iterator<Item = Link> {
        let ready = self.shared.outboxes.iter().filter(move |(_, outbox)| {
            outbox.next_queue(lane).is_some() || lane == Lane::Main && !outbox.patches.is_empty()
        });
        ready.map(|(link, _)| *link)
    }

    pub(crate) fn set_bulk_lane(&mut self, link: Link, is_open: bool) {
        self.shared.outboxes.entry(link).or_default().has_bulk_lane = is_open;
    }

    /// The next message of a link. Ask only when it can be sent: until then, a slow peer costs no memory.
    pub fn take_message(&mut self, link: Link) -> Option<Message> {
        self.take_message_on(link, Lane::Main)
    }

    pub(crate) fn take_message_on(&mut self, link: Link, lane: Lane) -> Option<Message> {
        let shared = &mut self.shared;
        let (Link::ToLeader(node) | Link::ToFollower(node)) = link;
        let mut envelope = Envelope {
            to: IsrMember {
                node,
                epoch: shared.peer(node).epoch,
            },
            wall_ms: shared.wall_ms,
            level: LEVEL,
            keeps_batches: shared.log.keeps_batches(),
            ..Envelope::default()
        };
        let mut bytes = 0;
        while bytes < PATCH_BYTES
            && lane == Lane::Main
            && let Some((key, task)) = shared.outboxes.get_mut(&link)?.patches.pop_first()
        {
            let Some(replica) = self.replicas.get_mut(&key) else {
                continue;
            };
            for patch in replica.build_patches(task, shared) {
                bytes += entry_bytes(&patch.records);
                envelope.patches.push(patch);
            }
        }
        while bytes < MESSAGE_BYTES
            && let Some(key) = shared.outboxes.get_mut(&link)?.pop(lane)
        {
            let fetched = shared.outboxes.get_mut(&link)?.take_fetched(key, lane);
            let Some(replica) = self.replicas.get_mut(&key) else {
                continue;
            };
            if let Link::ToLeader(_) = link {
                envelope
                    .positions
                    .extend(replica.next_position(node, shared));
            } else if let Some(mut update) = replica.next_update(envelope.to, lane, fetched, shared)
            {
                update.retention = self.settings.dissent(update.shard.group);
                bytes += entry_bytes(&update.records);
                bytes += update
                    .producers
                    .as_ref()
                    .map_or(0, |table| table.len() as u64);
                envelope.updates.push(update);
            }
        }
        (envelope.positions.len() + envelope.updates.len() + envelope.patches.len() > 0)
            .then_some(Message(envelope))
    }
}
