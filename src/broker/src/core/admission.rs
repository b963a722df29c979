//! Admits appends by bytes, so that a leader takes no more than its replicas' disks and links can store soon.
//!
//! Each broker of the ISR has a window, which follows its throughput. An append that does not fit waits in its shard's
//! queue, and is refused as not applied if its turn does not come.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::batches::{AppenderSlot, Receipt};
use super::replica::{PendingAppend, Replica};
use super::{Core, Event, Key, RETRY_MS, Shared, key, mistake, transfer_ms};
use crate::cause::{Unavailable, Unknown};
use crate::storage::HEADER_BYTES;
use crate::{APPEND_BYTES_MAX, Appended, Error, NewBatch, Record};

/// A window has the bytes that were stored in about this time.
const WINDOW_MS: u64 = 750;
const WINDOW_BYTES_MIN: u64 = 2 << 20;
const WINDOW_BYTES_MAX: u64 = 32 << 20;
/// The shards with at most this much in flight share a window of their own, so that busy ones cannot keep them out.
const LIGHT_BYTES: u64 = 64 << 10;
/// The others share this many.
const HEAVY_WINDOWS: u64 = 2;
const WAIT_MS: u64 = 2_000;
/// A large append waits longer, so that it outlasts the smaller ones before it.
const WAIT_BYTES_PER_MS: u64 = 1 << 10;
/// Of all queues.
const WAITING_BYTES_MAX: u64 = 128 << 20;
/// Under overload, a long queue only costs memory.
const OVERLOADED_BYTES_MAX: u64 = 32 << 20;
/// The broker counts as overloaded for this long after it has refused an append.
const OVERLOAD_MS: u64 = 10_000;
/// An append waits for its commit this much longer than it takes a lagging follower to leave the ISR.
const COMMIT_GRACE_MS: u64 = 5_000;

/// The bytes that were stored lately, with exponential decay.
#[derive(Clone, Copy, Default)]
pub(super) struct Throughput(u64);

impl Throughput {
    pub(super) fn add(&mut self, bytes: u64, took_ms: u64) {
        self.0 += bytes * WINDOW_MS / took_ms.max(WINDOW_MS);
    }

    pub(super) fn decay(&mut self, elapsed_ms: u64) {
        self.0 = self.0 * WINDOW_MS / (WINDOW_MS + elapsed_ms);
    }

    pub(super) fn window(self) -> u64 {
        self.0.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
    }
}

#[derive(Default)]
pub(super) struct Admission {
    /// By broker, this one included.
    backlogs: BTreeMap<u32, Backlog>,
    queues: BTreeMap<Key, VecDeque<Append>>,
    /// The keys of the queues, in the order in which they are served.
    turns: VecDeque<Key>,
    pub(super) waiting_bytes: u64,
    overloaded_until_ms: u64,
    /// Only an append that has timed out shortens the queues, or else their refusals would keep them short.
    short_until_ms: u64,
}

/// What one broker has yet to store of the admitted appends.
#[derive(Clone, Copy, Default)]
struct Backlog {
    bytes: u64,
    light: u64,
    heavy: u64,
    stored: Throughput,
}

/// One shard's part of a [`Backlog`].
#[derive(Clone, Copy, Default)]
pub(super) struct Charge {
    pub(super) node: u32,
    pub(super) bytes: u64,
    /// At most one window, so that a large record leaves room for other shards.
    counted: u64,
    since_ms: u64,
}

struct Append {
    ticket: u64,
    payload: Payload,
    bytes: u64,
    time_ms: u64,
    deadline_ms: u64,
}

pub(crate) enum Payload {
    Values(Vec<Bytes>),
    Batch(Box<NewBatch>, Option<AppenderSlot>),
}

impl Payload {
    /// 0 without a record.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Payload::Values(values) => values
                .iter()
                .map(|value| (HEADER_BYTES + value.len()) as u64)
                .sum(),
            Payload::Batch(batch, _) if batch.header.span == 0 => 0,
            Payload::Batch(batch, _) => (HEADER_BYTES + batch.bytes.len()) as u64,
        }
    }
}

impl Backlog {
    fn pool(&mut self, shard_bytes: u64) -> &mut u64 {
        if shard_bytes <= LIGHT_BYTES {
            &mut self.light
        } else {
            &mut self.heavy
        }
    }

    /// The append itself may exceed the window, or else a large one would never fit.
    fn has_room(self, shard_bytes: u64, append_bytes: u64) -> bool {
        let window = self.stored.window();
        if shard_bytes + append_bytes <= LIGHT_BYTES {
            self.light < window
        } else {
            self.heavy + shard_bytes.saturating_sub(window) < HEAVY_WINDOWS * window
        }
    }
}

impl Admission {
    fn backlog(&self, node: u32) -> Backlog {
        self.backlogs.get(&node).copied().unwrap_or_default()
    }

    pub(super) fn backlog_bytes(&self, node: u32) -> u64 {
        self.backlog(node).bytes
    }

    pub(super) fn is_overloaded(&self, now_ms: u64) -> bool {
        now_ms < self.overloaded_until_ms
    }

    pub(super) fn tick(&mut self, elapsed_ms: u64, now_ms: u64, events: &mut Vec<Event>) {
        for backlog in self.backlogs.values_mut() {
            backlog.stored.decay(elapsed_ms);
        }
        for queue in self.queues.values_mut() {
            for late in queue.iter().filter(|append| append.deadline_ms <= now_ms) {
                self.waiting_bytes -= late.bytes;
                self.short_until_ms = now_ms + OVERLOAD_MS;
                self.overloaded_until_ms = now_ms + OVERLOAD_MS;
                events.push(Event::Appended(
                    late.ticket,
                    Err(Unavailable::Overloaded.error()),
                ));
            }
            queue.retain(|append| append.deadline_ms > now_ms);
        }
    }

    fn enqueue(&mut self, key: Key, append: Append, now_ms: u64) -> Result<(), Error> {
        let is_first = !self.queues.contains_key(&key);
        let last = self.queues.get(&key).and_then(VecDeque::back);
        let is_ordinary =
            last.is_some_and(|last| append.bytes <= 2 * last.bytes.max(WINDOW_BYTES_MIN));
        let limit = if now_ms < self.short_until_ms && is_ordinary {
            OVERLOADED_BYTES_MAX
        } else {
            WAITING_BYTES_MAX
        };
        // Smaller appends thus cannot keep a larger one out.
        if self.waiting_bytes >= limit + append.bytes {
            self.overloaded_until_ms = now_ms + OVERLOAD_MS;
            return Err(Unavailable::Overloaded.error());
        }
        self.waiting_bytes += append.bytes;
        self.turns.extend(is_first.then_some(key));
        self.queues.entry(key).or_default().push_back(append);
        Ok(())
    }
}

impl Replica {
    pub(super) fn append(
        &mut self,
        payload: Payload,
        time_ms: u64,
        shared: &mut Shared,
    ) -> Result<u64, Error> {
        let bytes = payload.bytes();
        if bytes == 0 || bytes > APPEND_BYTES_MAX as u64 {
            return Err(Error::Invalid(format!(
                "an append needs a record, and has at most {APPEND_BYTES_MAX} bytes, counting \
                 {HEADER_BYTES} more for each record"
            )));
        }
        let ticket = shared.next_sequence();
        let append = Append {
            ticket,
            payload,
            bytes,
            time_ms,
            deadline_ms: shared.now_ms + WAIT_MS + bytes / WAIT_BYTES_PER_MS,
        };
        let is_behind_others = shared.admission.queues.contains_key(&key(self.id));
        if (is_behind_others || !self.has_room(&append, shared))
            && self.check_writable().is_ok()
            && !self.is_repeat(&append.payload, shared)
        {
            shared
                .admission
                .enqueue(key(self.id), append, shared.now_ms)?;
        } else {
            self.admit(append, shared)?;
        }
        Ok(ticket)
    }

    fn check_writable(&self) -> Result<(), Error> {
        self.check_leads()?;
        if !self.is_open() && !mistake!(AppendsWhileSealing) {
            return Err(Error::Sealed);
        }
        if self.lacks_snapshot() {
            return self.check_machine();
        }
        if self.shard.isr.len() < self.min_isr {
            return Err(Unavailable::BelowMinIsr.error());
        }
        Ok(())
    }

    fn charge_of(&self, node: u32) -> Option<&Charge> {
        self.charges.iter().find(|charge| charge.node == node)
    }

    fn has_room(&self, append: &Append, shared: &Shared) -> bool {
        if matches!(append.payload, Payload::Batch(..)) && shared.awaits_center_clock() {
            return false;
        }
        // A follower that never learns of this epoch could not take its records in a handover.
        let awaits_follower = self.leader.as_ref().is_some_and(|leader| {
            shared.now_ms < leader.since_ms + RETRY_MS
                && self
                    .in_sync_followers()
                    .any(|progress| progress.matched.is_none())
        });
        let fits = self.shard.isr.iter().all(|node| {
            let own = self.charge_of(*node).map_or(0, |charge| charge.bytes);
            shared.admission.backlog(*node).has_room(own, append.bytes)
        });
        !awaits_follower && (fits || mistake!(AdmitsEverything))
    }

    fn admit(&mut self, append: Append, shared: &mut Shared) -> Result<(), Error> {
        self.check_leads()?;
        let mut payload = append.payload;
        if let Payload::Batch(batch, slot) = &mut payload
            && let Some(first) = self.check_batch(batch.header, slot.as_ref(), shared)?
        {
            self.await_repeat(
                append.ticket,
                Receipt {
                    appended: first,
                    slot: slot.take(),
                },
                batch.header.span,
                shared,
            );
            return Ok(());
        }
        self.check_writable()?;
        let epoch = self.shard.leader_epoch;
        let first = self.tip.end;
        let stamp = self.stamp(append.time_ms, &payload, shared);
        let (records, receipt) = match payload {
            Payload::Values(values) => {
                let record = |value| Record::new(epoch, stamp.retention_ms, value);
                (values.into_iter().map(record).collect(), None)
            }
            Payload::Batch(batch, slot) => {
                let appended = Appended {
                    offset: first,
                    time_ms: stamp.batch_ms,
                };
                (
                    vec![batch.into_record(epoch, stamp.retention_ms, appended)],
                    Some(Receipt { appended, slot }),
                )
            }
        };
        self.write(&records, shared)?;
        self.traffic.requests += 1;
        shared.totals.appended.add(&records);
        if let Some(leader) = &mut self.leader {
            leader.appended_bytes += append.bytes;
        }
        let position = self.appends.back().map_or(0, |last| last.bytes.end);
        self.appends.push_back(PendingAppend {
            ticket: append.ticket,
            receipt,
            offsets: first..self.tip.end,
            bytes: position..position + append.bytes,
            admitted_ms: shared.now_ms,
            grace_ms: transfer_ms(append.bytes),
        });
        self.update_charges(shared);
        self.wake_followers(shared);
        Ok(())
    }

    /// Gives up the appends that have waited too long for their commit.
    pub(super) fn tick_appends(&mut self, shared: &mut Shared) {
        // A deposed leader learns their outcome only by following the next one.
        if self.leader.is_none() && self.failure.is_some() {
            self.abandon_appends(0, Unknown::DeposedAndFailing, shared);
        }
        let backlogs = self
            .charges
            .iter()
            .map(|charge| shared.admission.backlog_bytes(charge.node));
        let grace_ms = transfer_ms(backlogs.max().unwrap_or(0));
        for append in &mut self.appends {
            append.grace_ms = append.grace_ms.max(grace_ms);
        }
        while let Some(late) = self.appends.pop_front_if(|append| {
            shared.now_ms
                >= append.admitted_ms + shared.patience_ms(append.grace_ms) + COMMIT_GRACE_MS
        }) {
            let error = Unknown::CommitTimedOut.error();
            shared.events.push(Event::Appended(late.ticket, Err(error)));
        }
        self.update_charges(shared);
    }

    /// The first of the appends that wait for a broker.
    fn first_unstored(&self, node: u32, me: u32) -> Option<&PendingAppend> {
        let stored = if node == me {
            self.leader.as_ref()?;
            self.synced.map(|tip| tip.end)
        } else {
            self.in_sync_followers()
                .find(|progress| progress.member.node == node)?
                .matched
        };
        let count = self
            .appends
            .partition_point(|append| Some(append.offsets.end) <= stored);
        self.appends.get(count)
    }

    pub(super) fn update_charges(&mut self, shared: &mut Shared) {
        let end = self.appends.back().map_or(0, |last| last.bytes.end);
        for &node in self.shard.isr.iter().take_while(|_| end > 0) {
            if self.charge_of(node).is_none() {
                self.charges.push(Charge {
                    node,
                    ..Charge::default()
                });
            }
        }
        let mut charges = std::mem::take(&mut self.charges);
        charges.retain_mut(|charge| {
            let first = self.first_unstored(charge.node, shared.me.node);
            let bytes = first.map_or(0, |append| end - append.bytes.start);
            let backlog = shared.admission.backlogs.entry(charge.node).or_default();
            backlog.stored.add(
                charge.bytes.saturating_sub(bytes),
                shared.now_ms - charge.since_ms,
            );
            backlog.bytes = backlog.bytes + bytes - charge.bytes;
            *backlog.pool(charge.bytes) -= charge.counted;
            charge.bytes = bytes;
            charge.counted = bytes.min(backlog.stored.window());
            charge.since_ms = first.map_or(0, |append| append.admitted_ms);
            *backlog.pool(bytes) += charge.counted;
            bytes > 0
        });
        self.charges = charges;
    }
}

impl Core {
    /// Admits the appends that fit now, and refuses those whose shard takes none. The shards take turns.
    pub(super) fn admit_waiting(&mut self) {
        let shared = &mut self.shared;
        let mut turns = std::mem::take(&mut shared.admission.turns);
        let mut queues = std::mem::take(&mut shared.admission.queues);
        while let Some(key) = turns.pop_front() {
            let queue = queues.get_mut(&key).filter(|queue| !queue.is_empty());
            let Some((queue, replica)) = queue.zip(self.replicas.get_mut(&key)) else {
                queues.remove(&key);
                continue;
            };
            let is_due = |append: &mut Append| {
                replica.check_writable().is_err() || replica.has_room(append, shared)
            };
            let Some(append) = queue.pop_front_if(is_due) else {
                shared.admission.turns.push_back(key);
                continue;
            };
            turns.push_back(key);
            shared.admission.waiting_bytes -= append.bytes;
            let ticket = append.ticket;
            if let Err(error) = replica.admit(append, shared) {
                shared.events.push(Event::Appended(ticket, Err(error)));
            }
        }
        shared.admission.queues = queues;
    }
}
