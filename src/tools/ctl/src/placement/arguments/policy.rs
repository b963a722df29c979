//! The flags that set the policy of a group.

use clap::{Args, ValueEnum};
use placement_model::entity;
use rest_types::groups::PolicyPatch;

/// The replication and placement policy of a group.
#[derive(Debug, Args)]
pub struct Policy {
    /// Replicas per shard [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub replicas: Option<u8>,
    /// Minimum in-sync replicas required to accept writes [default: a majority]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub min_isr: Option<u8>,
    /// Failure domain to spread a shard's replicas over [default: rack]
    #[arg(long, value_enum, value_name = "WHAT")]
    pub spread: Option<Spread>,
    /// Whether the spread is required or best effort [default: preferred]
    #[arg(long, value_enum, value_name = "HOW")]
    pub strictness: Option<Strictness>,
    /// Whether an incomplete replica may become leader when no other is left [default: ask]
    #[arg(long, value_enum, value_name = "WHEN")]
    pub unclean: Option<Unclean>,
    /// Groups with a higher priority get new leaders first, and displace others in a full pool [default: 0]
    #[arg(long, value_name = "N")]
    pub priority: Option<u8>,
}

/// Where the shards of a group may be.
#[derive(Debug, Default, PartialEq, Args)]
pub struct Rules {
    /// Use only brokers with this label; repeatable, and values of one name are alternatives
    #[arg(long, value_name = "NAME=VALUE")]
    pub require: Vec<String>,
    /// Use no broker with this label; repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    pub forbid: Vec<String>,
    /// Keep leaders in this zone whenever possible; repeatable
    #[arg(long = "leader-zone", value_name = "ZONE")]
    pub leader_zones: Vec<String>,
}

/// What the shards of a group are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// Replicated logs
    Replicated,
    /// Work without data: each shard has one owner, and any broker can take it over
    Assignment,
}

/// A kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Spread {
    /// A switch or a power supply
    Rack,
    /// A building
    Zone,
    /// A machine
    Host,
}

/// Whether a spread is required.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Strictness {
    /// Reject placements that violate the spread
    Strict,
    /// Place anyway, and repair when possible
    Preferred,
}

/// The unclean leader election policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Unclean {
    /// Wait for a complete replica
    Never,
    /// Let an administrator decide
    Ask,
    /// Elect automatically, after waiting for replicas that may have more records
    Allow,
}

impl Policy {
    /// The fields that were given, if any.
    pub fn patch(&self) -> Option<PolicyPatch> {
        let patch = PolicyPatch {
            replicas: self.replicas,
            min_isr: self.min_isr,
            spread: self.spread.map(Into::into),
            strictness: self.strictness.map(Into::into),
            unclean: self.unclean.map(Into::into),
            priority: self.priority,
        };
        (patch != PolicyPatch::default()).then_some(patch)
    }
}

impl Rules {
    /// The rules, if any were given.
    pub fn given(&self) -> Option<entity::Rules> {
        (*self != Rules::default()).then(|| entity::Rules {
            require: self.require.clone(),
            forbid: self.forbid.clone(),
            leader_zones: self.leader_zones.clone(),
        })
    }
}

impl From<Mode> for entity::GroupMode {
    fn from(flag: Mode) -> Self {
        match flag {
            Mode::Replicated => Self::Replicated,
            Mode::Assignment => Self::Assignment,
        }
    }
}

impl From<Spread> for entity::Domain {
    fn from(flag: Spread) -> Self {
        match flag {
            Spread::Rack => Self::Rack,
            Spread::Zone => Self::Zone,
            Spread::Host => Self::Host,
        }
    }
}

impl From<Strictness> for entity::Strictness {
    fn from(flag: Strictness) -> Self {
        match flag {
            Strictness::Strict => Self::Strict,
            Strictness::Preferred => Self::Preferred,
        }
    }
}

impl From<Unclean> for entity::Unclean {
    fn from(flag: Unclean) -> Self {
        match flag {
            Unclean::Never => Self::Never,
            Unclean::Ask => Self::Ask,
            Unclean::Allow => Self::Allow,
        }
    }
}
