//! The times that a leader gives to records, and lookups by time.
//!
//! Times never decrease, so one that lies in the future would stick to a shard. But one that lies in the past has its
//! record expire early. A batch therefore has a bounded time for its readers, and a cautious one for retention. A plain
//! record has only the cautious one.
//!
//! If the leader's clock is over ten seconds from the center's and from all followers', a batch gets the nearest of
//! those instead. A cautious time that lies over an hour in the future does not hold up later records.

use std::ops::{Range, RangeInclusive};

use super::admission::Payload;
use super::replica::Replica;
use super::{Core, Shared, led, mistake};
use crate::clock::TOLERANCE_MS;
use crate::{Error, ShardId};

/// A plain record that is this far ahead had a wrong clock, and does not hold up the times of later ones.
const FUTURE_MS: u64 = 3_600_000;
/// With this many followers, the leader's clock counts for retention only if another agrees. A single one may share the
/// center's machine.
const WITNESSES_MIN: usize = 2;
/// The other clocks are estimates, which may be this far ahead.
const ESTIMATE_MS: u64 = 250;

#[derive(Clone, Copy, Default)]
pub(super) struct LastTimes {
    batch_ms: u64,
    plain_ms: u64,
}

pub(super) struct Stamp {
    pub(super) batch_ms: u64,
    pub(super) retention_ms: u64,
}

impl Shared {
    pub(super) fn awaits_center_clock(&self) -> bool {
        self.wall_ms.is_some() && self.center_ms.is_none()
    }

    fn stamp(&self, own_ms: u64) -> Stamp {
        let followers = self
            .contacts
            .running_clocks()
            .filter(|_| self.wall_ms.is_some());
        let center = self.center_ms.clone().unwrap_or(own_ms..=own_ms);
        let earliest_ms = followers.clone().fold(*center.start(), u64::min);
        let latest_ms = followers.clone().fold(*center.end(), u64::max);
        let nearest_ms = own_ms.clamp(earliest_ms, latest_ms);
        let batch_ms = if nearest_ms.abs_diff(own_ms) <= TOLERANCE_MS {
            own_ms
        } else {
            nearest_ms
        };
        let trusted_ms = if followers.clone().count() < WITNESSES_MIN {
            own_ms
        } else {
            batch_ms
        };
        let others_ms = followers.min().unwrap_or(0).max(*center.end());
        Stamp {
            batch_ms,
            retention_ms: trusted_ms.max(others_ms.saturating_sub(ESTIMATE_MS)),
        }
    }
}

impl Replica {
    fn stored_times(&self, shared: &mut Shared) -> LastTimes {
        let table = shared.log.producers(self.id).unwrap_or_default();
        let ends_plain = self.tip.end > table.end.max(self.start);
        let plain_ms = ends_plain.then(|| shared.log.last_time_ms(self.id).ok());
        LastTimes {
            batch_ms: table.time_ms,
            plain_ms: plain_ms.flatten().unwrap_or(0),
        }
    }

    pub(super) fn stamp(&mut self, own_ms: u64, payload: &Payload, shared: &mut Shared) -> Stamp {
        let known = self.leader.as_ref().and_then(|leader| leader.last_times);
        let mut last = known.unwrap_or_else(|| self.stored_times(shared));
        let raise = |time_ms: u64| {
            let plain_ms =
                Some(last.plain_ms).filter(|last_ms| last_ms.saturating_sub(time_ms) < FUTURE_MS);
            time_ms.max(last.batch_ms).max(plain_ms.unwrap_or(0))
        };
        let mut stamp = shared.stamp(own_ms);
        if !mistake!(LetsTimesDecrease) {
            stamp = Stamp {
                batch_ms: raise(stamp.batch_ms),
                retention_ms: raise(stamp.retention_ms),
            };
        }
        match payload {
            Payload::Values(_) => last.plain_ms = stamp.retention_ms,
            Payload::Batch(..) => last.batch_ms = stamp.batch_ms,
        }
        if let Some(leader) = &mut self.leader {
            leader.last_times = Some(last);
        }
        stamp
    }
}

impl Core {
    /// Has this broker compare its clock with the center's, once that is known, and with the other brokers'.
    pub(crate) fn set_clocks(&mut self, wall_ms: u64, center_ms: Option<RangeInclusive<u64>>) {
        self.shared.wall_ms = Some(wall_ms);
        self.shared.center_ms = center_ms;
    }

    /// The committed offsets behind `from` that a lookup by time has yet to read.
    pub(crate) fn seek(
        &mut self,
        id: ShardId,
        from: u64,
        time_ms: u64,
        has_lease: bool,
    ) -> Result<Range<u64>, Error> {
        let committed = led(&mut self.replicas, id, has_lease)?.committed_offsets()?;
        let from = from.max(committed.start);
        let found = self.shared.log.seek(id, from, time_ms);
        let found = found
            .ok_or_else(|| Error::Invalid("a lookup by time needs a log with `seek`".to_owned()))?;
        Ok(found.max(from)..committed.end)
    }
}
