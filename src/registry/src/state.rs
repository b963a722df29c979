//! The in-memory registry and its queries. Only `apply` changes it, and it can be rebuilt from its entries.

use crate::entity::*;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The registries of all clusters. Equal states give the same outcome for every command.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct State {
    pub(crate) counters: Counters,
    entries: BTreeMap<Place, Arc<Entry>>,
    /// Index of entries by owner, including the owners of waiters.
    owned: BTreeSet<(Owner, Place)>,
    /// Index of entries by deadline.
    due: BTreeSet<(Millis, Place)>,
    /// Index of the services that have settings.
    configured: BTreeSet<Place>,
    /// Total entry size per cluster.
    sizes: BTreeMap<ClusterId, usize>,
}

/// Monotonic counters that keep revisions, and therefore tokens and epochs, unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counters {
    /// Revision of the last change.
    pub revision: u64,
    /// Greatest timestamp of any change.
    pub time: Millis,
}

/// The stored records do not form a valid state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// Two records have the same key.
    #[error("{0:?} is duplicated")]
    Duplicate(Place),
}

impl State {
    /// Revision of the last change.
    pub fn revision(&self) -> u64 {
        self.counters.revision
    }

    /// The counters, which must be stored along with the entries.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Looks up an entry.
    pub fn get(&self, place: &Place) -> Option<&Arc<Entry>> {
        self.entries.get(place)
    }

    /// All entries, in key order.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (&Place, &Arc<Entry>)> {
        self.entries.iter()
    }

    /// The entries of a cluster from `start` on, in key order.
    pub fn entries_from(
        &self,
        cluster: ClusterId,
        start: Bound<Key>,
    ) -> impl Iterator<Item = (&Place, &Arc<Entry>)> {
        let start = match start {
            Bound::Unbounded => Bound::Included(Key::Node(NodeId(0))),
            start => start,
        };
        let start = start.map(|key| Place { cluster, key });
        let entries = self.entries.range((start, Bound::Unbounded));
        entries.take_while(move |(place, _)| place.cluster == cluster)
    }

    /// Whether a broker is alive.
    pub fn presence(&self, cluster: ClusterId, node: NodeId) -> Option<Presence> {
        let key = Key::Node(node);
        match **self.get(&Place { cluster, key })? {
            Entry::Presence(presence) => Some(presence),
            _ => None,
        }
    }

    /// The brokers of a cluster.
    pub fn presences(&self, cluster: ClusterId) -> impl Iterator<Item = (NodeId, Presence)> {
        let entries = self.entries_from(cluster, Bound::Included(Key::Node(NodeId(0))));
        entries.map_while(|(place, entry)| match (&place.key, &**entry) {
            (Key::Node(node), Entry::Presence(presence)) => Some((*node, *presence)),
            _ => None,
        })
    }

    /// The services that have a health check or a protection threshold, in key order.
    pub fn told_services(&self) -> impl Iterator<Item = (&Place, &Service)> {
        self.configured
            .iter()
            .filter_map(|place| match &**self.get(place)? {
                Entry::Service(service) => Some((place, service)),
                _ => None,
            })
    }

    /// The instances of a service, in order.
    pub fn instances(
        &self,
        cluster: ClusterId,
        service: &str,
    ) -> impl Iterator<Item = (&Place, &Instance)> {
        let first = Key::Instance(service.to_owned(), String::new());
        let entries = self.entries_from(cluster, Bound::Included(first));
        entries.map_while(move |(place, entry)| match (&place.key, &**entry) {
            (Key::Instance(of, _), Entry::Instance(instance)) if of == service => {
                Some((place, instance))
            }
            _ => None,
        })
    }

    /// The running restart of a cluster.
    pub fn running(&self, cluster: ClusterId) -> Option<(u64, &Restart)> {
        self.running_in(cluster).next()
    }

    /// The running restarts of all clusters.
    pub fn all_running(&self) -> impl Iterator<Item = (ClusterId, u64, &Restart)> {
        self.sizes.keys().flat_map(|cluster| {
            let running = self.running_in(*cluster);
            running.map(move |(id, restart)| (*cluster, id, restart))
        })
    }

    fn running_in(&self, cluster: ClusterId) -> impl Iterator<Item = (u64, &Restart)> {
        let restarts = self.entries_from(cluster, Bound::Included(Key::Restart(0)));
        restarts.filter_map(|(place, entry)| match (&place.key, &**entry) {
            (Key::Restart(id), Entry::Restart(restart)) if restart.turn().is_some() => {
                Some((*id, restart))
            }
            _ => None,
        })
    }

    /// The earliest deadline of any entry.
    pub fn next_due(&self) -> Option<Millis> {
        self.due.first().map(|(time, _)| *time)
    }

    /// The keys of at most `count` entries that are due by `time`.
    pub(crate) fn due_by(&self, time: Millis, count: usize) -> Vec<Place> {
        let due = self.due.iter().take_while(|(due, _)| *due <= time);
        due.take(count).map(|(_, place)| place.clone()).collect()
    }

    /// The keys of the entries that an owner holds or waits for. Pass `cluster` for a broker, whose id is per cluster.
    pub(crate) fn owned_by(&self, cluster: Option<ClusterId>, owner: Owner) -> Vec<Place> {
        let first = Place {
            cluster: cluster.unwrap_or(ClusterId(0)),
            key: Key::Node(NodeId(0)),
        };
        let owned = self.owned.range((owner, first)..);
        owned
            .take_while(|(owning, place)| {
                *owning == owner && cluster.is_none_or(|cluster| cluster == place.cluster)
            })
            .map(|(_, place)| place.clone())
            .collect()
    }

    /// Whether an owner holds or waits for any entry.
    pub fn owns(&self, owner: Owner) -> bool {
        !self.owned_by(None, owner).is_empty()
    }

    /// Approximate size of a cluster's entries, in bytes.
    pub fn size(&self, cluster: ClusterId) -> usize {
        self.sizes.get(&cluster).copied().unwrap_or(0)
    }

    /// Stores or removes an entry and updates the indexes. Returns the previous entry.
    pub(crate) fn replace(
        &mut self,
        place: &Place,
        entry: Option<Arc<Entry>>,
    ) -> Option<Arc<Entry>> {
        let old = match &entry {
            Some(entry) => self.entries.insert(place.clone(), Arc::clone(entry)),
            None => self.entries.remove(place),
        };
        let (was, is) = (Indexed::of(old.as_deref()), Indexed::of(entry.as_deref()));
        // Update only the difference: a claim may have thousands of waiters, and usually just one changes.
        for owner in was.owners.difference(&is.owners) {
            self.owned.remove(&(*owner, place.clone()));
        }
        let new = is.owners.difference(&was.owners);
        self.owned.extend(new.map(|owner| (*owner, place.clone())));
        if was.due != is.due {
            if let Some(due) = was.due {
                self.due.remove(&(due, place.clone()));
            }
            self.due.extend(is.due.map(|due| (due, place.clone())));
        }
        if was.is_configured != is.is_configured {
            match is.is_configured {
                true => self.configured.insert(place.clone()),
                false => self.configured.remove(place),
            };
        }
        let total = self.size(place.cluster) + is.charged_size(place) - was.charged_size(place);
        match total {
            0 => self.sizes.remove(&place.cluster),
            total => self.sizes.insert(place.cluster, total),
        };
        old
    }

    /// Rebuilds a state from its records.
    ///
    /// # Errors
    /// When two records have the same key.
    pub fn restore(
        counters: Counters,
        entries: impl IntoIterator<Item = (Place, Entry)>,
    ) -> Result<State, RestoreError> {
        let entries = entries.into_iter();
        State::restore_shared(
            counters,
            entries.map(|(place, entry)| (place, Arc::new(entry))),
        )
    }

    /// Like `restore`, for shared entries.
    pub(crate) fn restore_shared(
        counters: Counters,
        entries: impl IntoIterator<Item = (Place, Arc<Entry>)>,
    ) -> Result<State, RestoreError> {
        let mut state = State {
            counters,
            ..State::default()
        };
        for (place, entry) in entries {
            if state.replace(&place, Some(entry)).is_some() {
                return Err(RestoreError::Duplicate(place));
            }
        }
        Ok(state)
    }
}

/// The indexed properties of an entry.
#[derive(Default)]
struct Indexed {
    owners: BTreeSet<Owner>,
    due: Option<Millis>,
    is_configured: bool,
    /// `None` if there is no entry.
    size: Option<usize>,
}

impl Indexed {
    fn of(entry: Option<&Entry>) -> Indexed {
        entry.map_or_else(Indexed::default, |entry| Indexed {
            owners: entry.owners().into_iter().collect(),
            due: entry.due(),
            is_configured: matches!(entry, Entry::Service(service) if service.is_configured()),
            size: Some(entry.size()),
        })
    }

    /// Size charged to the quota. The owner index repeats the key once per owner.
    fn charged_size(&self, place: &Place) -> usize {
        let named = 1 + self.owners.len();
        self.size.map_or(0, |size| size + named * place.size())
    }
}
