//! The flags that set the policy of a group.

use clap::Args;
use placement_model::entity;
use placement_model::entity::{Domain, PolicyPatch, Strictness, Unclean};
use serde::Serialize;

/// The replication and placement policy of a group.
#[derive(Debug, Args)]
pub struct Policy {
    #[arg(help = help("Replicas per shard", |policy| policy.replicas))]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub replicas: Option<u8>,
    /// Minimum in-sync replicas required to accept writes [default: a majority]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub min_isr: Option<u8>,
    #[arg(help = help("Failure domain to spread a shard's replicas over", |policy| policy.spread))]
    #[arg(long, value_enum, value_name = "WHAT")]
    pub spread: Option<Domain>,
    #[arg(help = help("Whether the spread is required or best effort", |policy| policy.strictness))]
    #[arg(long, value_enum, value_name = "HOW")]
    pub strictness: Option<Strictness>,
    #[arg(help = help(
        "Whether an incomplete replica may become leader when no other is left",
        |policy| policy.unclean,
    ))]
    #[arg(long, value_enum, value_name = "WHEN")]
    pub unclean: Option<Unclean>,
    #[arg(help = help(
        "Groups with a higher priority get new leaders first, and displace others in a full pool",
        |policy| policy.priority,
    ))]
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

/// A flag's help with the default of a new group. Clap must not apply that default, since an update keeps what it
/// omits.
fn help<T: Serialize>(text: &str, field: impl Fn(entity::Policy) -> T) -> String {
    let default = serde_json::json!(field(entity::Policy::default())).to_string();
    format!("{text} [default: {}]", default.trim_matches('"'))
}

impl Policy {
    /// The fields that were given, if any.
    pub fn patch(&self) -> Option<PolicyPatch> {
        let patch = PolicyPatch {
            replicas: self.replicas,
            min_isr: self.min_isr,
            spread: self.spread,
            strictness: self.strictness,
            unclean: self.unclean,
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
