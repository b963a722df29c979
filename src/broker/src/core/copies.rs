//! Keeps the copies to and from this broker within its copy rate. Only learners are throttled, because commits wait for
//! the other followers.
//!
//! A batch needs a grant from the leader and a credit from the learner. Each side serves the shards that are down to
//! their min ISR first, and then the copy that is closest to its end, so that one that can never finish holds up no
//! other.

use std::collections::BTreeSet;

use placement_client::broker::CopyProgress;
use placement_client::cluster::Layout;

use super::message::{Update, entry_bytes};
use super::progress::Progress;
use super::replica::Replica;
use super::{Core, Key, MESSAGE_BYTES, Shared};

const TICK_MS: u64 = 10;
/// A batch has the bytes of this much time.
const BATCH_MS: u64 = 25;
/// Unused time counts up to this, which makes up for a late tick or a slow sync.
const BURST_MS: u64 = 200;
/// A shard's write rate is an average over this time.
const WINDOW_MS: u64 = 3_000;
/// A learner that hears nothing from its leader for this long does not count as copying.
const SILENCE_MS: u64 = 10_000;
const MS_PER_SECOND: u64 = 1_000;

#[derive(Default)]
pub(super) struct Copies {
    /// In bytes per second.
    rate: Option<u64>,
    pub(super) is_paused: bool,
    pub(super) outgoing: Bucket,
    incoming: Bucket,
    /// The replicas whose shards have learners.
    pub(super) replicas: BTreeSet<Key>,
}

/// Thousandths of bytes that may be copied now. A large record takes it below zero.
#[derive(Default)]
pub(super) struct Bucket(i128);

impl Bucket {
    /// Reserves a batch, unless there is a debt.
    fn reserve(&mut self, rate: u64) -> Option<u64> {
        let bytes = (rate.saturating_mul(BATCH_MS) / MS_PER_SECOND).clamp(1, MESSAGE_BYTES);
        (self.0 > 0).then(|| {
            self.settle(&mut 0, bytes);
            bytes
        })
    }

    /// Replaces a reservation with what was used.
    pub(super) fn settle(&mut self, reserved: &mut u64, used: u64) {
        self.0 +=
            (i128::from(std::mem::take(reserved)) - i128::from(used)) * i128::from(MS_PER_SECOND);
    }
}

impl Copies {
    pub(super) fn is_limited(&self) -> bool {
        self.rate.is_some() || self.is_paused
    }

    pub(super) fn tick_ms(&self) -> Option<u64> {
        (self.rate.is_some() && !self.is_paused && !self.replicas.is_empty()).then_some(TICK_MS)
    }

    pub(super) fn refill(&mut self, elapsed_ms: u64) {
        let rate = i128::from(self.rate.unwrap_or(0));
        for bucket in [&mut self.outgoing, &mut self.incoming] {
            bucket.0 = (bucket.0 + rate * i128::from(elapsed_ms)).min(rate * i128::from(BURST_MS));
        }
    }

    /// The bytes that a learner may be sent now; `None` without a limit.
    pub(super) fn allowance(&self, learner: &Progress) -> Option<u64> {
        [
            self.is_paused.then_some(0),
            self.rate.map(|_| learner.grant),
            learner.position.credit,
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

/// A learner's side of its copy.
#[derive(Default)]
pub(super) struct Intake {
    pub(super) credit: u64,
    leader_bytes: u64,
    latest: Totals,
    window_start: Option<Totals>,
    /// What its leader appends, in bytes per second.
    write_rate: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct Totals {
    time_ms: u64,
    appended: u64,
}

impl Intake {
    pub(super) fn record(&mut self, update: &Update, shared: &mut Shared) {
        if !update.records.is_empty() {
            shared
                .copies
                .incoming
                .settle(&mut self.credit, entry_bytes(&update.records));
        }
        self.leader_bytes = update.log_bytes;
        self.latest = Totals {
            time_ms: shared.now_ms,
            appended: self.latest.appended.max(update.appended_bytes),
        };
        let start = *self.window_start.get_or_insert(self.latest);
        let elapsed_ms = shared.now_ms - start.time_ms;
        if elapsed_ms >= WINDOW_MS {
            self.write_rate =
                Some((self.latest.appended - start.appended) * MS_PER_SECOND / elapsed_ms);
            self.window_start = Some(self.latest);
        }
    }
}

impl Replica {
    /// `None` unless this is a learner that hears from its leader.
    pub(super) fn copy_progress(&self, shared: &Shared) -> Option<CopyProgress> {
        let intake = &self.follower.as_ref()?.intake;
        let is_copying = intake.window_start.is_some()
            && shared.now_ms < intake.latest.time_ms + SILENCE_MS
            && self.shard.learners.contains(&shared.me.node);
        is_copying.then(|| {
            let mut progress = CopyProgress::new(
                self.id,
                shared.log.extent(self.id).bytes,
                intake.leader_bytes,
            );
            progress.write_bytes_per_second = intake.write_rate;
            progress
        })
    }

    /// Smaller goes first.
    fn copy_order(&self, shared: &Shared) -> (bool, u64) {
        let bytes = shared.log.extent(self.id).bytes;
        let left = match (&self.leader, &self.follower) {
            (Some(leader), _) => {
                let learners = leader
                    .followers
                    .iter()
                    .filter(|progress| self.shard.learners.contains(&progress.member.node));
                let records =
                    self.tip.end - learners.map(|learner| learner.sent.end).max().unwrap_or(0);
                bytes / (self.tip.end - self.start).max(1) * records
            }
            (_, follower) => follower.as_ref().map_or(0, |follower| {
                follower.intake.leader_bytes.saturating_sub(bytes)
            }),
        };
        (self.shard.isr.len() > self.min_isr, left)
    }

    fn take_turn(&mut self, rate: u64, shared: &mut Shared) {
        if let Some(follower) = &mut self.follower
            && follower.intake.credit == 0
            && self.shard.learners.contains(&shared.me.node)
            && let Some(credit) = shared.copies.incoming.reserve(rate)
        {
            follower.intake.credit = credit;
            self.tell_leader(shared);
        }
        let mut followers = self
            .leader
            .iter_mut()
            .flat_map(|leader| &mut leader.followers);
        if let Some(learner) = followers.find(|progress| {
            progress.grant == 0 && self.shard.learners.contains(&progress.member.node)
        }) && let Some(grant) = shared.copies.outgoing.reserve(rate)
        {
            learner.grant = grant;
            self.wake_followers(shared);
        }
    }
}

impl Core {
    pub(super) fn configure_copies(&mut self, layout: &Layout) {
        let copies = &mut self.shared.copies;
        let rate = layout.copy_rate(self.shared.me.node);
        let is_paused = layout.are_moves_paused();
        if (rate, is_paused) == (copies.rate, copies.is_paused) {
            return;
        }
        *copies = Copies {
            rate,
            is_paused,
            replicas: std::mem::take(&mut copies.replicas),
            ..Copies::default()
        };
        for replica in self
            .replicas
            .values_mut()
            .filter(|replica| !replica.shard.learners.is_empty())
        {
            replica
                .follower
                .iter_mut()
                .for_each(|follower| follower.intake.credit = 0);
            replica
                .leader
                .iter_mut()
                .flat_map(|leader| &mut leader.followers)
                .for_each(|progress| progress.grant = 0);
            replica.tell_leader(&mut self.shared);
            replica.wake_followers(&mut self.shared);
        }
    }

    pub(super) fn schedule_copies(&mut self) {
        let shared = &mut self.shared;
        let Some(rate) = shared.copies.rate.filter(|_| !shared.copies.is_paused) else {
            return;
        };
        let mut keys = Vec::from_iter(shared.copies.replicas.iter().copied());
        keys.sort_by_cached_key(|key| {
            self.replicas
                .get(key)
                .map(|replica| replica.copy_order(shared))
        });
        for key in keys {
            self.replicas
                .entry(key)
                .and_modify(|replica| replica.take_turn(rate, shared));
        }
    }
}
