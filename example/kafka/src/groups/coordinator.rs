//! The task of a coordinator: it loads the groups of its shard, expires their members, and stores their changes.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use placement_broker::{Broker, Error, ShardId};
use prost::Message;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::group::{Group, StoredGroup};
use super::offsets::{Change, Offsets};

/// The label of a broker that stores the members of groups. Version 0.8.0 stores none beside a broker without it.
pub const STORES_MEMBERS: &str = "stores-group-members";
const TICK: Duration = Duration::from_millis(100);
const STORE_BACKOFF: Duration = Duration::from_millis(500);

/// The shards that this broker coordinates. The task of each owns its groups, so they end with the leadership.
#[derive(Default)]
pub struct Coordinator(Mutex<HashMap<ShardId, Weak<Groups>>>);

/// The groups of one shard.
pub(super) struct Groups {
    pub by_name: Mutex<HashMap<String, Group>>,
    /// Wakes the task when a group has something to store.
    pub changed: Notify,
}

impl Coordinator {
    /// `None` until the shard's groups are loaded.
    pub(super) fn groups(&self, shard: ShardId) -> Option<Arc<Groups>> {
        self.0.lock().get(&shard)?.upgrade()
    }

    /// Runs for as long as this broker leads the shard.
    pub async fn run(self: Arc<Self>, broker: Broker, shard: ShardId) -> Result<(), Error> {
        let read = |offsets: &Offsets| Vec::from_iter(offsets.members.values().cloned());
        let stored = broker.query(shard, read).await?;
        let loaded = stored.into_iter().map(|group| {
            let group = Arc::unwrap_or_clone(group);
            (
                group.name.clone(),
                Group::from_stored(group, Instant::now()),
            )
        });
        let groups = Arc::new(Groups {
            by_name: Mutex::new(loaded.collect()),
            changed: Notify::new(),
        });
        self.0.lock().insert(shard, Arc::downgrade(&groups));
        tokio::join!(
            groups.check_timeouts(),
            groups.store_changes(&broker, shard)
        );
        Ok(())
    }
}

impl Groups {
    async fn check_timeouts(&self) {
        loop {
            sleep(TICK).await;
            let now = Instant::now();
            self.by_name.lock().retain(|_, group| {
                group.tick(now);
                !group.is_unused()
            });
        }
    }

    /// Stores one state of a group at a time, so that its states keep their order.
    async fn store_changes(&self, broker: &Broker, shard: ShardId) {
        loop {
            let _ = timeout(STORE_BACKOFF, self.changed.notified()).await;
            let changes = Vec::from_iter(self.by_name.lock().iter().filter_map(|(name, group)| {
                let (revision, mut stored) = group.unstored()?;
                stored.name.clone_from(name);
                Some(self.store(broker, shard, revision, stored))
            }));
            join_all(changes).await;
        }
    }

    /// Members wait for one attempt. If that fails they go on, and would have to join the next coordinator again.
    async fn store(&self, broker: &Broker, shard: ShardId, revision: u64, stored: StoredGroup) {
        let name = stored.name.clone();
        let command = Change::of_members(stored).encode_to_vec();
        let is_done = match broker.propose(shard, command, None).await {
            // The members are about to be sent to the next coordinator.
            Err(Error::NotLeader(_)) => return,
            Err(Error::Invalid(reason)) => {
                log::warn!("cannot store the members of {name}: {reason}");
                true
            }
            result => result.is_ok(),
        };
        if let Some(group) = self.by_name.lock().get_mut(&name) {
            group.end_store(revision, is_done);
        }
    }
}
