//! The model as records: one for each thing, so that a change is stored and told one thing at a time, and
//! the whole is rebuilt from what was stored.

use crate::entity::*;
use serde::{Deserialize, Serialize};

/// Names a record. The order is that of the tables, then of the ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Key {
    /// The counters. There is one.
    Counters,
    /// A cluster.
    Cluster(ClusterId),
    /// What the brokers of a scope are told.
    Config(ConfigScope),
    /// A node.
    Node(NodeKey),
    /// A group.
    Group(GroupId),
    /// A shard.
    Shard(ShardId),
    /// An operator.
    Operator(OperatorId),
    /// A plan.
    Plan(PlanId),
    /// Who evens out the load of a cluster.
    Balance(ClusterId),
    /// The identity of a cluster.
    ClusterIdentity(ClusterId),
    /// The identity of a node.
    NodeIdentity(NodeKey),
    /// The tombstone of a group.
    DeletedGroup(ClusterId, GroupId),
}

/// A record: what the state holds under a [`Key`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The counters.
    Counters(Counters),
    /// A cluster.
    Cluster(Cluster),
    /// What the brokers of a scope are told.
    Config(ConfigScope, Config),
    /// A node.
    Node(ClusterId, Node),
    /// A group.
    Group(Group),
    /// A shard.
    Shard(ShardId, Shard),
    /// An operator.
    Operator(Operator),
    /// A plan.
    Plan(Plan),
    /// Who evens out the load of a cluster, if that was ever said.
    Balance(ClusterId, Balance),
    /// The identity of a cluster.
    ClusterIdentity(ClusterId, ClusterIdentity),
    /// The identity of a node.
    NodeIdentity(NodeKey, NodeIdentity),
    /// The tombstone of a group: evidence for brokers that its replicas may be deleted.
    DeletedGroup(ClusterId, GroupId),
}

/// What makes ids and epochs unique for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counters {
    /// Revision of the last change; at least one more with each command that changes something.
    pub revision: u64,
    /// The latest time that any change was made at.
    pub time: Millis,
    /// Clusters made so far.
    pub clusters: u32,
    /// Groups made so far.
    pub groups: u32,
    /// Operators made so far.
    pub operators: u64,
    /// Plans made so far.
    pub plans: u64,
}

impl Record {
    /// What it is stored under.
    pub fn key(&self) -> Key {
        match self {
            Record::Counters(_) => Key::Counters,
            Record::Cluster(cluster) => Key::Cluster(cluster.id),
            Record::Config(scope, _) => Key::Config(*scope),
            Record::Node(cluster, node) => Key::Node(NodeKey {
                cluster: *cluster,
                node: node.id,
            }),
            Record::Group(group) => Key::Group(group.id),
            Record::Shard(id, _) => Key::Shard(*id),
            Record::Operator(operator) => Key::Operator(operator.id),
            Record::Plan(plan) => Key::Plan(plan.id),
            Record::Balance(cluster, _) => Key::Balance(*cluster),
            Record::ClusterIdentity(cluster, _) => Key::ClusterIdentity(*cluster),
            Record::NodeIdentity(node, _) => Key::NodeIdentity(*node),
            Record::DeletedGroup(cluster, group) => Key::DeletedGroup(*cluster, *group),
        }
    }
}
