//! Placement entities: plain data with read-only helpers. Only `apply` changes them.
//!
//! Serde names are part of the REST API. The layouts for the log and the state store are in the crate `state-machine`.

mod broker;
mod cluster;
mod group;
mod identity;
mod lineage;
mod load;
mod operator;
mod plan;
mod policy;
mod resource;
mod rules;
mod shard;
mod suspicion;

pub use broker::{Broker, BrokerLifecycle, Caps, Labels, Liveness, Run};
pub use cluster::{Balance, Cluster, Config, ConfigScope, Limits};
pub use group::{Consumption, Group};
pub use identity::{BrokerIdentity, ClusterIdentity, IdentityClaim};
pub use lineage::{KeyRange, Lineage, Phase, Reshard};
pub use load::{
    BrokerEffect, ClusterLoad, DiskPressure, LoadEffect, LoadSettings, LoadSettingsChange,
    ShardLoad, Watermark,
};
pub use operator::{Kind, Operator, Progress, Step};
pub use plan::{Move, Plan, PlanState, StartedMove};
pub use policy::{Domain, Policy, PolicyPatch, Strictness, Unclean};
pub use resource::{Resource, Resources, Unit};
pub use rules::{GroupMode, GroupOptions, Rules};
pub use shard::{Handover, InSync, Leader, ReplicaAddress, Role, Shard, Slot};
pub use suspicion::{Suspicion, Symptom};

use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// Cluster id. Assigned by the center and never reused.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    ToSchema,
)]
pub struct ClusterId(pub u32);

impl ClusterId {
    /// The hidden pool of all consumer groups and their members.
    pub const CONSUMERS: ClusterId = ClusterId(u32::MAX);
}

/// Broker id, unique within its cluster. Chosen by the broker's administrator.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    ToSchema,
)]
#[schema(as = NodeId)]
pub struct BrokerId(pub u32);

/// Identifies a broker across clusters.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct BrokerKey {
    pub cluster: ClusterId,
    /// The broker's id within the cluster.
    pub node: BrokerId,
}

/// Group id. Assigned by the center and never reused: a group recreated under the same name gets a new id.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    ToSchema,
)]
pub struct GroupId(pub u32);

/// A shard of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId {
    pub group: GroupId,
    /// The shard's number in the group, from 0. Only an elastic group has gaps.
    pub number: u32,
}

/// Operator id. Assigned by the center in creation order and never reused.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub struct OperatorId(pub u64);

/// Plan id. Assigned by the center in creation order and never reused.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub struct PlanId(pub u64);

/// Broker epoch: identifies one registration. Later ones are greater, even after the broker was removed.
pub type BrokerEpoch = u64;

/// Identifies one run of a broker process. Chosen at random by the broker when it starts.
pub type Incarnation = u128;

/// Log time: Unix milliseconds as stamped into the log by the Raft leader. Never read from a local clock.
pub type Millis = u64;

impl fmt::Display for BrokerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.group.0, self.number)
    }
}

/// Whether a field has its default value, for serde's `skip_serializing_if`.
pub fn is_default<T: Default + PartialEq>(field: &T) -> bool {
    *field == T::default()
}
