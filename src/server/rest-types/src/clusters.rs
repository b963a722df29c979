//! Clusters of brokers, and the settings that they distribute.

use crate::Open;
use crate::fields::known_fields;
use placement_model::entity::{Balance, ClusterId, Limits};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A cluster with its broker, group and shard counts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Cluster)]
pub struct ClusterView {
    /// Full name: `kind:name`.
    pub cluster: String,
    pub id: ClusterId,
    /// Random, and kept through backup and restore. Brokers store it with their data.
    pub uuid: Option<String>,
    pub nodes: usize,
    pub groups: usize,
    pub shards: usize,
    #[serde(deserialize_with = "known_fields")]
    pub limits: Limits,
    #[schema(value_type = Balance)]
    pub balance: Open<Balance>,
    /// The broker setting `placement.moves_paused`.
    #[schema(required = true, value_type = bool)]
    pub moves_paused: Option<bool>,
    /// Whether only users with a grant can use it.
    #[serde(default)]
    pub closed: bool,
    /// Whether a user needs a grant or the role `broker`, even if the cluster is not closed.
    #[serde(default)]
    pub needs_grant: bool,
    /// The access of the user who asks: `read`, `registry`, `broker` or `admin`.
    pub access: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Clusters {
    pub clusters: Vec<ClusterView>,
    /// There are other clusters, which the caller may not read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomplete: bool,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCluster {
    /// The kind of broker, such as `mqtt`.
    pub kind: String,
    /// Unique among the clusters of its kind.
    pub name: String,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedCluster {
    /// Full name: `kind:name`.
    pub cluster: String,
    pub id: u32,
    pub revision: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Balancing {
    pub balance: Balance,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Settings {
    /// Revision of the last change; 0 if there was none.
    pub version: u64,
    pub values: BTreeMap<String, String>,
    /// Brokers that have applied this version.
    pub in_force: Vec<u32>,
    /// Brokers that have not applied it yet.
    pub pending: Vec<u32>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SettingsChange {
    /// New values by name; `null` removes a setting.
    pub values: BTreeMap<String, Option<String>>,
    /// Precondition: the current version.
    pub expected_version: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ChangedSettings {
    pub version: u64,
    pub revision: u64,
    /// The names that were not set, because only the center records them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}
