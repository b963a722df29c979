//! Finds the shard of a key, and the owners of keys without shards. Owners are computed per request and never stored:
//! they are not a lease.

use crate::names::{ClusterName, find_group, missing};
use crate::store::Store;
use crate::{Result, Versioned};
use bytes::Bytes;
use frontend::error::ServiceError;
use placement_model::entity::{
    Broker, BrokerId, BrokerKey, ClusterId, GroupId, Liveness, Shard, ShardId,
};
use placement_model::{ShardLeader, State};
use planner::{OWNERS_MAX, Owner, PARTS_MAX, Parts, owners_of, shard_of};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Limits on the keys of a request. Each key is scored against every broker.
const KEYS_MAX: usize = 100;
const KEY_BYTES_MAX: usize = 4096;

/// Partitions assigned between yields: a few milliseconds of work with a thousand brokers.
const PARTITIONS_PER_YIELD: usize = 256;

pub struct OwnerQuery {
    pub keys: Vec<Bytes>,
    /// Owners per key; 0 means 1.
    pub owners: u32,
    /// If not 0, the keys are hashed into this many partitions with one owner each.
    pub partitions: u32,
}

pub struct KeyOwners {
    /// In order of preference.
    pub brokers: Vec<BrokerId>,
    pub partition: u32,
}

/// A shard that was looked up, while the state is locked.
pub struct Located<'a> {
    pub state: &'a State,
    pub cluster: ClusterId,
    pub id: ShardId,
    pub shard: &'a Shard,
    pub listener: Option<&'a str>,
}

pub struct Replica<'a> {
    pub broker: BrokerId,
    pub address: Option<Cow<'a, str>>,
    /// The replica is in the ISR, and its broker serves.
    pub is_in_sync: bool,
}

impl Located<'_> {
    pub fn leader(&self) -> ShardLeader<'_> {
        self.state
            .leader_of(self.cluster, self.id, self.shard, self.listener)
    }

    pub fn broker(&self, node: BrokerId) -> Option<&Broker> {
        self.state.broker(BrokerKey {
            cluster: self.cluster,
            node,
        })
    }

    pub fn replicas(&self) -> impl Iterator<Item = Replica<'_>> {
        let brokers = self.shard.replicas().filter_map(|node| self.broker(node));
        brokers.map(|broker| Replica {
            broker: broker.id,
            address: self.state.address_on(self.listener, self.id, broker),
            is_in_sync: broker.liveness == Liveness::Serving
                && self.shard.isr().any(|it| it == broker.id),
        })
    }
}

/// Refuses the name of a listener that none of the brokers has, which is probably misspelled.
pub(crate) fn check_listener(
    state: &State,
    cluster: ClusterId,
    listener: Option<&str>,
) -> Result<()> {
    let Some(name) = listener else { return Ok(()) };
    let names = || {
        state
            .brokers(cluster)
            .flat_map(|broker| broker.listeners.keys())
    };
    if state.brokers(cluster).next().is_none() || names().any(|known| known == name) {
        return Ok(());
    }
    let known = Vec::from_iter(BTreeSet::from_iter(names()));
    Err(placement_model::Rejection::Invalid(format!(
        "no broker has the listener {name:?}; they have {known:?}"
    ))
    .into())
}

pub struct Lookup<'a> {
    pub(crate) store: Store<'a>,
}

impl Lookup<'_> {
    /// The shard of `key` in a group.
    pub async fn locate<T>(
        self,
        cluster: &ClusterName,
        group: &str,
        listener: Option<&str>,
        key: &[u8],
        view: impl FnOnce(&Located<'_>) -> T,
    ) -> Result<Versioned<T>> {
        self.shard(
            cluster,
            group,
            listener,
            |state, group| state.shard_of(group, key).unwrap_or_default(),
            view,
        )
        .await
    }

    /// The shard whose number `choose` returns.
    pub async fn shard<T>(
        self,
        cluster: &ClusterName,
        group: &str,
        listener: Option<&str>,
        choose: impl FnOnce(&State, GroupId) -> u32,
        view: impl FnOnce(&Located<'_>) -> T,
    ) -> Result<Versioned<T>> {
        let read = |state: &State, cluster| {
            let group = find_group(state, cluster, group)?.id;
            let id = ShardId {
                group,
                number: choose(state, group),
            };
            let shard = state
                .shard(id)
                .ok_or_else(|| missing(format_args!("shard {id}")))?;
            check_listener(state, cluster, listener)?;
            Ok(view(&Located {
                listener,
                state,
                cluster,
                id,
                shard,
            }))
        };
        self.store.read_cluster(cluster, read).await
    }

    /// The owners of each key, and the brokers among them.
    pub async fn owners(
        self,
        cluster: &ClusterName,
        query: &OwnerQuery,
    ) -> Result<Versioned<(Vec<KeyOwners>, BTreeMap<BrokerId, Broker>)>> {
        check(query)?;
        let read = |state: &State, cluster| Ok((cluster, scheduler::owners(state, cluster)));
        let ((cluster, candidates), revision) = self.store.read_cluster(cluster, read).await?;
        let owners = match query.partitions {
            0 => key_owners(&candidates, query).await,
            _ => partition_owners(&candidates, query).await,
        };
        let named: BTreeSet<_> = owners.iter().flat_map(|key| key.brokers.clone()).collect();
        let brokers = self.store.local().read(|state| {
            let broker = |node| Some((node, state.broker(BrokerKey { cluster, node })?.clone()));
            named.into_iter().filter_map(broker).collect()
        });
        Ok(((owners, brokers), revision))
    }
}

fn check(query: &OwnerQuery) -> Result<()> {
    let is_long = |key: &Bytes| key.len() > KEY_BYTES_MAX;
    let reason = if !(1..=KEYS_MAX).contains(&query.keys.len()) {
        "a request must have 1 to 100 keys"
    } else if query.keys.iter().any(is_long) {
        "a key has at most 4096 bytes"
    } else if query.owners > OWNERS_MAX {
        "a key has at most 16 owners"
    } else if query.partitions > PARTS_MAX {
        "there are at most 4096 partitions"
    } else if query.partitions > 0 && query.owners > 1 {
        "a partition has one owner"
    } else {
        return Ok(());
    };
    Err(ServiceError::Invalid(reason))
}

async fn key_owners(candidates: &[Owner], query: &OwnerQuery) -> Vec<KeyOwners> {
    let count = usize::try_from(query.owners.max(1)).unwrap_or(usize::MAX);
    let mut owners = Vec::with_capacity(query.keys.len());
    for key in &query.keys {
        let best = owners_of(key, candidates, count).into_iter();
        owners.push(KeyOwners {
            brokers: best.map(|at| BrokerId(candidates[at].id)).collect(),
            partition: 0,
        });
        // Lets other tasks run, and cancels the work if the client is gone.
        tokio::task::yield_now().await;
    }
    owners
}

/// A partition's owner depends only on the partitions before it, so later ones are not computed.
async fn partition_owners(candidates: &[Owner], query: &OwnerQuery) -> Vec<KeyOwners> {
    let partition = |key: &Bytes| shard_of(key, query.partitions).unwrap_or_default();
    let wanted: Vec<u32> = query.keys.iter().map(partition).collect();
    let needed = wanted.iter().max().map_or(0, |last| *last as usize + 1);
    let mut parts = Parts::new(query.partitions, candidates).take(needed);
    let mut assigned = Vec::with_capacity(needed);
    loop {
        let before = assigned.len();
        assigned.extend(parts.by_ref().take(PARTITIONS_PER_YIELD));
        if assigned.len() == before {
            break;
        }
        tokio::task::yield_now().await;
    }
    let owners = wanted.into_iter().map(|partition| {
        let owner = assigned.get(partition as usize);
        KeyOwners {
            brokers: owner
                .into_iter()
                .map(|at| BrokerId(candidates[*at].id))
                .collect(),
            partition,
        }
    });
    owners.collect()
}
