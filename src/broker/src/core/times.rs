//! The times that a leader gives to records, and lookups by time.

use std::ops::{Range, RangeInclusive};

use super::Payload;
use super::node::clocks::Stamp;
use super::replica::Replica;
use super::{Context, Core, led, mistake};
use crate::{Error, ShardId};

/// A plain record that is this far ahead had a wrong clock, and does not hold up the times of later ones.
const FUTURE_MS: u64 = 3_600_000;

#[derive(Clone, Copy, Default)]
pub(super) struct LastTimes {
    batch_ms: u64,
    plain_ms: u64,
}

impl Replica {
    fn stored_times(&self, context: &mut Context) -> LastTimes {
        let table = context.storage.producers(self.id).unwrap_or_default();
        let ends_plain = self.log.end() > table.end.max(self.log.start());
        let plain_ms = ends_plain.then(|| context.storage.last_time_ms(self.id).ok());
        LastTimes {
            batch_ms: table.time_ms,
            plain_ms: plain_ms.flatten().unwrap_or(0),
        }
    }

    pub(super) fn stamp(&mut self, own_ms: u64, payload: &Payload, context: &mut Context) -> Stamp {
        let known = self.leader.as_ref().and_then(|leader| leader.last_times);
        let mut last = known.unwrap_or_else(|| self.stored_times(context));
        let raise = |time_ms: u64| {
            let plain_ms =
                Some(last.plain_ms).filter(|last_ms| last_ms.saturating_sub(time_ms) < FUTURE_MS);
            time_ms.max(last.batch_ms).max(plain_ms.unwrap_or(0))
        };
        let mut stamp = context.clocks.stamp(own_ms, &context.contacts);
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
        self.context.clocks.wall_ms = Some(wall_ms);
        self.context.clocks.center_ms = center_ms;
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
        let found = self.context.storage.seek(id, from, time_ms);
        let found = found
            .ok_or_else(|| Error::Invalid("a lookup by time needs a log with `seek`".to_owned()))?;
        Ok(found.max(from)..committed.end)
    }
}
