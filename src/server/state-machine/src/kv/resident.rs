//! The derived in-memory data that makes reads cheaper. It belongs to one opened store, so a restart or an installed
//! snapshot starts it afresh. It affects only cost, never results.

use super::create_delete_log::CreateDeleteLog;
use super::gaps::Gaps;
use super::subtotals::Subtotals;

/// Shared by the store and its readers. Each fact in it names its revisions, so it holds for a view of any age.
#[derive(Debug)]
pub(super) struct Resident {
    pub(super) create_delete_log: CreateDeleteLog,
    pub(super) gaps: Gaps,
    pub(super) subtotals: Subtotals,
}

impl Resident {
    /// Empty, for a store at `revision`.
    pub(super) fn new(revision: i64, create_delete_log_bytes_max: usize) -> Self {
        Resident {
            create_delete_log: CreateDeleteLog::new(revision, create_delete_log_bytes_max),
            gaps: Gaps::default(),
            subtotals: Subtotals::default(),
        }
    }
}
