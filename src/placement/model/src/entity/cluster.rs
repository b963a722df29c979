//! Broker clusters, their limits and their broker configuration.

use super::{BrokerId, ClusterId, Millis};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A cluster of brokers of one kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// See [`ClusterId`].
    pub id: ClusterId,
    /// Unique among the clusters of its kind.
    pub name: String,
    /// The type of its brokers, such as `mqtt`. Opaque to the center.
    pub kind: String,
    /// Limits on replica moves.
    pub limits: Limits,
    /// Revision of the last change to a planner input: brokers, weights, groups or replicas.
    pub layout: u64,
    /// Whether an assignment shard waits, without a replica, rather than exceed a cap. Otherwise a failover overrides
    /// the caps, as it must in the logs of data formats 1 and 2.
    pub enforces_caps: bool,
    /// Revision of the last change of a broker, which outdates every earlier plan. While it is 0, every change of the
    /// layout does that, as it must in the logs of data formats 1 to 3.
    pub plans_valid_from: u64,
}

/// Limits on concurrent replica moves in one cluster, and their timeouts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// Maximum concurrent moves to one broker.
    pub node_in: u32,
    /// Maximum concurrent moves away from one broker.
    pub node_out: u32,
    /// Maximum concurrent moves into one rack.
    pub rack_in: u32,
    /// Maximum concurrent moves in the whole cluster.
    pub cluster: u32,
    /// How long a broker may be down before its replicas are replaced, in milliseconds.
    #[serde(rename = "replace_after_ms")]
    pub replace_after: Millis,
    /// How long an operator may run before it expires, in milliseconds.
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

/// The rebalancing mode of a cluster. Repairs and drains run in either mode.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema, ValueEnum,
)]
#[serde(rename_all = "snake_case")]
pub enum Balance {
    /// The center rebalances once the set of brokers has been stable for a while.
    #[default]
    Automatic,
    /// Only approved plans rebalance.
    Manual,
}

/// The brokers that a configuration applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigScope {
    pub cluster: ClusterId,
    /// One broker, whose values override the cluster's; `None` means all brokers.
    pub node: Option<BrokerId>,
}

/// The settings of a group, or of the brokers of a scope.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Config {
    /// Revision of the last change. 0: never set.
    pub version: u64,
    /// The values by name.
    pub values: BTreeMap<String, String>,
}

impl Config {
    /// The size of the names and values.
    pub fn bytes(&self) -> usize {
        self.values
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum()
    }
}

impl Cluster {
    const KIND_BYTES_MAX: usize = 64;

    /// Checks a kind in a request.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn check_kind(kind: &str) -> Result<(), &'static str> {
        let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if (1..=Cluster::KIND_BYTES_MAX).contains(&kind.len()) && kind.bytes().all(is_plain) {
            return Ok(());
        }
        Err("cluster kind must be 1 to 64 characters of a-z, 0-9 and -")
    }
}
