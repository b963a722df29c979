//! A watcher's copy of the result of a search, kept as a client's cache is: it lists the keys, applies the revisions
//! after the list, and lists again when its watch has ended.

use super::Env;
use crate::counters::Count;
use crate::node::Running;
use crate::watcher::Watcher;
use crate::workload::Search;
use bytes::Bytes;
use protocol::mvccpb::KeyValue;
use state_machine::kv::{Event, LabelChange};
use state_machine::watch::Notice;
use std::collections::BTreeMap;

const RULE: &str = "a cache equals the store at its revision";

/// The keys that one watcher holds.
pub(super) struct Cache {
    search: Search,
    /// `None` until the next list.
    items: Option<BTreeMap<Bytes, KeyValue>>,
    /// The next list must include this revision, as a linearizable read would.
    floor: i64,
}

impl Cache {
    pub(super) fn new(search: Search) -> Cache {
        Cache {
            search,
            items: None,
            floor: 0,
        }
    }

    /// Lists the keys on a node if that is needed, and moves the watcher behind the list. Returns whether the cache is
    /// ready for changes.
    pub(super) fn fill(&mut self, watcher: &mut Watcher, node: &Running, env: &mut Env) -> bool {
        let revision = node.revision();
        if self.items.is_none() && revision >= self.floor {
            match node.search(&self.search) {
                Ok(list) => {
                    let items = list.kvs.into_iter().map(|kv| (kv.key.clone(), kv));
                    self.items = Some(items.collect());
                    watcher.follow(&self.search, revision);
                    env.count(Count::CachesListed);
                    self.compare(revision, env);
                }
                Err(error) => env.check.fail(RULE, || format!("{error:?}")),
            }
        }
        self.items.is_some()
    }

    /// Takes in a notice, after which the watcher has seen everything up to `revision`.
    pub(super) fn update(&mut self, notice: &Notice, revision: i64, env: &mut Env) {
        match notice {
            Notice::Events(batch) => {
                for event in batch.events() {
                    self.apply(event, env);
                }
                self.compare(revision, env);
            }
            Notice::Progress { .. } => self.compare(revision, env),
            Notice::Canceled { .. } => self.clear(env),
            Notice::Created { .. } | Notice::Refused { .. } => {}
        }
    }

    fn apply(&mut self, event: &Event, env: &mut Env) {
        env.check.caused(event.revision(), event.is_by_deadline());
        let Some(items) = &mut self.items else { return };
        env.count(Count::CacheEvents);
        let label = self.search.label.as_ref();
        let change = label.map_or(LabelChange::Labeled, |label| event.label_change(label));
        match (change, event.version()) {
            (LabelChange::Labeled, Some(kv)) => drop(items.insert(event.key().clone(), kv)),
            (LabelChange::Labeled, None) => drop(items.remove(event.key())),
            (LabelChange::Lost, _) => {
                env.count(Count::LabelsLost);
                items.remove(event.key());
            }
            (LabelChange::Unrelated, _) => {}
            (LabelChange::Unknown, _) => self.clear(env),
        }
    }

    fn clear(&mut self, env: &Env) {
        (self.items, self.floor) = (None, env.check.revision());
    }

    fn compare(&self, revision: i64, env: &mut Env) {
        if let Some(items) = &self.items {
            let held: Vec<KeyValue> = items.values().cloned().collect();
            env.check.listed(RULE, &self.search, revision, &held);
        }
    }
}
