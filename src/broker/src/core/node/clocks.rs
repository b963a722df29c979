//! Compares this broker's wall clock with the center's and the followers', to find the time for new records.
//!
//! Times never decrease, so a time that lies in the future would stick to a shard. But a time that lies in the past has
//! its record expire early. A batch therefore has a bounded time for its readers, and a cautious time for retention. A
//! plain record has only the cautious time.
//!
//! If the leader's clock is over ten seconds from the center's and from all followers', a batch gets the nearest of
//! those instead.
//!
//! The leader and the center may share a machine, and so a wrong clock. A majority of the brokers' clocks therefore
//! overrules any time that lies ahead of it, unless that majority contradicts the shard's own last time. For retention,
//! it can only undo a recent jump of the center's clock.

use std::ops::RangeInclusive;

use super::contacts::Contacts;
use crate::clock::TOLERANCE_MS;
use mutants::mutant;

/// With this many followers, the leader's clock counts for retention only if another clock agrees. A single follower
/// may share the center's machine.
const WITNESSES_MIN: usize = 2;
/// The other machines' clocks are known as estimates, which may be this far ahead.
const ESTIMATE_MS: u64 = 250;

/// The wall clocks that the driver has passed in. Without them, the driver's times are taken unchecked.
#[derive(Default)]
pub(crate) struct Clocks {
    /// This machine's wall clock.
    pub(crate) wall_ms: Option<u64>,
    /// The times that the center's clock may show now; `None` until the center has responded.
    pub(crate) center_ms: Option<RangeInclusive<u64>>,
}

/// The times of one append.
pub(crate) struct Stamp {
    /// The time that readers see in a batch.
    pub(crate) batch_ms: u64,
    /// The time by which the records expire.
    pub(crate) retention_ms: u64,
}

impl Clocks {
    /// Whether the center's time, which bounds the time of a batch, is still to come.
    pub(crate) fn awaits_center(&self) -> bool {
        self.wall_ms.is_some() && self.center_ms.is_none()
    }

    /// As much of `time_ms` as the clock of a follower has reached too. Records expire by this time.
    pub(crate) fn confirmed_ms(&self, time_ms: u64, contacts: &Contacts) -> u64 {
        let followers_ms = self.wall_ms.and(contacts.clocks().max());
        time_ms.min(followers_ms.unwrap_or(u64::MAX))
    }

    /// The times for an append that this machine's clock dates at `own_ms`, to a shard whose last time is `last_ms`.
    pub(crate) fn stamp(&self, own_ms: u64, last_ms: u64, contacts: &Contacts) -> Stamp {
        let followers = contacts.running_clocks().filter(|_| self.wall_ms.is_some());
        let center = self.center_ms.clone().unwrap_or(own_ms..=own_ms);
        let earliest_ms = followers.clone().fold(*center.start(), u64::min);
        let latest_ms = followers.clone().fold(*center.end(), u64::max);
        let nearest_ms = own_ms.clamp(earliest_ms, latest_ms);
        let batch_ms = if agree(nearest_ms, own_ms) {
            own_ms
        } else {
            nearest_ms
        };
        let has_witnesses = followers.clone().count() >= WITNESSES_MIN;
        let trusted_ms = if has_witnesses { batch_ms } else { own_ms };
        let others_ms = followers.clone().min().unwrap_or(0).max(*center.end());
        let stamp = Stamp {
            batch_ms,
            retention_ms: trusted_ms.max(others_ms.saturating_sub(ESTIMATE_MS)),
        };
        if !has_witnesses
            || agree(earliest_ms, latest_ms) && agree(nearest_ms, own_ms)
            || mutant!(TrustsSharedClock)
        {
            return stamp;
        }
        let majority = majority_ms(std::iter::once(own_ms).chain(followers));
        let Some(voted_ms) =
            majority.filter(|voted_ms| voted_ms.saturating_add(TOLERANCE_MS) >= last_ms)
        else {
            return stamp;
        };
        // A later time would stick to the shard, so it also needs the center's clock from before its jump.
        let may_advance = agree(voted_ms, *center.end());
        let overrule = |time_ms: u64| {
            let is_outvoted = !agree(time_ms, voted_ms) && (time_ms > voted_ms || may_advance);
            if is_outvoted { voted_ms } else { time_ms }
        };
        // Two clocks that lag would have the records expire early, so retention never falls behind the center's clock.
        let cautious_ms = stamp
            .retention_ms
            .min(center.start().saturating_sub(ESTIMATE_MS));
        Stamp {
            batch_ms: overrule(stamp.batch_ms),
            retention_ms: overrule(stamp.retention_ms).max(cautious_ms),
        }
    }
}

fn agree(one_ms: u64, other_ms: u64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS
}

/// The first of the `clocks` with which more than half of them agree, if there is one.
fn majority_ms(clocks: impl Iterator<Item = u64> + Clone) -> Option<u64> {
    let count = clocks.clone().count();
    clocks.clone().find(|one_ms| {
        2 * clocks
            .clone()
            .filter(|other_ms| agree(*one_ms, *other_ms))
            .count()
            > count
    })
}
