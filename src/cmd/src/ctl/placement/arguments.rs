//! The command line of cluster control: clusters of brokers, and what is in them.

mod policy;

pub use policy::{Policy, Spread};

use clap::{Args, Subcommand, ValueEnum};

use super::coordination::arguments::CoordinationCommand;
use super::intents::Wait;
use super::names::{NewCluster, NodeName, ShardName};
use super::owner;
use super::plans::Rebalance;
use super::recover::Recover;
use super::simulate::Simulate;
use crate::ctl::local::LocalCommand;

/// What to look at or to change.
#[derive(Debug, Subcommand)]
pub enum PlacementCommand {
    /// Shows and makes clusters of brokers; starts a center on this machine to try things out
    #[command(
        after_help = "Examples:\n  placement-ctl cluster start\n  placement-ctl cluster list"
    )]
    Cluster {
        /// What to do with clusters
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Shows and looks after the brokers of a cluster
    #[command(after_help = "Example:\n  placement-ctl node list")]
    Node(Node),
    /// Shows, makes and changes groups of shards
    #[command(after_help = "Example:\n  placement-ctl group create orders --shards 12")]
    Group(Group),
    /// Shows shards, tells why they are where they are, and changes who leads them
    #[command(after_help = "Example:\n  placement-ctl shard explain orders/17")]
    Shard(Shard),
    /// Shows and ends the changes of single shards that are under way
    #[command(after_help = "Example:\n  placement-ctl operator list --running")]
    Operator(Operator),
    /// Makes plans that put a cluster right, and has them carried out
    #[command(after_help = "Example:\n  placement-ctl plan make && placement-ctl plan approve 1")]
    Plan(Plan),
    /// Evens out the load now: `plan make`, then `plan approve`
    #[command(
        after_help = "Examples:\n  placement-ctl rebalance --dry-run\n  placement-ctl rebalance --wait"
    )]
    Rebalance(Rebalance),
    /// Tells what would happen if brokers were lost or added, and changes nothing
    #[command(
        after_help = "Examples:\n  placement-ctl simulate --fail rack=b\n  placement-ctl simulate --fail node=3 --add rack=a --add rack=c"
    )]
    Simulate(Simulate),
    /// What processes coordinate by
    #[command(flatten)]
    Coordination(CoordinationCommand),
}

/// What to do with clusters.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// The members of the center itself, on this machine
    #[command(flatten)]
    Local(LocalCommand),
    /// Lists the clusters
    #[command(after_help = "Example:\n  placement-ctl cluster list --output json")]
    List,
    /// Makes a cluster; the first broker that registers does so, too
    #[command(after_help = "Example:\n  placement-ctl cluster create mqtt:main")]
    Create {
        /// What its brokers are, and its name
        #[arg(value_name = "KIND:NAME")]
        name: NewCluster,
    },
    /// Deletes an empty cluster
    #[command(after_help = "Example:\n  placement-ctl cluster delete mqtt:typo")]
    Delete {
        /// Which one, unless --cluster names it
        #[arg(value_name = "KIND:NAME")]
        name: Option<String>,
        /// Also delete its brokers, groups and registry entries
        #[arg(long)]
        force: bool,
    },
    /// Changes who evens out the load: the center, or administrators with plans that they approve
    #[command(after_help = "Example:\n  placement-ctl cluster balance manual")]
    Balance {
        /// Who
        #[arg(value_enum, value_name = "HOW")]
        balance: Balance,
        /// Which one; may be left out while there is one
        #[arg(value_name = "KIND:NAME")]
        name: Option<String>,
    },
    /// Shows which shards accept writes, which brokers are down, and what is blocked
    #[command(after_help = "Example:\n  placement-ctl cluster health mqtt:main")]
    Health {
        /// Which one; may be left out while there is one
        #[arg(value_name = "KIND:NAME")]
        name: Option<String>,
        /// Exit with code 1 unless the cluster is healthy
        #[arg(long)]
        check: bool,
    },
}

/// Who evens out the load of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Balance {
    /// The center, once the brokers have been the same for a while
    Automatic,
    /// Administrators
    Manual,
}

/// `node`
#[derive(Debug, Args)]
pub struct Node {
    /// What to do with brokers
    #[command(subcommand)]
    pub command: NodeCommand,
}

/// What to do with brokers.
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Lists the brokers with what they carry
    #[command(after_help = "Example:\n  placement-ctl node list --cluster mqtt:main")]
    List,
    /// Shows all about one broker
    #[command(after_help = "Example:\n  placement-ctl node show 3")]
    Show {
        /// Its number or alias
        node: NodeName,
    },
    /// Tells which brokers own a key that has no shard
    #[command(after_help = "Example:\n  placement-ctl node owner billing --count 2")]
    Owner(owner::Wanted),
    /// Gives a broker no new replicas
    #[command(after_help = "Example:\n  placement-ctl node cordon 3")]
    Cordon {
        /// Its number or alias
        node: NodeName,
    },
    /// Lets a broker have new replicas again
    #[command(after_help = "Example:\n  placement-ctl node uncordon 3")]
    Uncordon {
        /// Its number or alias
        node: NodeName,
    },
    /// Moves everything away from a broker
    #[command(after_help = "Example:\n  placement-ctl node drain 3 --wait")]
    Drain {
        /// Its number or alias
        node: NodeName,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stops moving things away from a broker
    #[command(after_help = "Example:\n  placement-ctl node undrain 3")]
    Undrain {
        /// Its number or alias
        node: NodeName,
    },
    /// Has a broker lead nothing for a while, and leaves its replicas where they are; one broker at a time
    #[command(
        after_help = "Examples:\n  placement-ctl node maintenance 3 --minutes 30\n  placement-ctl node maintenance 3 --end"
    )]
    Maintenance(Maintenance),
    /// Sets a broker's share of the load; most have 100
    #[command(after_help = "Example:\n  placement-ctl node weight 3 200")]
    Weight {
        /// Its number or alias
        node: NodeName,
        /// Its share against that of the others
        #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
        weight: u32,
    },
    /// Forgets a broker that is gone for good
    #[command(after_help = "Example:\n  placement-ctl node drain 3; placement-ctl node remove 3")]
    Remove {
        /// Its number or alias
        node: NodeName,
        /// Even if it has replicas, which are lost then
        #[arg(long)]
        force: bool,
    },
}

/// `node maintenance`
#[derive(Debug, Args)]
pub struct Maintenance {
    /// Its number or alias
    pub node: NodeName,
    /// When it ends by itself
    #[arg(
        long,
        value_name = "N",
        required_unless_present = "end",
        conflicts_with = "end"
    )]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=44_640))]
    pub minutes: Option<u32>,
    /// Now
    #[arg(long)]
    pub end: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `group`
#[derive(Debug, Args)]
pub struct Group {
    /// What to do with groups
    #[command(subcommand)]
    pub command: GroupCommand,
}

/// What to do with groups of shards.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// Lists the groups
    #[command(after_help = "Example:\n  placement-ctl group list")]
    List,
    /// Makes a group and places its shards
    #[command(
        after_help = "Example:\n  placement-ctl group create orders --shards 12 --replicas 3 --spread rack"
    )]
    Create {
        /// Unique in its cluster
        name: String,
        /// How many; more can be added later
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
        shards: u32,
        #[command(flatten)]
        policy: Policy,
        /// After a restore from an older backup: recreate the group, or its later shards, that brokers store under
        /// this id
        #[arg(long, value_name = "ID")]
        recover_id: Option<u32>,
    },
    /// Changes how a group is kept, or adds shards; what is not given stays
    #[command(
        after_help = "Example:\n  placement-ctl group update orders --shards 24 --priority 5"
    )]
    Update {
        /// Its name
        name: String,
        /// How many it has afterwards, not fewer than now
        #[arg(long, value_name = "N")]
        shards: Option<u32>,
        #[command(flatten)]
        policy: Policy,
        #[command(flatten)]
        wait: Wait,
    },
    /// Removes a group and its shards
    #[command(after_help = "Example:\n  placement-ctl group delete orders")]
    Delete {
        /// Its name
        name: String,
    },
}

/// `shard`
#[derive(Debug, Args)]
pub struct Shard {
    /// What to do with shards
    #[command(subcommand)]
    pub command: ShardCommand,
}

/// What to do with shards.
#[derive(Debug, Subcommand)]
pub enum ShardCommand {
    /// Lists shards with their leaders and copies
    #[command(
        after_help = "Examples:\n  placement-ctl shard list --group orders\n  placement-ctl shard list --only unavailable"
    )]
    List(ShardList),
    /// Shows all about one shard
    #[command(after_help = "Example:\n  placement-ctl shard show orders/17")]
    Show {
        /// Its group and its number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
    },
    /// Tells why a shard is where it is, and what speaks against every other broker
    #[command(after_help = "Example:\n  placement-ctl shard explain orders/17")]
    Explain {
        /// Its group and its number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
    },
    /// Has another copy lead; the preferred one when none is named
    #[command(after_help = "Example:\n  placement-ctl shard transfer orders/17 --to 3")]
    Transfer {
        /// Its group and its number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
        /// Number of the broker
        #[arg(long, value_name = "NODE")]
        to: Option<u32>,
    },
    /// Moves a copy to another broker; the old one goes once the new one is complete
    #[command(after_help = "Example:\n  placement-ctl shard move orders/17 --from 1 --to 4")]
    Move {
        /// Its group and its number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
        /// Number of the broker that gives its copy away
        #[arg(long, value_name = "NODE")]
        from: u32,
        /// Number of the broker that gets one
        #[arg(long, value_name = "NODE")]
        to: u32,
        #[command(flatten)]
        wait: Wait,
    },
    /// Has a copy lead that may lack records, when no complete one is left; what it lacks is lost
    #[command(
        after_help = "Examples:\n  placement-ctl shard recover orders/17 --copy 3\n  placement-ctl shard recover --all --dry-run"
    )]
    Recover(Recover),
}

/// `shard list`
#[derive(Debug, Args)]
pub struct ShardList {
    /// Only those of this group
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// Only those with a copy on this broker
    #[arg(long, value_name = "NODE")]
    pub node: Option<u32>,
    /// Only those with this defect
    #[arg(long, value_enum, value_name = "WHAT")]
    pub only: Option<Defect>,
    /// Shards at most; 0 lists all and holds them in memory
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub limit: usize,
}

/// What can be wrong with a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Defect {
    /// There is no leader with a valid lease
    Unavailable,
    /// Fewer than min ISR replicas are in sync, so writes are refused
    UnderMinIsr,
    /// Writes wait until a dead replica leaves the in-sync set
    Stalled,
    /// Too few copies are in sync
    UnderReplicated,
    /// Copies stand closer together than necessary
    Crowded,
}

/// `operator`
#[derive(Debug, Args)]
pub struct Operator {
    /// What to do with operators
    #[command(subcommand)]
    pub command: OperatorCommand,
}

/// What to do with changes of single shards.
#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// Lists those that are under way or ended lately, the newest first
    #[command(after_help = "Example:\n  placement-ctl operator list --running")]
    List {
        /// Only those under way
        #[arg(long)]
        running: bool,
    },
    /// Ends one, and removes the copy that it was making
    #[command(after_help = "Example:\n  placement-ctl operator cancel 42 --reason 'disk is slow'")]
    Cancel {
        /// Its number
        operator: u64,
        /// For whoever looks at it later
        #[arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true
        )]
        reason: String,
    },
}

/// `plan`
#[derive(Debug, Args)]
pub struct Plan {
    /// What to do with plans
    #[command(subcommand)]
    pub command: PlanCommand,
}

/// What to do with plans.
#[derive(Debug, Subcommand)]
pub enum PlanCommand {
    /// Computes the fewest moves that put a cluster right, and keeps them for approval
    #[command(after_help = "Example:\n  placement-ctl plan make && placement-ctl plan show 1")]
    Make {
        /// Plan for the groups that are spread over this
        #[arg(long, value_enum, value_name = "WHAT", default_value = "rack")]
        spread: Spread,
    },
    /// Lists the plans, the newest first
    #[command(after_help = "Example:\n  placement-ctl plan list")]
    List,
    /// Shows the moves that are left of a plan
    #[command(after_help = "Example:\n  placement-ctl plan show 1")]
    Show {
        /// Its number
        plan: u64,
    },
    /// Has a plan carried out, unless the cluster has changed since
    #[command(after_help = "Example:\n  placement-ctl plan approve 1")]
    Approve {
        /// Its number
        plan: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Ends a plan; moves under way are finished
    #[command(after_help = "Example:\n  placement-ctl plan cancel 1")]
    Cancel {
        /// Its number
        plan: u64,
    },
    /// Plans the way back from a plan that has ended; to be approved as any other
    #[command(
        after_help = "Example:\n  placement-ctl cluster balance manual && placement-ctl plan revert 1"
    )]
    Revert {
        /// Its number
        plan: u64,
    },
}
