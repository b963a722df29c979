//! A cursor over a cluster's registry: a snapshot, then every change exactly once and in order.
//!
//! A follower holds only a revision and the data not yet delivered. It does no I/O and never waits: the transport pulls
//! the next part when it has room.

use super::{RegistryReader, history};
use mutants::mutant;
use registry::entity::{ClusterId, Entry, EntryKey, Key};
use registry::{Event, State};
use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

/// Selects what a follower receives.
pub trait RegistryFilter {
    /// Whether a snapshot includes this entry.
    fn matches_entry(&self, key: &Key, entry: &Entry) -> bool;
    /// Whether this change is delivered.
    fn matches_event(&self, event: &Event) -> bool;
}

/// One watcher's position in the registry.
#[derive(Debug)]
pub struct Follower {
    cluster: ClusterId,
    /// Approximate size of one part.
    part_bytes: usize,
    /// Everything up to this revision is delivered; `None` before the first snapshot.
    known: Option<u64>,
    /// Data not yet delivered.
    pending: Pending,
}

/// One message to a follower.
#[derive(Clone, Debug)]
pub struct Part {
    /// The revision delivered completely as of this part; 0 in the middle of a snapshot.
    pub revision: u64,
    /// Starts a snapshot that replaces all earlier state.
    pub reset: bool,
    /// The last part of its snapshot or batch of changes.
    pub complete: bool,
    pub told: Payload,
}

/// The payload of a part, in order.
#[derive(Clone, Debug)]
pub enum Payload {
    /// Entries of a snapshot.
    State(Vec<(EntryKey, Arc<Entry>)>),
    Changes(Vec<Event>),
}

#[derive(Debug)]
enum Pending {
    Nothing,
    /// The rest of a snapshot taken at `revision`.
    State {
        revision: u64,
        is_first: bool,
        entries: VecDeque<(EntryKey, Arc<Entry>)>,
    },
    /// The rest of the changes up to `revision`.
    Changes {
        revision: u64,
        events: VecDeque<Event>,
    },
}

impl Follower {
    /// Follows a cluster after revision `after`; 0 starts with a snapshot.
    pub fn new(cluster: ClusterId, after: u64, part_bytes: usize) -> Follower {
        Follower {
            cluster,
            part_bytes,
            known: (after != 0).then_some(after),
            pending: Pending::Nothing,
        }
    }

    /// The revision up to which everything is delivered or filtered out; `None` before the first snapshot.
    pub fn known(&self) -> Option<u64> {
        self.known
    }

    /// The next part, or `None` if there is nothing to deliver now. [`Follower::known`] may advance either way.
    pub fn next(
        &mut self,
        published: &RegistryReader,
        filter: &impl RegistryFilter,
    ) -> Option<Part> {
        loop {
            if let Some(part) = self.part() {
                return Some(part);
            }
            let since = |known| published.since(known, self.cluster, self.part_bytes);
            let Some(delta) = self.known.and_then(since) else {
                published.read(|state| self.begin(state, filter));
                continue;
            };
            let passing = delta.events.into_iter();
            let events: VecDeque<Event> = passing
                .filter(|event| filter.matches_event(event))
                .collect();
            let revision = delta.revision;
            if events.is_empty() {
                self.known = Some(revision);
                return None;
            }
            self.pending = Pending::Changes { revision, events };
        }
    }

    /// A progress notification without data.
    pub fn progress(&self) -> Part {
        Part {
            revision: self.known.unwrap_or(0),
            reset: false,
            complete: true,
            told: Payload::Changes(Vec::new()),
        }
    }

    /// Takes a snapshot. Its entries are shared with the registry state, not copied.
    fn begin(&mut self, state: &State, filter: &impl RegistryFilter) {
        let entries = state.entries_from(self.cluster, Bound::Unbounded);
        let own = entries.filter(|(place, entry)| filter.matches_entry(&place.key, entry));
        let own = own.map(|(place, entry)| (place.clone(), Arc::clone(entry)));
        self.pending = Pending::State {
            revision: state.revision(),
            is_first: true,
            entries: own.collect(),
        };
    }

    /// The next part of the pending data.
    fn part(&mut self) -> Option<Part> {
        let (revision, reset, is_over, told) = match &mut self.pending {
            Pending::Nothing => return None,
            Pending::State {
                revision,
                is_first,
                entries,
            } => {
                let reset = std::mem::take(is_first);
                let part = take(entries, self.part_bytes, |(place, entry)| {
                    place.size() + entry.size()
                });
                (*revision, reset, entries.is_empty(), Payload::State(part))
            }
            Pending::Changes { revision, events } => {
                let part = take(events, self.part_bytes, history::size);
                (*revision, false, events.is_empty(), Payload::Changes(part))
            }
        };
        if is_over {
            self.known = Some(revision);
            self.pending = Pending::Nothing;
        }
        if mutant!(PartCounts) {
            self.known = Some(revision);
        }
        let revision = match told {
            Payload::State(_) if !is_over => 0,
            _ => self.known.unwrap_or(0),
        };
        Some(Part {
            revision,
            reset,
            complete: is_over,
            told,
        })
    }
}

/// Removes one part's worth of items from the front.
fn take<T>(items: &mut VecDeque<T>, bytes_max: usize, size: impl Fn(&T) -> usize) -> Vec<T> {
    let mut bytes = 0;
    let mut fits = |item: &T| {
        let is_room = bytes < bytes_max;
        bytes += size(item);
        is_room
    };
    let count = items.iter().take_while(|item| fits(item)).count();
    items.drain(..count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_is_bounded_but_never_empty() {
        let mut items: VecDeque<usize> = [200, 1, 100, 1].into();
        let mut taken = || take(&mut items, 100, |size| *size).len();
        assert_eq!([taken(), taken(), taken(), taken()], [1, 2, 1, 0]);
    }
}
