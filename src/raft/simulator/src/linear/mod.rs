//! Black-box linearizability checker for histories of real processes. It sees only requests and responses, not logs or
//! revisions. Uses the Wing and Gong search with Lowe's memoization, key by key where no call spans several.
//!
//! An operation without a response may have taken effect at any time after its invocation, or never. The search is
//! bounded: exceeding the bound yields [`CheckResult::Unknown`], which callers must treat as a failure.

mod history;
mod search;

pub use history::{Call, Operation, Response};

use history::Partition;
use search::search;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// Some order of the operations explains every response.
    Linearizable,
    /// No such order exists.
    Violation {
        /// The keys whose operations contradict each other.
        keys: Vec<String>,
        /// History indexes of the operations that could not follow the longest valid order found.
        unplaced: Vec<usize>,
    },
    /// The search exceeded its bound.
    Unknown,
}

/// Checks a history. `steps_max` bounds the search of each group of keys.
pub fn check(history: &[Operation], steps_max: u64) -> CheckResult {
    let mut verdict = CheckResult::Linearizable;
    for partition in Partition::split(history) {
        match search(&partition, steps_max) {
            CheckResult::Linearizable => {}
            CheckResult::Unknown => verdict = CheckResult::Unknown,
            violation => return violation,
        }
    }
    verdict
}
