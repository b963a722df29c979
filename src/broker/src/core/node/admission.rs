//! Admits appends by bytes, so that a leader takes no more than its replicas' disks and links can store soon.
//!
//! Each broker of the ISR has a window, which follows its throughput. An append that does not fit waits in its shard's
//! queue, and is refused as not applied if its turn does not come.

use std::collections::{BTreeMap, VecDeque};

use super::throughput::{Throughput, WINDOW_BYTES_MIN};
use crate::cause::Unavailable;
use crate::core::event::Event;
use crate::core::key::Key;
use crate::core::payload::Payload;

/// The light shards, which have at most this much in flight, share a window of their own, so that busy shards cannot
/// keep them out.
const LIGHT_BYTES: u64 = 64 << 10;
/// The shards that are not light share this many windows.
const HEAVY_WINDOWS: u64 = 2;
/// An append waits this long for admission.
const WAIT_MS: u64 = 2_000;
/// An append waits a millisecond longer for this many of its bytes, so that it outlasts smaller appends before it.
const WAIT_BYTES_PER_MS: u64 = 1 << 10;
/// The bytes that may wait in all queues together.
const WAITING_BYTES_MAX: u64 = 128 << 20;
/// The bytes that may wait under overload, when a long queue only costs memory.
const OVERLOADED_BYTES_MAX: u64 = 32 << 20;
/// The broker counts as overloaded for this long after it has refused an append.
const OVERLOAD_MS: u64 = 10_000;

/// The backlogs of the brokers that store this one's appends, and the appends that wait for room in them.
#[derive(Default)]
pub(crate) struct Admission {
    /// The backlog of each broker, this one included.
    backlogs: BTreeMap<u32, Backlog>,
    /// The waiting appends of each shard, oldest first.
    queues: BTreeMap<Key, VecDeque<Append>>,
    /// The keys of the queues, in the order in which they are served.
    turns: VecDeque<Key>,
    waiting_bytes: u64,
    overloaded_until_ms: u64,
    /// Until this time, [`OVERLOADED_BYTES_MAX`] applies. Only an append that has timed out extends it, or else the
    /// refusals of short queues would keep them short.
    short_until_ms: u64,
}

/// The admitted appends that one broker has yet to store.
#[derive(Clone, Copy, Default)]
struct Backlog {
    bytes: u64,
    /// The counted bytes of the light shards.
    light: u64,
    /// The counted bytes of the shards that are not light.
    heavy: u64,
    stored: Throughput,
}

/// One shard's part of the backlog of broker `node`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Charge {
    node: u32,
    unstored: Unstored,
    /// The bytes that count against the window: at most one window, so that a large record leaves room for other
    /// shards.
    counted: u64,
}

/// The admitted appends of one shard that a broker has yet to store.
#[derive(Clone, Copy, Default)]
pub(crate) struct Unstored {
    pub(crate) bytes: u64,
    /// When the first of these appends was admitted.
    pub(crate) since_ms: u64,
}

/// An append that has a ticket, and is not in the log yet.
pub(crate) struct Append {
    pub(crate) ticket: u64,
    pub(crate) payload: Payload,
    /// The result of [`Payload::bytes`], which visits every value.
    pub(crate) bytes: u64,
    /// The Unix time that the driver has passed with the append.
    pub(crate) time_ms: u64,
    /// When the core received the append, in monotonic time.
    pub(crate) received_ms: u64,
}

impl Append {
    fn is_overdue(&self, now_ms: u64) -> bool {
        self.received_ms + WAIT_MS + self.bytes / WAIT_BYTES_PER_MS <= now_ms
    }
}

impl Charge {
    pub(crate) fn new(node: u32) -> Charge {
        Charge {
            node,
            ..Charge::default()
        }
    }

    pub(crate) fn node(&self) -> u32 {
        self.node
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.unstored.bytes
    }
}

impl Backlog {
    /// The counter for a shard that has `shard_bytes` in flight.
    fn pool(&mut self, shard_bytes: u64) -> &mut u64 {
        if shard_bytes <= LIGHT_BYTES {
            &mut self.light
        } else {
            &mut self.heavy
        }
    }
}

impl Admission {
    fn backlog(&self, node: u32) -> Backlog {
        self.backlogs.get(&node).copied().unwrap_or_default()
    }

    /// The admitted bytes of all shards that broker `node` has yet to store.
    pub(crate) fn backlog_bytes(&self, node: u32) -> u64 {
        self.backlog(node).bytes
    }

    /// The bytes of the appends that wait for admission.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    pub(crate) fn is_overloaded(&self, now_ms: u64) -> bool {
        now_ms < self.overloaded_until_ms
    }

    /// Whether broker `node` has room for an append to a shard that has `shard_bytes` in flight to it. The append
    /// itself may exceed the window, or else a large one would never fit.
    pub(crate) fn has_room(&self, node: u32, shard_bytes: u64, append_bytes: u64) -> bool {
        let backlog = self.backlog(node);
        let window = backlog.stored.window();
        if shard_bytes + append_bytes <= LIGHT_BYTES {
            backlog.light < window
        } else {
            backlog.heavy + shard_bytes.saturating_sub(window) < HEAVY_WINDOWS * window
        }
    }

    /// Sets a charge to what its broker now has yet to store. A decrease counts as that broker's throughput.
    pub(crate) fn recharge(&mut self, charge: &mut Charge, unstored: Unstored, now_ms: u64) {
        let backlog = self.backlogs.entry(charge.node).or_default();
        let before = std::mem::replace(&mut charge.unstored, unstored);
        let stored_bytes = before.bytes.saturating_sub(unstored.bytes);
        backlog.stored.add(stored_bytes, now_ms - before.since_ms);
        backlog.bytes = backlog.bytes + unstored.bytes - before.bytes;
        *backlog.pool(before.bytes) -= charge.counted;
        charge.counted = unstored.bytes.min(backlog.stored.window());
        *backlog.pool(unstored.bytes) += charge.counted;
    }

    /// Refuses the appends that have waited too long, and lets the windows of idle brokers shrink.
    pub(crate) fn tick(&mut self, elapsed_ms: u64, now_ms: u64, events: &mut Vec<Event>) {
        for backlog in self.backlogs.values_mut() {
            backlog.stored.decay(elapsed_ms);
        }
        for queue in self.queues.values_mut() {
            for late in queue.iter().filter(|append| append.is_overdue(now_ms)) {
                self.waiting_bytes -= late.bytes;
                self.short_until_ms = now_ms + OVERLOAD_MS;
                self.overloaded_until_ms = now_ms + OVERLOAD_MS;
                let error = Unavailable::Overloaded.error();
                events.push(Event::Appended(late.ticket, Err(error)));
            }
            queue.retain(|append| !append.is_overdue(now_ms));
        }
    }

    /// Whether a shard has a queue, behind which a new append must wait to keep its order.
    pub(crate) fn has_queue(&self, key: Key) -> bool {
        self.queues.contains_key(&key)
    }

    /// Lets an append wait for room, unless too many bytes wait already.
    pub(crate) fn enqueue(&mut self, key: Key, append: Append) -> Result<(), Unavailable> {
        let now_ms = append.received_ms;
        let last = self.queues.get(&key).and_then(VecDeque::back);
        // Overload spares a shard's first append and an unusually large one, because neither has caused it.
        let is_ordinary =
            last.is_some_and(|last| append.bytes <= 2 * last.bytes.max(WINDOW_BYTES_MIN));
        let limit = if now_ms < self.short_until_ms && is_ordinary {
            OVERLOADED_BYTES_MAX
        } else {
            WAITING_BYTES_MAX
        };
        // The limit grows with the append, so that smaller appends cannot keep a larger one out.
        if self.waiting_bytes >= limit + append.bytes {
            self.overloaded_until_ms = now_ms + OVERLOAD_MS;
            return Err(Unavailable::Overloaded);
        }
        self.waiting_bytes += append.bytes;
        if !self.has_queue(key) {
            self.turns.push_back(key);
        }
        self.queues.entry(key).or_default().push_back(append);
        Ok(())
    }

    /// The oldest waiting append of a shard.
    pub(crate) fn peek(&self, key: Key) -> Option<&Append> {
        self.queues.get(&key)?.front()
    }

    /// Takes the oldest waiting append of a shard, which the caller must admit or refuse.
    pub(crate) fn dequeue(&mut self, key: Key) -> Option<Append> {
        let append = self.queues.get_mut(&key)?.pop_front()?;
        self.waiting_bytes -= append.bytes;
        Some(append)
    }

    /// Takes the keys of all queues, in the order in which to serve them. Pass each to [`Admission::end_turn`].
    pub(crate) fn take_turns(&mut self) -> VecDeque<Key> {
        std::mem::take(&mut self.turns)
    }

    /// Removes the queue of a shard if it is empty, and otherwise gives it a turn in the next round.
    pub(crate) fn end_turn(&mut self, key: Key) {
        if self.peek(key).is_some() {
            self.turns.push_back(key);
        } else {
            self.queues.remove(&key);
        }
    }

    /// Asserts that the totals match the queues, and that each queue has one turn.
    pub(crate) fn assert_invariants(&self) {
        let waiting = self.queues.values().flatten();
        assert_eq!(
            self.waiting_bytes,
            waiting.map(|append| append.bytes).sum::<u64>()
        );
        assert_eq!(self.turns.len(), self.queues.len());
        assert!(self.turns.iter().all(|key| self.has_queue(*key)));
        for backlog in self.backlogs.values() {
            assert!(backlog.light + backlog.heavy <= backlog.bytes);
        }
    }
}
