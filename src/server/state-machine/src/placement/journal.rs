//! Human-readable log of recent broker and shard events: one entry per command that made a notable change. Clients that
//! need every change use the watch instead.
//!
//! Entries derive from the Raft log alone, so all members have the same entries at the same revisions, back to the time
//! each member started.

mod draft;

pub(super) use draft::Draft;

use std::collections::VecDeque;

/// Entries retained, about 200 bytes each. Enough for a busy hour, or for the moves of one broker drain.
const ENTRIES_MAX: usize = 5_000;

/// One event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Placement revision that the command produced.
    pub revision: u64,
    /// Log time of the command.
    pub time_ms: u64,
    /// `kind:name` of the cluster.
    pub cluster: String,
    /// Event type, as one word.
    pub kind: &'static str,
    /// Description of the event.
    pub text: String,
}

/// The entries after a given revision.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Page {
    /// Oldest first.
    pub entries: Vec<Entry>,
    /// Whether entries were dropped since the requested revision, or that revision is unknown to this center.
    pub has_gap: bool,
    /// Revision to resume from.
    pub revision: u64,
}

/// Bounded buffer of the newest entries.
#[derive(Debug)]
pub(super) struct Journal {
    entries: VecDeque<Entry>,
    /// All entries above this revision are retained.
    floor: u64,
    count_max: usize,
}

impl Journal {
    /// Creates an empty journal that starts after `revision`.
    pub(super) fn new(revision: u64) -> Journal {
        Journal::with_capacity(revision, ENTRIES_MAX)
    }

    fn with_capacity(revision: u64, count_max: usize) -> Journal {
        Journal {
            entries: VecDeque::new(),
            floor: revision,
            count_max,
        }
    }

    pub(super) fn add(&mut self, entry: Entry) {
        self.entries.push_back(entry);
        while self.entries.len() > self.count_max {
            if let Some(oldest) = self.entries.pop_front() {
                self.floor = oldest.revision;
            }
        }
    }

    /// Returns at most `wanted` entries after `revision`. 0 starts at the oldest retained entry.
    pub(super) fn after(&self, revision: u64, newest: u64, wanted: usize) -> Page {
        let is_known = (self.floor..=newest).contains(&revision);
        let after = if is_known { revision } else { self.floor };
        let first = self
            .entries
            .partition_point(|entry| entry.revision <= after);
        let entries = self.entries.range(first..).take(wanted);
        let entries: Vec<Entry> = entries.cloned().collect();
        let last = entries.last().filter(|_| entries.len() == wanted);
        Page {
            revision: last.map_or(newest, |last| last.revision),
            has_gap: !is_known && revision != 0,
            entries,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(revision: u64) -> Entry {
        Entry {
            revision,
            time_ms: 0,
            cluster: "log:main".to_owned(),
            kind: "serving",
            text: String::new(),
        }
    }

    fn revisions(page: &Page) -> Vec<u64> {
        page.entries.iter().map(|entry| entry.revision).collect()
    }

    #[test]
    fn resume_returns_missed_entries_or_reports_gap() {
        let mut journal = Journal::with_capacity(10, 3);
        for revision in [12, 13, 15, 18] {
            journal.add(entry(revision));
        }
        // The fourth entry evicted the first.
        let cases: [(u64, usize, &[u64], bool); 7] = [
            (12, 9, &[13, 15, 18], false),
            (14, 9, &[15, 18], false),
            (12, 2, &[13, 15], false),
            (20, 9, &[], false),
            (0, 9, &[13, 15, 18], false),
            (11, 9, &[13, 15, 18], true),
            (21, 9, &[13, 15, 18], true),
        ];
        for (after, wanted, expected, has_gap) in cases {
            let page = journal.after(after, 20, wanted);
            assert_eq!(revisions(&page), expected, "after {after}");
            assert_eq!(page.has_gap, has_gap, "after {after}");
            let reached = if wanted == 2 { 15 } else { 20 };
            assert_eq!(page.revision, reached, "after {after}");
        }
    }
}
