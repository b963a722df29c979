//! Registry filters and filtered pagination.

use frontend::error::ServiceError;
use registry::entity::{BrokerId, ClusterId, Entry, EntryKey, Key, Purpose};
use registry::{Event, State};
use state_machine::registry::RegistryFilter;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

/// Maximum entries scanned for one page: about a millisecond of work.
const SCANNED_MAX: usize = 20_000;
/// Size limit of a page's entries, so that it fits into one message.
const PAGE_BYTES: usize = 512 * 1024;

/// The kinds of entries, in the order of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Broker,
    Claim(Purpose),
    Service,
    Instance,
    Counter,
    Broadcast,
    Restart,
}

impl Kind {
    pub fn of(key: &Key) -> Kind {
        match key {
            Key::Broker(_) => Kind::Broker,
            Key::Claim(purpose, _) => Kind::Claim(*purpose),
            Key::Service(_) => Kind::Service,
            Key::Instance(..) => Kind::Instance,
            Key::Counter(_) => Kind::Counter,
            Key::Broadcast(_) => Kind::Broadcast,
            Key::Restart(_) => Kind::Restart,
        }
    }

    /// The key of this kind with this name. Only an instance has an `instance` id.
    pub fn key(self, name: &str, instance: &str) -> Result<Key, ServiceError> {
        let number = || {
            (name.parse::<u64>())
                .map_err(|_| ServiceError::Invalid("name must be a number for this entry kind"))
        };
        let broker =
            |id| u32::try_from(id).map_err(|_| ServiceError::Invalid("node id is out of range"));
        Ok(match self {
            Kind::Broker => Key::Broker(BrokerId(broker(number()?)?)),
            Kind::Claim(purpose) => Key::Claim(purpose, name.to_owned()),
            Kind::Service => Key::Service(name.to_owned()),
            Kind::Instance => Key::Instance(name.to_owned(), instance.to_owned()),
            Kind::Counter => Key::Counter(name.to_owned()),
            Kind::Broadcast => Key::Broadcast(number()?),
            Kind::Restart => Key::Restart(number()?),
        })
    }

    /// Whether the keys are ordered by name. The others are ordered by number.
    fn is_sorted(self) -> bool {
        !matches!(self, Kind::Broker | Kind::Broadcast | Kind::Restart)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Kind::Claim(purpose) => format!("{purpose:?}"),
            kind => format!("{kind:?}"),
        };
        f.write_str(&name.to_lowercase())
    }
}

/// The name in a key; that of its service for an instance.
pub(crate) fn name_of(key: &Key) -> String {
    match key {
        Key::Broker(broker) => broker.to_string(),
        Key::Claim(_, name) | Key::Service(name) | Key::Instance(name, _) | Key::Counter(name) => {
            name.clone()
        }
        Key::Broadcast(id) | Key::Restart(id) => id.to_string(),
    }
}

/// Selects registry entries by kind, name and broker.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Empty means all kinds.
    pub kinds: BTreeSet<Kind>,
    pub name: String,
    pub(crate) is_prefix: bool,
    pub broker: Option<BrokerId>,
}

/// One page of matching entries.
#[derive(Debug, Default)]
pub struct Page {
    pub entries: Vec<(EntryKey, Arc<Entry>)>,
    /// Whether more entries may follow `last`.
    pub more: bool,
    /// The last key scanned, matching or not.
    pub last: Option<Key>,
}

impl RegistryFilter for Filter {
    fn matches_entry(&self, key: &Key, entry: &Entry) -> bool {
        let concerns = |node| *key == Key::Broker(node) || entry.concerns(node);
        self.matches_key(key) && self.broker.is_none_or(concerns)
    }

    fn matches_event(&self, event: &Event) -> bool {
        self.matches_key(&event.entry_key.key)
            && self.broker.is_none_or(|node| event.concerns(node))
    }
}

impl Filter {
    fn matches_key(&self, key: &Key) -> bool {
        if !self.kinds.is_empty() && !self.kinds.contains(&Kind::of(key)) {
            return false;
        }
        let name = name_of(key);
        self.name.is_empty() || name == self.name || self.is_prefix && name.starts_with(&self.name)
    }

    /// Returns up to `limit` matching entries after the key `after`.
    pub(super) fn page(
        &self,
        state: &State,
        cluster: ClusterId,
        after: Option<Key>,
        limit: usize,
    ) -> Page {
        let mut page = Page::default();
        let (mut scanned, mut bytes) = (0, 0);
        let kinds: Vec<_> = self.kinds.iter().copied().map(Some).collect();
        for kind in if kinds.is_empty() { vec![None] } else { kinds } {
            let first = kind.and_then(|kind| {
                kind.key(if kind.is_sorted() { &self.name } else { "0" }, "")
                    .ok()
            });
            let start = match &after {
                Some(after) if first.as_ref().is_none_or(|first| after >= first) => {
                    Bound::Excluded(after.clone())
                }
                _ => first.map_or(Bound::Unbounded, Bound::Included),
            };
            for (place, entry) in state.entries_from(cluster, start) {
                if kind.is_some_and(|kind| kind != Kind::of(&place.key)) {
                    break;
                }
                if page.entries.len() == limit || scanned == SCANNED_MAX || bytes >= PAGE_BYTES {
                    page.more = true;
                    return page;
                }
                if kind.is_some_and(Kind::is_sorted) && !self.matches_key(&place.key) {
                    break;
                }
                scanned += 1;
                if self.matches_entry(&place.key, entry) {
                    bytes += place.size() + entry.size();
                    page.entries.push((place.clone(), Arc::clone(entry)));
                }
                page.last = Some(place.key.clone());
            }
        }
        page
    }
}
