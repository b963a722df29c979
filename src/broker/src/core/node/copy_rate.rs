//! Keeps the copies to and from this broker within its copy rate. Only learners are throttled, because commits wait for
//! the other followers.
//!
//! Each batch of a copy needs a grant from the leader's bucket and a credit from the learner's.

use std::collections::BTreeSet;

use crate::core::key::Key;
use crate::core::message::MESSAGE_BYTES;

/// How often the buckets are refilled while a copy is throttled.
const TICK_MS: u64 = 10;
/// A batch has the bytes of this much time.
const BATCH_MS: u64 = 25;
/// A bucket saves up the bytes of at most this time, which makes up for a late tick or a slow sync.
const BURST_MS: u64 = 200;
pub(crate) const MS_PER_SECOND: u64 = 1_000;

/// The copy rate of this broker, with a token bucket for each direction.
#[derive(Default)]
pub(crate) struct CopyRate {
    /// The limit in bytes per second, if there is one.
    rate: Option<u64>,
    /// An administrator has paused all moves.
    is_paused: bool,
    pub(crate) outgoing: Bucket,
    pub(crate) incoming: Bucket,
    /// The shards that have a replica here and a learner.
    pub(crate) shards: BTreeSet<Key>,
}

/// A token bucket: the thousandths of bytes that may be copied now. A large record takes it below zero.
#[derive(Default)]
pub(crate) struct Bucket(i128);

impl Bucket {
    /// Reserves the bytes of one batch at `rate` and returns them, unless the bucket is empty or in debt.
    pub(crate) fn reserve(&mut self, rate: u64) -> Option<u64> {
        let bytes = (rate.saturating_mul(BATCH_MS) / MS_PER_SECOND).clamp(1, MESSAGE_BYTES);
        (self.0 > 0).then(|| {
            self.settle(&mut 0, bytes);
            bytes
        })
    }

    /// Clears a reservation, and charges the bytes that were used in its place.
    pub(crate) fn settle(&mut self, reserved: &mut u64, used: u64) {
        self.0 +=
            (i128::from(std::mem::take(reserved)) - i128::from(used)) * i128::from(MS_PER_SECOND);
    }
}

impl CopyRate {
    /// Takes the center's settings, and returns whether they have changed. A change empties the buckets.
    pub(crate) fn configure(&mut self, rate: Option<u64>, is_paused: bool) -> bool {
        let has_changed = (rate, is_paused) != (self.rate, self.is_paused);
        if has_changed {
            *self = CopyRate {
                rate,
                is_paused,
                shards: std::mem::take(&mut self.shards),
                ..CopyRate::default()
            };
        }
        has_changed
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Whether a learner on this broker must give its leader credits.
    pub(crate) fn is_limited(&self) -> bool {
        self.rate.is_some() || self.is_paused
    }

    /// The rate at which grants and credits are given out; `None` without a limit, and during a pause.
    pub(crate) fn active_rate(&self) -> Option<u64> {
        self.rate.filter(|_| !self.is_paused)
    }

    /// The interval at which a throttled copy needs ticks, if there is one.
    pub(crate) fn tick_ms(&self) -> Option<u64> {
        (self.active_rate().is_some() && !self.shards.is_empty()).then_some(TICK_MS)
    }

    pub(crate) fn refill(&mut self, elapsed_ms: u64) {
        let rate = i128::from(self.rate.unwrap_or(0));
        for bucket in [&mut self.outgoing, &mut self.incoming] {
            bucket.0 = (bucket.0 + rate * i128::from(elapsed_ms)).min(rate * i128::from(BURST_MS));
        }
    }

    /// The bytes that a learner with this grant and credit may be sent now; `None` if neither end has a limit.
    pub(crate) fn allowance(&self, grant: u64, credit: Option<u64>) -> Option<u64> {
        [
            self.is_paused.then_some(0),
            self.rate.map(|_| grant),
            credit,
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
