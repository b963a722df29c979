//! The placement state as one record per entity. Changes are stored and published per record, and the state is rebuilt
//! from the stored records.

use crate::entity::*;

/// The key of a record. Sorts by table, then by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// The single counters record.
    Counters,
    Cluster(ClusterId),
    /// Broker configuration.
    Config(ConfigScope),
    Broker(BrokerKey),
    Group(GroupId),
    Shard(ShardId),
    Operator(OperatorId),
    Plan(PlanId),
    /// The rebalancing mode of a cluster.
    Balance(ClusterId),
    ClusterIdentity(ClusterId),
    BrokerIdentity(BrokerKey),
    /// The tombstone of a group.
    DeletedGroup(ClusterId, GroupId),
    /// The load balancing state of a cluster.
    ClusterLoad(ClusterId),
    /// The watermark that a broker's disk is above.
    DiskPressure(BrokerKey),
    /// The load on which a plan was decided.
    PlanLoad(PlanId),
    /// The address of a replica.
    Address(ShardId, BrokerId),
    /// The offset of a consumer group's shard.
    Offset(ShardId),
}

/// A record: what the state holds under a [`Key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    Counters(Counters),
    Cluster(Cluster),
    /// Broker configuration.
    Config(ConfigScope, Config),
    Broker(ClusterId, Broker),
    Group(Group),
    Shard(ShardId, Shard),
    Operator(Operator),
    Plan(Plan),
    /// The rebalancing mode of a cluster, if it was ever set.
    Balance(ClusterId, Balance),
    ClusterIdentity(ClusterId, ClusterIdentity),
    BrokerIdentity(BrokerKey, BrokerIdentity),
    /// The tombstone of a group: evidence for brokers that its replicas may be deleted.
    DeletedGroup(ClusterId, GroupId),
    /// The load balancing state of a cluster.
    ClusterLoad(ClusterId, ClusterLoad),
    /// The watermark that a broker's disk is above, if any.
    DiskPressure(BrokerKey, DiskPressure),
    /// The load on which a plan was decided.
    PlanLoad(PlanId, LoadEffect),
    /// The address of a replica. Needs data format 2.
    Address(ShardId, BrokerId, ReplicaAddress),
    /// The offset of a consumer group's shard. Needs data format 4.
    Offset(ShardId, u64),
}

/// Monotonic counters that keep ids and epochs unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Counters {
    /// Revision of the last change; increases with each command that changes something.
    pub revision: u64,
    /// Greatest timestamp of any change.
    pub time: Millis,
    /// Clusters created so far.
    pub clusters: u32,
    /// Groups created so far.
    pub groups: u32,
    /// Operators created so far.
    pub operators: u64,
    /// Plans created so far.
    pub plans: u64,
    /// The id of the newest ephemeral worker; 0 if there never was one.
    pub last_worker: u32,
}

impl Record {
    /// The record's key.
    pub fn key(&self) -> Key {
        match self {
            Record::Counters(_) => Key::Counters,
            Record::Cluster(cluster) => Key::Cluster(cluster.id),
            Record::Config(scope, _) => Key::Config(*scope),
            Record::Broker(cluster, node) => Key::Broker(BrokerKey {
                cluster: *cluster,
                node: node.id,
            }),
            Record::Group(group) => Key::Group(group.id),
            Record::Shard(id, _) => Key::Shard(*id),
            Record::Operator(operator) => Key::Operator(operator.id),
            Record::Plan(plan) => Key::Plan(plan.id),
            Record::Balance(cluster, _) => Key::Balance(*cluster),
            Record::ClusterIdentity(cluster, _) => Key::ClusterIdentity(*cluster),
            Record::BrokerIdentity(node, _) => Key::BrokerIdentity(*node),
            Record::DeletedGroup(cluster, group) => Key::DeletedGroup(*cluster, *group),
            Record::ClusterLoad(cluster, _) => Key::ClusterLoad(*cluster),
            Record::DiskPressure(node, _) => Key::DiskPressure(*node),
            Record::PlanLoad(plan, _) => Key::PlanLoad(*plan),
            Record::Address(shard, node, _) => Key::Address(*shard, *node),
            Record::Offset(shard, _) => Key::Offset(*shard),
        }
    }
}
