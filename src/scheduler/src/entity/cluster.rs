//! A broker cluster: its name, its limits, and the configuration its brokers are told.

use super::{ClusterId, Millis, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A cluster of brokers of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// See [`ClusterId`].
    pub id: ClusterId,
    /// Unique among the clusters of its kind.
    pub name: String,
    /// What the brokers are, such as `mqtt`. The center attaches no meaning to it.
    pub kind: String,
    /// What the scheduler may do at once.
    pub limits: Limits,
    /// Revision of the last change of what a plan is made from: nodes, weights, groups, replicas.
    pub layout: u64,
}

/// What the scheduler may do at once in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// Replicas being copied to one node.
    pub node_in: u32,
    /// Replicas being moved away from one node.
    pub node_out: u32,
    /// Replicas being copied into one rack.
    pub rack_in: u32,
    /// Replicas being copied in the whole cluster.
    pub cluster: u32,
    /// How long the replicas of a lost node wait for its return before others replace them.
    #[serde(rename = "replace_after_ms")]
    pub replace_after: Millis,
    /// How long an operator may take before it is given up.
    #[serde(rename = "operator_timeout_ms")]
    pub operator_timeout: Millis,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            node_in: 4,
            node_out: 8,
            rack_in: 32,
            cluster: 128,
            replace_after: 10 * 60 * 1000,
            operator_timeout: 60 * 60 * 1000,
        }
    }
}

/// Who evens out the load of a cluster. Lost copies are replaced and nodes emptied in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Balance {
    /// The center, with plans that it makes and carries out by itself.
    #[default]
    Automatic,
    /// Administrators, with plans that they approve.
    Manual,
}

/// Whom a configuration is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ConfigScope {
    /// The cluster.
    pub cluster: ClusterId,
    /// One node of it, whose values stand above those of the cluster; or all.
    pub node: Option<NodeId>,
}

/// Settings that the brokers of a scope are told.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Config {
    /// Revision of the last change. 0: never set.
    pub version: u64,
    /// The values by name.
    pub values: BTreeMap<String, String>,
}
