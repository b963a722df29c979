//! Replicas on disk that the center does not assign to this broker. Absence is no order to delete: the center may have
//! been restored from an older backup. They are kept until the center says that it removed them.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use placement_client::broker::Broker as Registered;
use placement_client::cluster::{ShardId, ShardLogEnd};
use tokio::time::sleep;

use crate::broker::Broker;
use crate::journal::{Change, Journal};
use crate::log::Log;
use crate::replica::Replica;

/// Interval between queries to the center.
const INTERVAL: Duration = Duration::from_secs(1);

/// Each log with the last leader epoch in which it was assigned; 0: not in this run.
#[derive(Default)]
pub struct Strays(Mutex<HashMap<ShardId, (Log, u64)>>);

impl Strays {
    /// Sets a replica aside.
    pub fn insert(&self, id: ShardId, replica: Replica) {
        self.lock()
            .insert(id, (replica.log, replica.shard.leader_epoch));
    }

    /// Takes the log of a replica that is assigned again.
    pub fn take(&self, id: ShardId) -> Option<Log> {
        self.lock().remove(&id).map(|(log, _)| log)
    }

    /// Deletes replicas, except those that were assigned again meanwhile.
    fn delete(&self, removed: &[ShardId], journal: &Journal) {
        let mut strays = self.lock();
        for id in removed {
            if strays.remove(id).is_some() {
                journal.append(*id, Change::Drop(true));
            }
        }
    }

    /// The size of each replica, in bytes.
    pub fn sizes(&self) -> Vec<(ShardId, u64)> {
        self.lock()
            .iter()
            .map(|(id, (log, _))| (*id, log.bytes()))
            .collect()
    }

    fn ends(&self) -> Vec<ShardLogEnd> {
        let strays = self.lock();
        let ends = strays.iter().map(|(id, (log, leader_epoch))| ShardLogEnd {
            shard: Some(*id),
            leader_epoch: *leader_epoch,
            last_epoch: log.last_epoch(),
            end: log.end(),
        });
        ends.collect()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ShardId, (Log, u64)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Deletes the replicas that the center has removed, and prints what is kept whenever that changes. Never returns.
pub async fn collect(broker: Arc<Broker>, registered: Arc<Registered>) {
    let mut printed = BTreeMap::new();
    loop {
        sleep(INTERVAL).await;
        let strays = broker.strays.ends();
        let Ok(removed) = registered.removed_replicas(&strays).await else {
            continue;
        };
        broker.strays.delete(&removed, &broker.journal);
        if !removed.is_empty() {
            println!(
                "deleted {} replicas that the center has removed",
                removed.len()
            );
        }
        // By group: how many are kept, and the highest shard number.
        let mut kept: BTreeMap<u32, (usize, u32)> = BTreeMap::new();
        let ids = strays.iter().filter_map(|log| log.shard);
        for id in ids.filter(|id| !removed.contains(id)) {
            let (count, highest) = kept.entry(id.group).or_default();
            (*count, *highest) = (*count + 1, id.number.max(*highest));
        }
        for (group, (count, highest)) in kept.iter().filter(|_| kept != printed) {
            println!(
                "keeping {count} replicas of group id {group}, up to shard {highest}: the center has neither assigned \
                 nor removed them"
            );
        }
        printed = kept;
    }
}
