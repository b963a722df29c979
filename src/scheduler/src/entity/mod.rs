//! The things of a broker cluster as the center knows them: plain data with the questions one can ask
//! of a single one. Changes happen in `apply` alone.
//!
//! The names that serde is given are those of the HTTP API. The log and the store know fields and variants by their
//! order, so that a name may change and the order may not.

mod cluster;
mod group;
mod identity;
mod late;
mod node;
mod operator;
mod plan;
mod shard;

pub use cluster::{Balance, Cluster, Config, ConfigScope, Limits};
pub use group::{Domain, Group, Policy, Strictness, Unclean};
pub use identity::{ClusterIdentity, IdentityClaim, NodeIdentity};
pub use late::{is_unsaid, late};
pub use node::{Caps, Labels, Liveness, Node, NodeState, Run};
pub use operator::{Kind, Operator, Progress, Step};
pub use plan::{Begun, Move, Plan, PlanState};
pub use shard::{Handover, InSync, Leader, Role, Shard, Slot};

use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// A broker cluster. Given by the center, never reused.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub struct ClusterId(pub u32);

/// A broker within its cluster. Chosen by the broker's administrator.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub struct NodeId(pub u32);

/// A broker of any cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeKey {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its id there.
    pub node: NodeId,
}

/// A group. Given by the center, never reused: a group created again under its old name is another one.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub struct GroupId(pub u32);

/// A shard of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId {
    /// Its group.
    pub group: GroupId,
    /// Its place there, from 0 without gaps.
    pub number: u32,
}

/// An operator. Given by the center in order of creation, never reused.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub struct OperatorId(pub u64);

/// A plan. Given by the center in order of creation, never reused.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub struct PlanId(pub u64);

/// Which registration of a node: later ones are greater, also after the node was removed.
pub type NodeEpoch = u64;

/// What tells one run of a broker process from the next: random, drawn by the broker when it starts.
pub type Incarnation = u128;

/// Milliseconds since 1970 as the leader of the center stamped them into the log. Never a local clock.
pub type Millis = u64;

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.group.0, self.number)
    }
}
