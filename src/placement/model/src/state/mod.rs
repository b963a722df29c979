//! The in-memory placement state and its queries. Only `apply` changes it, and it can be rebuilt from its records.

mod addresses;
mod assignment;
mod brokers;
mod consumers;
mod elastic;
mod evacuation;
mod handovers;
mod identities;
mod index;
mod leader_election;
mod pool;
mod readings;
mod restore;
mod scheduling;
mod shard_list;
mod shard_set;
mod unhealthy;
mod violations;
mod walk;

pub use addresses::ShardLeader;
pub(crate) use addresses::split_port;
use brokers::BrokerTable;
pub use consumers::{ConsumerGroup, Reading};
pub(crate) use elastic::OPEN_SHARDS_MAX;
pub use evacuation::{Evacuation, EvacuationKind};
use handovers::Handovers;
use identities::Identities;
pub use index::BrokerCounts;
pub use restore::RestoreError;
use scheduling::Scheduling;
use unhealthy::UnhealthyShards;
pub use violations::Violation;

use crate::entity::*;
use crate::record::{Counters, Key, Record};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// All clusters with their brokers, groups, shards, operators and plans. Equal states give the same outcome for every
/// command. Cloning is a deep copy.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct State {
    pub(crate) counters: Counters,
    pub(crate) clusters: BTreeMap<ClusterId, Cluster>,
    pub(crate) configs: BTreeMap<ConfigScope, Config>,
    pub(crate) nodes: BrokerTable,
    pub(crate) groups: BTreeMap<GroupId, GroupEntry>,
    pub(crate) operators: BTreeMap<OperatorId, Operator>,
    pub(crate) plans: BTreeMap<PlanId, Plan>,
    pub(crate) balances: BTreeMap<ClusterId, Balance>,
    pub(crate) identities: Identities,
    pub(crate) scheduling: Scheduling,
    pub(crate) addresses: BTreeMap<(ShardId, BrokerId), ReplicaAddress>,
    offsets: BTreeMap<ShardId, u64>,
    /// Derived: groups by name.
    names: BTreeMap<(ClusterId, String), GroupId>,
    /// Derived: groups by cluster and descending priority.
    order: BTreeSet<(ClusterId, Reverse<u8>, GroupId)>,
    /// Derived: the running operator of each shard.
    busy: BTreeMap<ShardId, OperatorId>,
    /// Derived: see [`State::unhealthy_shards`].
    unhealthy: UnhealthyShards,
    /// Derived: see [`State::deposed_leaders`].
    handovers: Handovers,
}

/// A broker and its derived load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerEntry {
    pub node: Broker,
    /// The counts of what the broker holds and leads.
    pub broker_counts: BrokerCounts,
}

/// A group and its shards by number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupEntry {
    pub(crate) group: Group,
    shards: shard_list::ShardList,
    /// Derived, for a consumer group.
    pub(crate) readings: readings::Readings,
    /// Derived, for a topic: the number of its consumer groups.
    readers: usize,
}

impl State {
    /// Revision of the last change. Increases with each command that changes something.
    pub fn revision(&self) -> u64 {
        self.counters.revision
    }

    /// Greatest timestamp of any change.
    pub fn time(&self) -> Millis {
        self.counters.time
    }

    /// Every cluster of brokers, by id.
    pub fn clusters(&self) -> impl Iterator<Item = &Cluster> {
        self.clusters
            .values()
            .filter(|cluster| cluster.id != ClusterId::CONSUMERS)
    }

    pub fn cluster(&self, id: ClusterId) -> Option<&Cluster> {
        self.clusters.get(&id)
    }

    /// The cluster of this kind and name.
    pub fn cluster_named(&self, kind: &str, name: &str) -> Option<&Cluster> {
        self.clusters()
            .find(|cluster| cluster.kind == kind && cluster.name == name)
    }

    /// The configuration of a scope; `None` if it was never set.
    pub fn config(&self, scope: ConfigScope) -> Option<&Config> {
        self.configs.get(&scope)
    }

    /// The brokers of a cluster by id, including removed ones that still have replicas.
    pub fn brokers(&self, cluster: ClusterId) -> impl Iterator<Item = &Broker> {
        self.broker_entries(cluster).map(|entry| &entry.node)
    }

    /// The brokers of all clusters and the members of all consumer groups, sorted by key.
    pub fn all_brokers(&self) -> impl Iterator<Item = (BrokerKey, &Broker)> {
        self.nodes.iter().map(|(key, entry)| (*key, &entry.node))
    }

    pub fn broker(&self, key: BrokerKey) -> Option<&Broker> {
        self.nodes.get(&key).map(|entry| &entry.node)
    }

    /// The load of a broker; zero if it is unknown.
    pub fn broker_counts(&self, key: BrokerKey) -> BrokerCounts {
        self.nodes
            .get(&key)
            .map_or(BrokerCounts::default(), |entry| entry.broker_counts)
    }

    /// The groups of all clusters, by id.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values().map(|entry| &entry.group)
    }

    pub fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(&id).map(|entry| &entry.group)
    }

    /// The cluster of a shard's group.
    pub fn cluster_of(&self, id: ShardId) -> Option<ClusterId> {
        Some(self.group(id.group)?.cluster)
    }

    pub fn group_named(&self, cluster: ClusterId, name: &str) -> Option<&Group> {
        self.group(*self.names.get(&(cluster, name.to_owned()))?)
    }

    /// The groups of a cluster whose name sorts after `after`, by name.
    pub fn groups_by_name(&self, cluster: ClusterId, after: &str) -> impl Iterator<Item = &Group> {
        let behind = (
            Bound::Excluded((cluster, after.to_owned())),
            Bound::Unbounded,
        );
        let names = self.names.range(behind);
        names
            .take_while(move |((owner, _), _)| *owner == cluster)
            .filter_map(|(_, id)| self.group(*id))
    }

    /// The groups of all clusters with ids in `first..=last`. Empty if `first > last`.
    pub fn groups_between(&self, first: GroupId, last: GroupId) -> impl Iterator<Item = &Group> {
        let ids = (first <= last).then(|| self.groups.range(first..=last));
        ids.into_iter().flatten().map(|(_, entry)| &entry.group)
    }

    fn shard_list(&self, group: GroupId) -> &shard_list::ShardList {
        self.groups
            .get(&group)
            .map_or(shard_list::ShardList::empty(), |entry| &entry.shards)
    }

    /// The shards of a group in order; see [`State::numbered`] for their numbers. Empty if the group is unknown.
    pub fn shards(&self, group: GroupId) -> &[Shard] {
        &self.shard_list(group).shards
    }

    /// The shards of a group with their numbers.
    pub fn numbered(
        &self,
        group: GroupId,
    ) -> impl DoubleEndedIterator<Item = (u32, &Shard)> + Clone {
        self.numbered_after(group, 0)
    }

    /// Like [`State::numbered`], without the first `count` shards.
    pub fn numbered_after(
        &self,
        group: GroupId,
        count: usize,
    ) -> impl DoubleEndedIterator<Item = (u32, &Shard)> + Clone {
        self.shard_list(group).iter_from(count)
    }

    /// Like [`State::numbered`], from the number `first` on.
    pub fn numbered_from(&self, group: GroupId, first: u32) -> impl Iterator<Item = (u32, &Shard)> {
        let list = self.shard_list(group);
        list.iter_from(list.find(first).unwrap_or_else(|index| index))
    }

    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        let list = self.shard_list(id.group);
        list.shards.get(list.find(id.number).ok()?)
    }

    /// The unhealthy shards by id: leaderless, recovering, in a handover, or with replicas that are missing, surplus,
    /// out of sync or moving.
    pub fn unhealthy_shards(&self) -> impl ExactSizeIterator<Item = ShardId> {
        self.unhealthy.all.iter()
    }

    /// The leaderless shards, by id.
    pub fn leaderless(&self) -> impl ExactSizeIterator<Item = ShardId> {
        self.unhealthy.leaderless.iter()
    }

    /// The shards that are being sealed, by id.
    pub fn sealing(&self) -> impl Iterator<Item = ShardId> {
        self.unhealthy.sealing.iter()
    }

    /// The shards that are leaderless or have the wrong replica count, by id.
    pub fn urgent(&self) -> impl Iterator<Item = ShardId> {
        self.unhealthy.urgent.iter()
    }

    /// See [`State::unhealthy_shards`].
    pub fn is_unhealthy(&self, shard: ShardId) -> bool {
        self.unhealthy.all.contains(shard)
    }

    /// The operators, oldest first, including recently finished ones.
    pub fn operators(&self) -> impl DoubleEndedIterator<Item = &Operator> {
        self.operators.values()
    }

    pub fn operator(&self, id: OperatorId) -> Option<&Operator> {
        self.operators.get(&id)
    }

    /// The id of the newest operator that was ever created.
    pub fn last_operator(&self) -> OperatorId {
        OperatorId(self.counters.operators)
    }

    /// The running operators, by shard.
    pub fn running(&self) -> impl Iterator<Item = &Operator> {
        self.busy.values().filter_map(|id| self.operators.get(id))
    }

    /// The running operator of a shard.
    pub fn operator_of(&self, shard: ShardId) -> Option<&Operator> {
        self.operators.get(self.busy.get(&shard)?)
    }

    /// The plans, oldest first, including recently finished ones.
    pub fn plans(&self) -> impl DoubleEndedIterator<Item = &Plan> {
        self.plans.values()
    }

    pub fn plan(&self, id: PlanId) -> Option<&Plan> {
        self.plans.get(&id)
    }

    /// The active plan of a cluster. There is at most one.
    pub fn active_plan(&self, cluster: ClusterId) -> Option<&Plan> {
        let mut plans = self.plans.values();
        plans.find(|plan| plan.cluster == cluster && plan.is_active())
    }

    /// The rebalancing mode of a cluster.
    pub fn balance(&self, cluster: ClusterId) -> Balance {
        self.balances.get(&cluster).copied().unwrap_or_default()
    }

    /// The record to store under a key; `None` if the key is to be deleted.
    pub fn record(&self, key: Key) -> Option<Record> {
        Some(match key {
            Key::Counters => Record::Counters(self.counters),
            Key::Cluster(id) => Record::Cluster(self.cluster(id)?.clone()),
            Key::Config(scope) => Record::Config(scope, self.config(scope)?.clone()),
            Key::Broker(key) => Record::Broker(key.cluster, self.broker(key)?.clone()),
            Key::Group(id) => Record::Group(self.group(id)?.clone()),
            Key::Shard(id) => Record::Shard(id, self.shard(id)?.clone()),
            Key::Operator(id) => Record::Operator(self.operator(id)?.clone()),
            Key::Plan(id) => Record::Plan(self.plan(id)?.clone()),
            Key::Balance(id) => Record::Balance(id, *self.balances.get(&id)?),
            Key::ClusterIdentity(id) => {
                Record::ClusterIdentity(id, self.cluster_identity(id)?.clone())
            }
            Key::BrokerIdentity(key) => {
                Record::BrokerIdentity(key, self.broker_identity(key)?.clone())
            }
            Key::DeletedGroup(cluster, group) => self
                .was_deleted(cluster, group)
                .then_some(Record::DeletedGroup(cluster, group))?,
            Key::ClusterLoad(id) => Record::ClusterLoad(id, *self.cluster_load(id)?),
            Key::DiskPressure(key) => Record::DiskPressure(key, *self.scheduling.disks.get(&key)?),
            Key::PlanLoad(id) => Record::PlanLoad(id, self.plan_load(id)?.clone()),
            Key::Offset(id) => Record::Offset(id, self.offset(id)?),
            Key::Address(shard, node) => {
                Record::Address(shard, node, self.addresses.get(&(shard, node))?.clone())
            }
        })
    }

    /// All records in key order, as [`State::restore`] expects them.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let shards = self.groups.iter().flat_map(|(group, entry)| {
            let numbered = entry.shards.iter_from(0);
            numbered.map(|(number, shard)| {
                Record::Shard(
                    ShardId {
                        group: *group,
                        number,
                    },
                    shard.clone(),
                )
            })
        });
        std::iter::once(Record::Counters(self.counters))
            .chain(self.clusters.values().cloned().map(Record::Cluster))
            .chain(
                self.configs
                    .iter()
                    .map(|(scope, config)| Record::Config(*scope, config.clone())),
            )
            .chain(
                self.nodes
                    .iter()
                    .map(|(key, at)| Record::Broker(key.cluster, at.node.clone())),
            )
            .chain(self.groups().cloned().map(Record::Group))
            .chain(shards)
            .chain(self.operators().cloned().map(Record::Operator))
            .chain(self.plans().cloned().map(Record::Plan))
            .chain(
                self.balances
                    .iter()
                    .map(|(cluster, balance)| Record::Balance(*cluster, *balance)),
            )
            .chain(self.identities.records())
            .chain(self.scheduling.records())
            .chain(
                self.addresses
                    .iter()
                    .map(|((shard, node), it)| Record::Address(*shard, *node, it.clone())),
            )
            .chain(
                self.offsets
                    .iter()
                    .map(|(id, offset)| Record::Offset(*id, *offset)),
            )
    }

    /// Like [`State::all_brokers`], each with its load.
    pub fn all_broker_entries(&self) -> impl Iterator<Item = (&BrokerKey, &BrokerEntry)> {
        self.nodes.iter()
    }

    /// Like [`State::brokers`], each with its load.
    pub fn broker_entries(&self, cluster: ClusterId) -> impl Iterator<Item = &BrokerEntry> {
        self.nodes.of(cluster)
    }
}
