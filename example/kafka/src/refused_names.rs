//! The names of the topics whose creation has failed, as counters in the center's registry.
//!
//! MirrorMaker only warns of such a failure, and then produces. If that created the topic with the defaults, a copy of
//! a compacted topic would lose its records after a week.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use placement_broker::client::Error;
use placement_broker::client::registry::{Counter, EntryKind, Filter, Registry, entry};
use tokio::time::{sleep, timeout};

use crate::items::side_by_side;

/// With the longest name of a topic, it fills the 256 bytes of a counter's name.
const PREFIX: &str = "failed:";
/// How long a response waits until the center has the names.
const STORE_TIME: Duration = Duration::from_secs(5);
const STORE_BACKOFF: Duration = Duration::from_millis(100);

pub struct RefusedNames {
    registry: Registry,
    /// The refused names that the center does not have yet.
    unstored: Mutex<BTreeSet<String>>,
}

impl RefusedNames {
    pub fn new(registry: Registry) -> RefusedNames {
        RefusedNames {
            registry,
            unstored: Mutex::default(),
        }
    }

    /// If the center is away, the names are stored when it returns.
    pub async fn add(self: &Arc<Self>, mut names: Vec<String>) {
        names.retain(|name| self.unstored.lock().insert(name.clone()));
        let this = Arc::clone(self);
        let storing = tokio::spawn(async move {
            side_by_side(names, String::clone, |name| this.store(name)).await;
        });
        let _ = timeout(STORE_TIME, storing).await;
    }

    async fn store(&self, name: String) {
        let counter = format!("{PREFIX}{name}");
        loop {
            match self.registry.add(&counter, 1).await {
                Ok(_) => break,
                Err(Error::Unavailable { .. } | Error::OutcomeUnknown { .. }) => {
                    sleep(STORE_BACKOFF).await
                }
                Err(error) => {
                    log::warn!(
                        "cannot keep the topic {name} from being created on first use: {error}"
                    );
                    break;
                }
            }
        }
        self.unstored.lock().remove(&name);
    }

    /// The names that any broker has refused.
    pub async fn all(&self) -> Result<BTreeSet<String>, Error> {
        let mut names = self.unstored.lock().clone();
        for counter in self.counters(PREFIX.to_owned(), true).await? {
            names.extend(counter.name.strip_prefix(PREFIX).map(str::to_owned));
        }
        Ok(names)
    }

    /// Forgets the `names` after one read of the registry. After a failure, a name stays refused, which is safe.
    pub async fn remove(&self, names: BTreeSet<String>) {
        let (name, prefix) = match names.first() {
            None => return,
            Some(name) if names.len() == 1 => (format!("{PREFIX}{name}"), false),
            Some(_) => (PREFIX.to_owned(), true),
        };
        let mut counters = match self.counters(name, prefix).await {
            Ok(counters) => counters,
            Err(error) => {
                for name in &names {
                    warn_still_refused(name, &error);
                }
                return;
            }
        };
        counters.retain(|counter| names.contains(topic_of(counter)));
        let handle = |counter: Counter| self.reset(counter);
        side_by_side(counters, |counter| counter.name.clone(), handle).await;
    }

    /// The center drops a counter that is 0.
    async fn reset(&self, counter: Counter) {
        let back = counter.value.saturating_neg();
        let resetting = self.registry.add_if(&counter.name, back, counter.value);
        if let Err(error) = resetting.await {
            warn_still_refused(topic_of(&counter), &error);
        }
    }

    async fn counters(&self, name: String, prefix: bool) -> Result<Vec<Counter>, Error> {
        let filter = Filter {
            kinds: vec![EntryKind::Counter.into()],
            name,
            prefix,
            ..Filter::default()
        };
        let entries = self.registry.list(filter).await?.into_iter();
        let counters = entries.filter_map(|found| match found.entry {
            Some(entry::Entry::Counter(counter)) => Some(counter),
            _ => None,
        });
        Ok(counters.collect())
    }
}

fn topic_of(counter: &Counter) -> &str {
    counter.name.strip_prefix(PREFIX).unwrap_or_default()
}

fn warn_still_refused(name: &str, error: &Error) {
    log::warn!("cannot forget an earlier failure to create the topic {name}: {error}");
}
