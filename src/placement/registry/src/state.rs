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
    entries: BTreeMap<EntryKey, Arc<Entry>>,
    /// Index of entries by owner, including the owners of waiters.
    owned: BTreeSet<(Owner, EntryKey)>,
    /// Index of entries by deadline.
    due: BTreeSet<(Millis, EntryKey)>,
    /// Index of the services that have settings.
    configured: BTreeSet<EntryKey>,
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
    Duplicate(EntryKey),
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
    pub fn get(&self, entry_key: &EntryKey) -> Option<&Arc<Entry>> {
        self.entries.get(entry_key)
    }

    /// All entries, in key order.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (&EntryKey, &Arc<Entry>)> {
        self.entries.iter()
    }

    /// The entries of a cluster from `start` on, in key order.
    pub fn entries_from(
        &self,
        cluster: ClusterId,
        start: Bound<Key>,
    ) -> impl Iterator<Item = (&EntryKey, &Arc<Entry>)> {
        let start = match start {
            Bound::Unbounded => Bound::Included(Key::Broker(BrokerId(0))),
            start => start,
        };
        let start = start.map(|key| EntryKey { cluster, key });
        let entries = self.entries.range((start, Bound::Unbounded));
        entries.take_while(move |(entry_key, _)| entry_key.cluster == cluster)
    }

    /// Whether a broker is alive.
    pub fn presence(&self, cluster: ClusterId, node: BrokerId) -> Option<Presence> {
        let key = Key::Broker(node);
        match **self.get(&EntryKey { cluster, key })? {
            Entry::Presence(presence) => Some(presence),
            _ => None,
        }
    }

    pub fn presences(&self, cluster: ClusterId) -> impl Iterator<Item = (BrokerId, Presence)> {
        let entries = self.entries_from(cluster, Bound::Included(Key::Broker(BrokerId(0))));
        entries.map_while(|(entry_key, entry)| match (&entry_key.key, &**entry) {
            (Key::Broker(node), Entry::Presence(presence)) => Some((*node, *presence)),
            _ => None,
        })
    }

    /// The services that have a health check or a protection threshold, in key order.
    pub fn configured_services(&self) -> impl Iterator<Item = (&EntryKey, &Service)> {
        self.configured
            .iter()
            .filter_map(|entry_key| match &**self.get(entry_key)? {
                Entry::Service(service) => Some((entry_key, service)),
                _ => None,
            })
    }

    /// The instances of a service, in order.
    pub fn instances(
        &self,
        cluster: ClusterId,
        service: &str,
    ) -> impl Iterator<Item = (&EntryKey, &Instance)> {
        let first = Key::Instance(service.to_owned(), String::new());
        let entries = self.entries_from(cluster, Bound::Included(first));
        entries.map_while(move |(entry_key, entry)| match (&entry_key.key, &**entry) {
            (Key::Instance(of, _), Entry::Instance(instance)) if of == service => {
                Some((entry_key, instance))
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
        restarts.filter_map(|(entry_key, entry)| match (&entry_key.key, &**entry) {
            (Key::Restart(id), Entry::Restart(restart)) if restart.is_active() => {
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
    pub(crate) fn due_by(&self, time: Millis, count: usize) -> Vec<EntryKey> {
        let due = self.due.iter().take_while(|(due, _)| *due <= time);
        due.take(count)
            .map(|(_, entry_key)| entry_key.clone())
            .collect()
    }

    /// The keys of the entries that an owner holds or waits for. Pass `cluster` for a broker, whose id is per cluster.
    pub fn owned_by(&self, cluster: Option<ClusterId>, owner: Owner) -> Vec<EntryKey> {
        let first = EntryKey {
            cluster: cluster.unwrap_or(ClusterId(0)),
            key: Key::Broker(BrokerId(0)),
        };
        let owned = self.owned.range((owner, first)..);
        owned
            .take_while(|(owning, entry_key)| {
                *owning == owner && cluster.is_none_or(|cluster| cluster == entry_key.cluster)
            })
            .map(|(_, entry_key)| entry_key.clone())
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
        entry_key: &EntryKey,
        entry: Option<Arc<Entry>>,
    ) -> Option<Arc<Entry>> {
        let old = match &entry {
            Some(entry) => self.entries.insert(entry_key.clone(), Arc::clone(entry)),
            None => self.entries.remove(entry_key),
        };
        let (was, is) = (Indexed::of(old.as_deref()), Indexed::of(entry.as_deref()));
        // Update only the difference: a claim may have thousands of waiters, and usually just one changes.
        for owner in was.owners.difference(&is.owners) {
            self.owned.remove(&(*owner, entry_key.clone()));
        }
        let new = is.owners.difference(&was.owners);
        self.owned
            .extend(new.map(|owner| (*owner, entry_key.clone())));
        if was.due != is.due {
            if let Some(due) = was.due {
                self.due.remove(&(due, entry_key.clone()));
            }
            self.due.extend(is.due.map(|due| (due, entry_key.clone())));
        }
        if was.is_configured != is.is_configured {
            if is.is_configured {
                self.configured.insert(entry_key.clone())
            } else {
                self.configured.remove(entry_key)
            };
        }
        let total =
            self.size(entry_key.cluster) + is.charged_size(entry_key) - was.charged_size(entry_key);
        match total {
            0 => self.sizes.remove(&entry_key.cluster),
            total => self.sizes.insert(entry_key.cluster, total),
        };
        old
    }

    /// Rebuilds a state from its records.
    ///
    /// # Errors
    /// When two records have the same key.
    pub fn restore(
        counters: Counters,
        entries: impl IntoIterator<Item = (EntryKey, Entry)>,
    ) -> Result<State, RestoreError> {
        let entries = entries.into_iter();
        State::restore_shared(
            counters,
            entries.map(|(entry_key, entry)| (entry_key, Arc::new(entry))),
        )
    }

    /// Like `restore`, for shared entries.
    pub(crate) fn restore_shared(
        counters: Counters,
        entries: impl IntoIterator<Item = (EntryKey, Arc<Entry>)>,
    ) -> Result<State, RestoreError> {
        let mut state = State {
            counters,
            ..State::default()
        };
        for (entry_key, entry) in entries {
            if state.replace(&entry_key, Some(entry)).is_some() {
                return Err(RestoreError::Duplicate(entry_key));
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
    fn charged_size(&self, entry_key: &EntryKey) -> usize {
        let named = 1 + self.owners.len();
        self.size.map_or(0, |size| size + named * entry_key.size())
    }
}
