//! Moves counters forward when a state continues after newer changes were lost, so that no client sees a revision,
//! token, epoch or id twice. Restores and forced recoveries share it.

use crate::{auth, kv, placement, registry};
use protocol::etcdserverpb::CompactionRequest;
use std::num::NonZeroU8;
use storage::{ApplyBatch, Result};

/// Per-attempt bump of the placement and coordination revisions, from which tokens and epochs derive. No cluster
/// advances that far after a backup, and 8,000 of them are still exact as a JSON number.
const CONTROL_REVISIONS: u64 = 1 << 40;
/// Per-attempt bump of the 32-bit cluster and group ids, and of the auth revision.
pub const IDS: u32 = 1_000_000;

/// How far the key revision moves: `--bump-revision` and `--mark-compacted`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bump {
    /// Revisions to skip; `None` is [`Bump::DEFAULT`] for each attempt.
    pub revisions: Option<u64>,
    /// Whether all history before the new revision is compacted.
    pub mark_compacted: bool,
}

impl Bump {
    /// More than three months of 100,000 writes a second, and far below the largest exact JSON number.
    pub const DEFAULT: u64 = 1_000_000_000_000;
    /// The largest bump that may be requested.
    pub const MAX: u64 = 1_000_000_000_000_000;

    /// The number of key revisions to skip on the given attempt.
    pub fn revisions(self, attempt: NonZeroU8) -> u64 {
        let default = Bump::DEFAULT * u64::from(attempt.get());
        self.revisions.unwrap_or(default).min(Bump::MAX)
    }

    /// This bump for a forced recovery at the given Unix time. Its default grows as that of a restore does, so that a
    /// second recovery from the same copy begins beyond the first.
    pub fn at(self, time_ms: u64) -> Bump {
        let jump = Jump {
            attempt: NonZeroU8::MIN,
            time_ms: Some(time_ms),
        };
        Bump {
            revisions: self.revisions.or(Some(jump.distance(Bump::DEFAULT))),
            ..self
        }
    }

    /// The attempt whose default is at least this bump. A forced recovery has no `--attempt`.
    pub(crate) fn implied_attempt(self) -> NonZeroU8 {
        let attempt = self.revisions(NonZeroU8::MIN).div_ceil(Bump::DEFAULT);
        NonZeroU8::new(u8::try_from(attempt).unwrap_or(u8::MAX)).unwrap_or(NonZeroU8::MIN)
    }

    /// Moves the key revision and, unless the bump is 0, the counters of ids and of users and roles. Returns the key
    /// revision.
    pub fn apply(self, jump: Jump, batch: &mut ApplyBatch<'_>) -> Result<i64> {
        let mut keys = kv::Store::open(batch)?;
        let revisions = self.revisions(jump.attempt);
        if revisions > 0 {
            let target = match self.revisions {
                Some(_) => keys.revision().saturating_add_unsigned(revisions),
                None => jump
                    .beyond(keys.revision().unsigned_abs(), Bump::DEFAULT)
                    .try_into()
                    .unwrap_or(i64::MAX),
            };
            keys.skip_to(target.min(kv::REVISION_MAX), batch);
            let ids = jump.distance(IDS.into()).try_into().unwrap_or(u32::MAX);
            placement::skip_ids(batch, ids, jump.distance(CONTROL_REVISIONS))?;
            // The step of the ids would grow by less than one a second.
            let step = jump.time_ms.map_or(IDS.into(), |_| CONTROL_REVISIONS);
            auth::Store::open(batch)?.skip_revisions(jump.distance(step), batch);
        }
        if self.mark_compacted {
            let request = CompactionRequest {
                revision: keys.revision(),
                physical: false,
            };
            // It is refused only when that revision is compacted already.
            let _ = keys.compact(&request, batch);
        }
        Ok(keys.revision())
    }
}

/// How far one recovery moves the counters. Each counter has a step, such as [`Bump::DEFAULT`].
///
/// With a time, the step grows by its own size every 30 days, which is faster than a cluster uses it up: by 385,000 key
/// revisions a second. A later restore therefore begins beyond all that an earlier one has issued, without any record
/// of that one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Jump {
    /// The number of steps.
    pub attempt: NonZeroU8,
    /// The Unix time of a restore, in milliseconds.
    pub time_ms: Option<u64>,
}

impl Jump {
    /// The time from which steps grow: the beginning of 2025.
    pub const EPOCH_MS: u64 = 1_735_689_600_000;
    const GROWTH_PERIOD_MS: u128 = 30 * 24 * 3600 * 1000;

    /// A jump that does not depend on the time, as one in the log must not.
    pub(crate) fn fixed(attempt: NonZeroU8) -> Jump {
        Jump {
            attempt,
            time_ms: None,
        }
    }

    fn distance(self, step: u64) -> u64 {
        let elapsed_ms = self
            .time_ms
            .unwrap_or_default()
            .saturating_sub(Jump::EPOCH_MS);
        let grown =
            u128::from(step) + u128::from(step) * u128::from(elapsed_ms) / Jump::GROWTH_PERIOD_MS;
        (grown * u128::from(self.attempt.get()))
            .try_into()
            .unwrap_or(u64::MAX)
    }

    /// The new value of a counter. With a time it is rounded up first, so that an older backup of the same cluster does
    /// not continue lower than a newer one has.
    fn beyond(self, counter: u64, step: u64) -> u64 {
        let base = match self.time_ms {
            Some(_) => (counter / step + 1).saturating_mul(step),
            None => counter,
        };
        base.saturating_add(self.distance(step))
    }
}

/// Raises the epochs and fencing tokens of a state that is at `index` of its log.
pub fn raise_epochs(batch: &mut ApplyBatch<'_>, index: u64, jump: Jump) -> Result<()> {
    // The first lost change had a revision of at least the next index.
    let raised = |revision: u64| jump.beyond(revision.max(index), CONTROL_REVISIONS);
    placement::raise_revision(batch, raised)?;
    registry::raise_revision(batch, raised)
}
