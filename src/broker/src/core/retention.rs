//! Which records a replica deletes. The leader decides the first offset, and its followers take that over.

use super::follower::LeaderStart;
use super::replica::Replica;
use super::{Context, mistake};
use crate::Retention;
use crate::clock::TOLERANCE_MS;

/// A record with a wrong time outlasts the retention by at most this part of it.
const SIGHTINGS_PER_RETENTION: u64 = 4;

/// When this replica had the records below `end`. They are at least that old, whatever their own times say.
pub(super) struct Sighting {
    pub(super) end: u64,
    monotonic_ms: u64,
    unix_ms: u64,
}

impl Replica {
    /// `confirmed_ms` is as much of `time_ms` as a follower's clock has reached too.
    pub(super) fn expire(&mut self, time_ms: u64, confirmed_ms: u64, context: &mut Context) {
        self.follow_start(context);
        let Some(limit) = self.limit.filter(|_| {
            self.is_assigned
                && self.start < self.committed
                && !self.machine.has_state(self.id, context)
        }) else {
            return;
        };
        let keep_from = match self.follower.as_ref().map(|follower| follower.leader_start) {
            _ if self.leader.is_some() || mistake!(TrustsOwnClock) => self.committed,
            Some(LeaderStart::NotSent) => self.committed,
            // The log still learns the limit, by which it may size its segments.
            Some(LeaderStart::At(_) | LeaderStart::Unknown) | None => self.start,
        };
        let mut retention = Retention::older_than(0, keep_from);
        retention.bytes_max = limit.bytes.unwrap_or(u64::MAX);
        if let Some(age_ms) = limit.age_ms {
            retention.oldest_ms = confirmed_ms.saturating_sub(age_ms);
            retention.newest_ms = time_ms.saturating_add(TOLERANCE_MS);
            if let Some(end) = self.held_for(age_ms, time_ms, context.now_ms)
                && !mistake!(TrustsRecordTimes)
            {
                self.delete_before(end.min(keep_from), context);
            }
        }
        self.apply_retention(retention, context);
    }

    /// Deletes what the leader has deleted.
    pub(super) fn follow_start(&mut self, context: &mut Context) {
        if let Some(follower) = &self.follower
            && let LeaderStart::At(start) = follower.leader_start
            && start > self.start
            && (self.limit.is_some() && !self.machine.has_state(self.id, context)
                || self.damage.is_some())
        {
            self.delete_before(start, context);
        }
    }

    pub(super) fn delete_before(&mut self, start: u64, context: &mut Context) {
        let keep_from = start.min(self.committed);
        if keep_from > self.start {
            self.apply_retention(
                Retention::older_than(Retention::END_OF_TIME_MS, keep_from),
                context,
            );
        }
    }

    fn apply_retention(&mut self, retention: Retention, context: &mut Context) {
        let _ = self.access(context, |log, id| log.expire(id, retention));
        let start = context.storage.extent(self.id).offsets.start;
        if std::mem::replace(&mut self.start, start) != start {
            context.syncs.request(self.id);
        }
    }

    /// The end of the records that this replica has held for longer than `age_ms`, by both kinds of clock.
    fn held_for(&mut self, age_ms: u64, unix_ms: u64, monotonic_ms: u64) -> Option<u64> {
        let is_due = self.sightings.last().is_none_or(|last| {
            last.end < self.committed
                && monotonic_ms - last.monotonic_ms > age_ms / SIGHTINGS_PER_RETENTION
        });
        if is_due {
            self.sightings.push(Sighting {
                end: self.committed,
                monotonic_ms,
                unix_ms,
            });
        }
        for sighting in &mut self.sightings {
            sighting.unix_ms = sighting.unix_ms.min(unix_ms);
        }
        let newest_expired = self.sightings.iter().rposition(|sighting| {
            (monotonic_ms - sighting.monotonic_ms).min(unix_ms - sighting.unix_ms) > age_ms
        })?;
        self.sightings.drain(..newest_expired);
        self.sightings.first().map(|sighting| sighting.end)
    }
}
