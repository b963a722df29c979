//! A bounded log of recent registry changes, so that watchers see every change in order.

use registry::Event;
use registry::entity::ClusterId;
use std::collections::VecDeque;

/// Size limit of the history. Entries that are still in the registry state are shared with it.
const BYTES_MAX: usize = 32 * 1024 * 1024;
/// Overhead of a change, excluding its entry.
const EVENT_BYTES: usize = 128;

/// What changed between two revisions.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Delta {
    /// In order.
    pub events: Vec<Event>,
    /// The revision that a reader reaches with these changes.
    pub revision: u64,
}

#[derive(Clone, Debug)]
pub(super) struct History {
    events: VecDeque<Event>,
    /// Every change above this revision is retained.
    floor: u64,
    bytes: usize,
    bytes_max: usize,
}

/// The approximate size of a change, in bytes.
pub(super) fn size(event: &Event) -> usize {
    let entry = event.after.as_ref().map_or(0, |entry| entry.size());
    EVENT_BYTES + event.entry_key.size() + entry
}

impl History {
    /// An empty history that starts after `revision`.
    pub(super) fn new(revision: u64) -> History {
        History::with_capacity(revision, BYTES_MAX)
    }

    fn with_capacity(revision: u64, bytes_max: usize) -> History {
        History {
            events: VecDeque::new(),
            floor: revision,
            bytes: 0,
            bytes_max,
        }
    }

    pub(super) fn add(&mut self, events: &[Event]) {
        self.bytes += events.iter().map(size).sum::<usize>();
        self.events.extend(events.iter().cloned());
        // Evict whole revisions only.
        while let Some(oldest) = self.events.front()
            && (self.bytes > self.bytes_max || oldest.revision <= self.floor)
        {
            self.floor = self.floor.max(oldest.revision);
            self.bytes -= size(oldest);
            self.events.pop_front();
        }
    }

    /// A cluster's changes after revision `after`. `None` if some were evicted, or `after` is in the future.
    pub(super) fn since(
        &self,
        after: u64,
        newest: u64,
        cluster: ClusterId,
        bytes_max: usize,
    ) -> Option<Delta> {
        if after < self.floor || after > newest {
            return None;
        }
        let first = self.events.partition_point(|event| event.revision <= after);
        let mut delta = Delta {
            events: Vec::new(),
            revision: newest,
        };
        let (mut last, mut bytes) = (after, 0);
        for event in self.events.range(first..) {
            if event.revision != last && bytes >= bytes_max {
                delta.revision = last;
                break;
            }
            last = event.revision;
            if event.entry_key.cluster == cluster {
                bytes += size(event);
                delta.events.push(event.clone());
            }
        }
        Some(delta)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use registry::entity::{Entry, EntryKey, Key};
    use std::sync::Arc;

    const CLUSTER: ClusterId = ClusterId(1);

    fn event(cluster: u32, revision: u64) -> Event {
        Event {
            revision,
            entry_key: EntryKey {
                cluster: ClusterId(cluster),
                key: Key::Counter("n".to_owned()),
            },
            before: None,
            after: Some(Arc::new(Entry::Counter(1))),
        }
    }

    #[test]
    fn returns_whole_revisions_in_order() {
        let mut history = History::new(10);
        history.add(&[event(1, 11), event(1, 11), event(2, 12)]);
        history.add(&[event(1, 15)]);
        let since = |after, newest, bytes| {
            let delta = history.since(after, newest, CLUSTER, bytes).expect("known");
            let revisions = delta.events.iter().map(|event| event.revision);
            (revisions.collect::<Vec<_>>(), delta.revision)
        };
        assert_eq!(since(10, 15, usize::MAX), (vec![11, 11, 15], 15));
        assert_eq!(
            since(10, 15, 1),
            (vec![11, 11], 11),
            "a revision stays together"
        );
        assert_eq!(since(11, 15, usize::MAX), (vec![15], 15));
        assert_eq!(history.since(9, 15, CLUSTER, 1), None);
        assert_eq!(history.since(16, 15, CLUSTER, 1), None, "of another center");
    }

    #[test]
    fn partly_evicted_revision_is_not_returned() {
        let room = 3 * size(&event(1, 1));
        let mut history = History::with_capacity(0, room);
        for revision in [1, 1, 2, 3] {
            history.add(&[event(1, revision)]);
        }
        assert_eq!(history.since(0, 3, CLUSTER, usize::MAX), None);
        let delta = history.since(1, 3, CLUSTER, usize::MAX).expect("known");
        assert_eq!(delta.events.len(), 2);
    }
}
