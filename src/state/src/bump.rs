//! Moves counters forward when a state continues after newer changes were lost, so that no client sees a revision,
//! token, epoch or id twice. Restores and forced recoveries share it.

use crate::{auth, kv, placement, registry};
use protocol::etcdserverpb::CompactionRequest;
use std::num::NonZeroU8;
use storage::{ApplyBatch, Result};

/// Per-attempt bump of the placement and coordination revisions, from which tokens and epochs derive. No cluster
/// advances that far after a backup, and even the last possible attempt stays exact as a JSON number.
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

    /// The attempt whose default is at least this bump. A forced recovery has no `--attempt`.
    pub(crate) fn implied_attempt(self) -> NonZeroU8 {
        let attempt = self.revisions(NonZeroU8::MIN).div_ceil(Bump::DEFAULT);
        NonZeroU8::new(u8::try_from(attempt).unwrap_or(u8::MAX)).unwrap_or(NonZeroU8::MIN)
    }

    /// Moves the key revision and, unless the bump is 0, the counters of ids and of users and roles. Returns the key
    /// revision.
    pub fn apply(self, attempt: NonZeroU8, batch: &mut ApplyBatch<'_>) -> Result<i64> {
        let mut keys = kv::Store::open(batch)?;
        let revisions = self.revisions(attempt);
        if revisions > 0 {
            let target = keys.revision().saturating_add_unsigned(revisions);
            keys.skip_to(target.min(kv::REVISION_MAX), batch);
            let ids = IDS * u32::from(attempt.get());
            placement::skip_ids(batch, ids, control_revisions(attempt))?;
            auth::Store::open(batch)?.skip_revisions(ids.into(), batch);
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

fn control_revisions(attempt: NonZeroU8) -> u64 {
    CONTROL_REVISIONS * u64::from(attempt.get())
}

/// Raises the epochs and fencing tokens of a state that is at `index` of its log.
pub fn raise_epochs(batch: &mut ApplyBatch<'_>, index: u64, attempt: NonZeroU8) -> Result<()> {
    // The first lost change had a revision of at least the next index.
    let raised = |revision: u64| {
        let revision = revision.max(index);
        revision.saturating_add(control_revisions(attempt))
    };
    placement::raise_revision(batch, raised)?;
    registry::raise_revision(batch, raised)
}
