//! Invariants of deadlines and labels: the indexes of every node, and every cache, match the model. The model acts on a
//! deadline only when it has passed in log time, and only on that of a key's current version.

use super::Checker;
use crate::workload::Search;
use protocol::mvccpb::KeyValue;

impl Checker {
    /// Checks that `found` is all that a search finds at a revision.
    pub(crate) fn listed(
        &mut self,
        rule: &'static str,
        search: &Search,
        revision: i64,
        found: &[KeyValue],
    ) {
        let model = &self.committed.model;
        let expected = model.find(&search.range, search.stored_label(), revision);
        self.require(expected == found, rule, || {
            format!("{search:?} at revision {revision}: {found:?}, the model: {expected:?}")
        });
    }

    /// Checks the number of rows that a node has in its index of deadlines.
    pub(crate) fn counted_deadlines(&mut self, revision: i64, count: u64) {
        let expected = self.committed.model.deadline_times(revision);
        self.require(
            expected.len() as u64 == count,
            "the index has the deadlines of the current versions",
            || format!("{count} at revision {revision}, the model: {expected:?}"),
        );
    }

    /// Checks the earliest deadline up to `now_ms` that a leader has found.
    pub(crate) fn found_overdue(&mut self, revision: i64, now_ms: u64, found: Option<u64>) {
        let times = self.committed.model.deadline_times(revision);
        let expected = times.first().copied().filter(|time_ms| *time_ms <= now_ms);
        self.require(
            found == expected,
            "a leader finds the earliest deadline that has passed",
            || format!("{found:?} at revision {revision} and time {now_ms}, the model: {times:?}"),
        );
    }

    /// Checks whether an event names a deadline as its cause.
    pub(crate) fn caused(&mut self, revision: i64, by_deadline: bool) {
        let expected = self.committed.model.is_by_deadline(revision);
        self.require(by_deadline == expected, "an event names its cause", || {
            format!("revision {revision} is by a deadline: {by_deadline}")
        });
    }

    /// Whether every deadline has fired or was replaced.
    pub(crate) fn has_no_deadline(&self) -> bool {
        let model = &self.committed.model;
        model.deadline_times(model.revision()).is_empty()
    }
}
