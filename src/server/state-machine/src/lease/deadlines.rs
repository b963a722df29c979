//! The leader's lease deadlines, in a single timer heap. A renewal only updates the deadline; the heap entry is
//! rescheduled when it fires. Nothing here deletes a lease: expired leases are handed out to be proposed, and are
//! removed when that entry is applied.
//!
//! Checkpoint rule: the next leader must honor any TTL promised to a client. A new leader grants only the checkpointed
//! remainder, so a renewal may be acknowledged only when no checkpoint of the lease is applied or in flight. [`Phase`]
//! tracks this.

mod succession;

use super::{Checkpoint, LeaseInfo, LeaseRef};
use mutants::mutant;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

/// Bounds on the time without renewal after which a lease is checkpointed; see [`checkpoint_interval`].
const CHECKPOINT_INTERVAL_MS_MIN: u64 = 60_000;
const CHECKPOINT_INTERVAL_MS_MAX: u64 = 300_000;
/// Heap entries processed per call, to keep the lock short when many are due.
const WAKES_PER_CALL_MAX: usize = 8192;
/// The heap is purged when it exceeds twice the number of leases by this much.
const STALE_MAX: usize = 1024;
/// Marks a time that has not been set yet.
const NEVER: u64 = u64::MAX;

/// Whether a lease can be renewed, and whether a renewal must first clear a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No checkpoint is applied or in flight.
    Clean,
    /// A checkpoint may exist.
    Checkpointed,
    /// The checkpoint is being cleared for a renewal.
    Clearing,
    /// The deadline has passed and the expiry is being proposed; too late to renew.
    Expiring,
}

#[derive(Clone, Copy, Debug)]
struct TrackedLease {
    info: LeaseInfo,
    deadline: u64,
    /// Time of the last grant, renewal or checkpoint.
    since: u64,
    /// Time of its valid heap entry; entries with another time are stale.
    wake: u64,
    phase: Phase,
    /// Whether the deadline is the one that this leader has assumed at its promotion, with no renewal since.
    is_assumed: bool,
}

/// The outcome of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// This member is not the leader, or has not taken over the leases yet.
    NotLeading,
    /// There is no such lease.
    Missing,
    /// The deadline has passed; wait for the expiry to be applied.
    Expiring,
    /// The lease has its full TTL again.
    Renewed {
        /// TTL in seconds.
        ttl: i64,
        /// Log index of the grant that was renewed.
        granted: u64,
        /// If false, acknowledge only after the checkpoint is cleared; see the module docs.
        is_clean: bool,
    },
}

/// The remaining lifetime of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeToLive {
    /// There is no such lease.
    Missing,
    /// The deadline has passed and the lease is about to be removed.
    Expiring,
    /// The lease is live.
    Live {
        /// Granted TTL in seconds.
        ttl: i64,
        /// Remaining time.
        remaining_ms: u64,
    },
}

/// All leases and, on the leader, their deadlines. Times are milliseconds on one monotonic clock.
#[derive(Debug, Default)]
pub struct Deadlines {
    leases: BTreeMap<i64, TrackedLease>,
    /// Each lease's next wake time, plus stale entries.
    wakes: BinaryHeap<Reverse<(u64, i64)>>,
    /// The term in which this member leads.
    term: Option<u64>,
    /// The last term in which this member has led, while it still has that term's deadlines.
    ended_term: Option<u64>,
    /// Leases granted since the last call that passed the time. They have no deadline yet.
    unscheduled_ids: Vec<i64>,
    /// Work found to be due, in order.
    expired: VecDeque<i64>,
    to_checkpoint: VecDeque<i64>,
    to_clear: VecDeque<i64>,
}

impl Deadlines {
    /// Replaces all leases with those of a new state.
    pub(super) fn replace(&mut self, leases: &BTreeMap<i64, LeaseInfo>) {
        *self = Deadlines::default();
        let tracked = leases.iter().map(|(id, info)| (*id, unscheduled(*info)));
        self.leases = tracked.collect();
    }

    /// Records that a lease was created, changed or removed.
    pub(super) fn update(&mut self, id: i64, info: Option<&LeaseInfo>) {
        let Some(info) = info else {
            self.leases.remove(&id);
            self.drop_stale();
            return;
        };
        match self.leases.get_mut(&id) {
            Some(tracked) if tracked.info.granted == info.granted => tracked.info = *info,
            _ => {
                self.leases.insert(id, unscheduled(*info));
                if self.term.is_some() {
                    self.unscheduled_ids.push(id);
                }
            }
        }
    }

    /// Records that a checkpoint was cleared.
    pub(super) fn cleared(&mut self, id: i64) {
        if let Some(tracked) = self.leases.get_mut(&id)
            && tracked.phase == Phase::Clearing
        {
            tracked.phase = Phase::Clean;
        }
    }

    /// Number of leases.
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Whether there are no leases.
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Each lease's id, after a key that orders it: on the leader its deadline and the index of its grant, elsewhere
    /// nothing. Unsorted, so that the caller can sort outside the lock.
    pub fn ends(&self, now: u64) -> Vec<(Option<(u64, u64)>, i64)> {
        let end = |tracked: &TrackedLease| {
            let deadline = match tracked.deadline {
                NEVER => now + ttl_ms(&tracked.info),
                deadline => deadline,
            };
            self.term.map(|_| (deadline, tracked.info.granted))
        };
        self.leases
            .iter()
            .map(|(id, tracked)| (end(tracked), *id))
            .collect()
    }

    /// Leases with an id of at least `from`, ordered by id.
    pub fn page(&self, from: i64, count_max: usize) -> Vec<(i64, LeaseInfo)> {
        let page = self.leases.range(from..).take(count_max);
        page.map(|(id, tracked)| (*id, tracked.info)).collect()
    }

    /// The replicated state of a lease.
    pub fn info(&self, id: i64) -> Option<LeaseInfo> {
        self.leases.get(&id).map(|tracked| tracked.info)
    }

    /// The term in which this member leads and tracks deadlines.
    pub fn term(&self) -> Option<u64> {
        self.term
    }

    /// Starts tracking deadlines as leader. Each lease gets its checkpointed remainder or full TTL, plus `slack_ms` for
    /// the time in which it could not be renewed.
    pub fn promote(&mut self, term: u64, now: u64, slack_ms: u64) {
        self.demote();
        (self.term, self.ended_term) = (Some(term), None);
        let mut wakes = Vec::with_capacity(self.leases.len());
        for (id, tracked) in &mut self.leases {
            let info = tracked.info;
            let info = ignore_checkpoint(info);
            let (left, phase) = match info.remaining_ms {
                0 => (ttl_ms(&info), Phase::Clean),
                remaining => (remaining.min(ttl_ms(&info)), Phase::Checkpointed),
            };
            *tracked = TrackedLease {
                info,
                deadline: now + left + slack_ms,
                since: now,
                wake: NEVER,
                phase,
                is_assumed: true,
            };
            wakes.push(Reverse(tracked.schedule(*id)));
        }
        self.wakes = wakes.into();
    }

    /// Stops tracking deadlines after losing leadership.
    pub fn demote(&mut self) {
        let leases = std::mem::take(&mut self.leases);
        *self = Deadlines {
            leases,
            ended_term: self.term.or(self.ended_term),
            ..Deadlines::default()
        };
    }

    /// Resets a lease to its full TTL.
    pub fn renew(&mut self, id: i64, now: u64) -> Renewal {
        if self.term.is_none() {
            return Renewal::NotLeading;
        }
        self.schedule_new(now);
        let Some(tracked) = self.leases.get_mut(&id) else {
            return Renewal::Missing;
        };
        if tracked.phase == Phase::Expiring || tracked.deadline <= now {
            return Renewal::Expiring;
        }
        // Never shorten a deadline that a leader change extended.
        tracked.deadline = tracked.deadline.max(now + ttl_ms(&tracked.info));
        tracked.since = now;
        tracked.is_assumed = false;
        if mutant!(CheckpointKept) {
            tracked.phase = Phase::Clean;
        }
        if tracked.phase == Phase::Checkpointed {
            tracked.phase = Phase::Clearing;
            self.to_clear.push_back(id);
        }
        Renewal::Renewed {
            ttl: tracked.info.ttl,
            granted: tracked.info.granted,
            is_clean: tracked.phase == Phase::Clean,
        }
    }

    /// Whether a renewal of this grant can be acknowledged; `None` while its checkpoint is being cleared.
    pub fn holds(&self, lease: LeaseRef) -> Option<bool> {
        let tracked = self.leases.get(&lease.id);
        match tracked.filter(|tracked| tracked.info.granted == lease.granted) {
            None => Some(false),
            Some(tracked) => match tracked.phase {
                Phase::Clean => Some(true),
                Phase::Expiring => Some(false),
                Phase::Checkpointed | Phase::Clearing => None,
            },
        }
    }

    /// The remaining lifetime of a lease; `None` if this member is not the leader.
    pub fn time_to_live(&mut self, id: i64, now: u64) -> Option<TimeToLive> {
        self.term?;
        self.schedule_new(now);
        Some(match self.leases.get(&id) {
            None => TimeToLive::Missing,
            Some(tracked) if tracked.phase == Phase::Expiring || tracked.deadline <= now => {
                TimeToLive::Expiring
            }
            Some(tracked) => TimeToLive::Live {
                ttl: tracked.info.ttl,
                // The owner must not rely on the slack added by a leader change.
                remaining_ms: (tracked.deadline - now).min(ttl_ms(&tracked.info)),
            },
        })
    }

    /// Queues the expiries and checkpoints due by `now` for the `take_*` methods.
    pub fn collect_due(&mut self, now: u64) {
        self.schedule_new(now);
        for _ in 0..WAKES_PER_CALL_MAX {
            let Some(Reverse((wake, id))) = self.wakes.peek().copied() else {
                return;
            };
            if wake > now {
                return;
            }
            self.wakes.pop();
            let Some(tracked) = self.leases.get_mut(&id) else {
                continue;
            };
            if tracked.wake != wake {
                continue;
            }
            tracked.wake = NEVER;
            if tracked.deadline <= now {
                tracked.phase = Phase::Expiring;
                self.expired.push_back(id);
                continue;
            }
            let is_due = now >= tracked.since + checkpoint_interval(&tracked.info);
            if is_due && tracked.phase != Phase::Clearing {
                tracked.phase = Phase::Checkpointed;
                tracked.since = now;
                self.to_checkpoint.push_back(id);
            }
            self.wakes.push(Reverse(tracked.schedule(id)));
        }
    }

    /// Takes expired leases with their deadlines, earliest first. Stops at `leases_max` leases or once they hold
    /// `keys_max` keys in total. Pass them to [`Deadlines::requeue`] if the proposal fails.
    pub fn take_expired(&mut self, leases_max: usize, keys_max: u64) -> Vec<(LeaseRef, u64)> {
        let (mut taken, mut keys) = (Vec::new(), 0);
        while taken.len() < leases_max && keys < keys_max {
            let Some(id) = self.expired.pop_front() else {
                break;
            };
            // Skip a lease that a client has since revoked, and possibly granted again.
            let Some(tracked) = self.leases.get(&id) else {
                continue;
            };
            if tracked.phase == Phase::Expiring {
                keys += tracked.info.keys.max(1);
                taken.push((tracked.reference(id), tracked.deadline));
            }
        }
        taken
    }

    /// Requeues leases whose expiry may not have been proposed.
    pub fn requeue(&mut self, leases: &[(LeaseRef, u64)]) {
        if self.term.is_some() {
            self.expired
                .extend(leases.iter().map(|(lease, _)| lease.id));
        }
    }

    /// Takes up to `count_max` clears that renewals are waiting for, and up to `count_max` checkpoints of idle leases.
    /// The caller must propose them in call order.
    pub fn take_checkpoints(&mut self, count_max: usize, now: u64) -> Vec<Checkpoint> {
        let mut taken = Vec::new();
        for id in take(&mut self.to_clear, count_max) {
            if let Some(tracked) = self.leases.get(&id)
                && tracked.phase == Phase::Clearing
            {
                taken.push(Checkpoint {
                    lease: tracked.reference(id),
                    remaining_ms: 0,
                });
            }
        }
        for id in take(&mut self.to_checkpoint, count_max) {
            if let Some(tracked) = self.leases.get(&id)
                && tracked.phase == Phase::Checkpointed
            {
                taken.push(Checkpoint {
                    lease: tracked.reference(id),
                    // At least 1, because 0 means the full TTL.
                    remaining_ms: tracked
                        .deadline
                        .saturating_sub(now)
                        .clamp(1, ttl_ms(&tracked.info)),
                });
            }
        }
        taken
    }

    /// Requeues the clears among checkpoints that may not have been proposed.
    pub fn requeue_checkpoints(&mut self, checkpoints: &[Checkpoint]) {
        let clears = checkpoints
            .iter()
            .filter(|checkpoint| checkpoint.remaining_ms == 0);
        if self.term.is_some() {
            self.to_clear
                .extend(clears.map(|checkpoint| checkpoint.lease.id));
        }
    }

    /// Whether any renewal is waiting for a checkpoint to be cleared.
    pub fn has_clears(&self) -> bool {
        !self.to_clear.is_empty()
    }

    /// Whether any expired lease is queued.
    pub fn has_expired(&self) -> bool {
        !self.expired.is_empty()
    }

    fn schedule_new(&mut self, now: u64) {
        for id in self.unscheduled_ids.drain(..) {
            let Some(tracked) = self.leases.get_mut(&id) else {
                continue;
            };
            // A lease that was granted, revoked and granted again is listed twice.
            if tracked.deadline == NEVER {
                tracked.deadline = now + ttl_ms(&tracked.info);
                tracked.since = now;
                self.wakes.push(Reverse(tracked.schedule(id)));
            }
        }
    }

    /// Purges the heap entries left behind by long leases that were revoked early.
    fn drop_stale(&mut self) {
        if self.wakes.len() > 2 * self.leases.len() + STALE_MAX {
            let leases = &self.leases;
            self.wakes.retain(|Reverse((wake, id))| {
                leases.get(id).is_some_and(|tracked| tracked.wake == *wake)
            });
        }
    }
}

impl TrackedLease {
    /// Sets the next wake time and returns the heap entry.
    fn schedule(&mut self, id: i64) -> (u64, i64) {
        let checkpoint = self.since + checkpoint_interval(&self.info);
        self.wake = self.deadline.min(checkpoint);
        (self.wake, id)
    }

    fn reference(&self, id: i64) -> LeaseRef {
        LeaseRef {
            id,
            granted: self.info.granted,
        }
    }
}

/// Mutant: ignores the lease's checkpoint.
fn ignore_checkpoint(info: LeaseInfo) -> LeaseInfo {
    if mutant!(RemainingForgotten) {
        LeaseInfo {
            remaining_ms: 0,
            ..info
        }
    } else {
        info
    }
}

fn unscheduled(info: LeaseInfo) -> TrackedLease {
    TrackedLease {
        info,
        deadline: NEVER,
        since: 0,
        wake: NEVER,
        phase: Phase::Clean,
        is_assumed: false,
    }
}

fn ttl_ms(info: &LeaseInfo) -> u64 {
    info.ttl.unsigned_abs().saturating_mul(1000)
}

/// Time without renewal after which a lease is checkpointed. Half its TTL, because clients renew more often than that
/// and renewing a checkpointed lease costs a log entry. At most five minutes, which bounds how much a leader change can
/// extend the lease.
fn checkpoint_interval(info: &LeaseInfo) -> u64 {
    (ttl_ms(info) / 2).clamp(CHECKPOINT_INTERVAL_MS_MIN, CHECKPOINT_INTERVAL_MS_MAX)
}

fn take(
    queue: &mut VecDeque<i64>,
    count_max: usize,
) -> std::collections::vec_deque::Drain<'_, i64> {
    let count = queue.len().min(count_max);
    queue.drain(..count)
}

#[cfg(test)]
mod tests;
