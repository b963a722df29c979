//! For how long a replica has held its records. They are at least that old, whatever their own times say.

/// The number of marks within the age that is asked for. A record seems younger by at most the distance between two.
const MARKS_PER_AGE: u64 = 4;

/// The marks, oldest first.
#[derive(Default)]
pub(super) struct Ages(Vec<Mark>);

/// A moment at which the replica had the records below `end`.
struct Mark {
    end: u64,
    monotonic_ms: u64,
    unix_ms: u64,
}

impl Ages {
    /// Forgets the age of the records from `end` on, which may be replaced by newer ones.
    pub(super) fn truncate(&mut self, end: u64) {
        self.0.retain(|mark| mark.end <= end);
    }

    /// Notes that the replica has the records below `end` now, if a mark is due. Returns the end of those that it has
    /// held for longer than `age_ms`, by both kinds of clock.
    pub(super) fn held_for(
        &mut self,
        age_ms: u64,
        end: u64,
        monotonic_ms: u64,
        unix_ms: u64,
    ) -> Option<u64> {
        let is_due = self.0.last().is_none_or(|last| {
            last.end < end && monotonic_ms - last.monotonic_ms > age_ms / MARKS_PER_AGE
        });
        if is_due {
            self.0.push(Mark {
                end,
                monotonic_ms,
                unix_ms,
            });
        }
        // After the wall clock was set back, a mark in the future would never age.
        for mark in &mut self.0 {
            mark.unix_ms = mark.unix_ms.min(unix_ms);
        }
        let newest_expired = self.0.iter().rposition(|mark| {
            (monotonic_ms - mark.monotonic_ms).min(unix_ms - mark.unix_ms) > age_ms
        })?;
        self.0.drain(..newest_expired);
        self.0.first().map(|mark| mark.end)
    }
}
