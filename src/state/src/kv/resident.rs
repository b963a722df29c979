//! The derived in-memory data that makes reads cheaper. It belongs to one opened store, so a restart or an installed
//! snapshot starts it afresh. Applying a command never reads it.

use super::gaps::Gaps;
use super::subtotals::Subtotals;
use super::turnover::Turnover;

/// Shared by the store and its readers. Each fact in it names its revisions, so it holds for a view of any age.
#[derive(Debug)]
pub(super) struct Resident {
    pub(super) turnover: Turnover,
    pub(super) gaps: Gaps,
    pub(super) subtotals: Subtotals,
}

impl Resident {
    /// Empty, for a store at `revision`.
    pub(super) fn new(revision: i64, turnover_bytes_max: usize) -> Self {
        Resident {
            turnover: Turnover::new(revision, turnover_bytes_max),
            gaps: Gaps::default(),
            subtotals: Subtotals::default(),
        }
    }
}
