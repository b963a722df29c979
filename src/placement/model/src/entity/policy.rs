//! The replication and placement policy of a group, and changes of it.

use super::GroupMode;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The replication and placement policy of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Replicas per shard. At least 1.
    pub replicas: u8,
    /// Minimum in-sync replicas needed to commit a record. From 1 to `replicas`.
    pub min_isr: u8,
    /// The failure domain that a shard's replicas are spread over.
    pub spread: Domain,
    /// Whether the spread is required or only preferred.
    pub strictness: Strictness,
    /// Whether an unclean election is allowed when no in-sync or eligible replica is left.
    pub unclean: Unclean,
    /// Groups with a higher priority fail over first.
    pub priority: u8,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            replicas: 3,
            min_isr: 2,
            spread: Domain::Rack,
            strictness: Strictness::Preferred,
            unclean: Unclean::Ask,
            priority: 0,
        }
    }
}

/// A kind of failure domain. A shard with r replicas over R domains has at most ceil(r / R) in each.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema, ValueEnum,
)]
#[serde(rename_all = "snake_case")]
pub enum Domain {
    /// A machine.
    Host,
    /// A switch or a power supply.
    Rack,
    /// A building.
    Zone,
}

impl Domain {
    /// The words before a domain's name in a sentence, such as "in rack".
    pub fn place(self) -> &'static str {
        match self {
            Domain::Host => "on host",
            Domain::Rack => "in rack",
            Domain::Zone => "in zone",
        }
    }
}

/// Whether the spread over failure domains is required or only preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Strictness {
    /// Reject placements that violate the spread.
    Strict,
    /// Place anyway, and repair when possible.
    Preferred,
}

/// Unclean election policy: whether a replica that may lack acknowledged records can become leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Unclean {
    /// Wait for a complete replica.
    Never,
    /// Let an administrator decide.
    Ask,
    /// Elect automatically, after waiting for replicas that may have more records.
    Allow,
}

/// A partial policy; omitted fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = PolicyChange)]
#[serde(default, deny_unknown_fields)]
pub struct PolicyPatch {
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_isr: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spread: Option<Domain>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strictness: Option<Strictness>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unclean: Option<Unclean>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
}

impl PolicyPatch {
    /// The policy of a new group. `min_isr` defaults to a majority of the replicas.
    pub fn new_policy(&self, mode: GroupMode) -> Policy {
        let replicas = self.replicas.unwrap_or(match mode {
            GroupMode::Replicated => Policy::default().replicas,
            GroupMode::Assignment => 1,
        });
        self.applied_to(&Policy {
            replicas,
            min_isr: replicas / 2 + 1,
            ..Policy::default()
        })
    }

    /// The patch that replaces a whole policy, with the defaults of a new group.
    pub fn completed(self) -> PolicyPatch {
        let policy = self.new_policy(GroupMode::Replicated);
        PolicyPatch {
            replicas: Some(policy.replicas),
            min_isr: Some(policy.min_isr),
            ..self
        }
    }

    /// The policy after the change.
    pub fn applied_to(&self, policy: &Policy) -> Policy {
        Policy {
            replicas: self.replicas.unwrap_or(policy.replicas),
            min_isr: self.min_isr.unwrap_or(policy.min_isr),
            spread: self.spread.unwrap_or(policy.spread),
            strictness: self.strictness.unwrap_or(policy.strictness),
            unclean: self.unclean.unwrap_or(policy.unclean),
            priority: self.priority.unwrap_or(policy.priority),
        }
    }
}
