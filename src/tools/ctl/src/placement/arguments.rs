//! Arguments of the placement commands: clusters, brokers, groups, shards, operators and plans.

mod brokers;
pub(crate) mod plans;
mod policy;

pub use brokers::{BrokerCommand, Maintenance, Node};
pub use policy::{Policy, Rules};

use clap::{Args, Subcommand, ValueEnum};

use super::coordination::arguments::CoordinationCommand;
use super::intents::Wait;
use super::load::Load;
use super::locate::Locate;
use super::names::{NewCluster, ShardName};
use super::recover::Recover;
use super::settings;
use super::simulate::Simulate;
use crate::local::arguments::ProcessCommand;
use placement_model::entity::{Balance, GroupMode};
use plans::{Operator, Plan, Rebalance};

/// Top-level placement commands.
#[derive(Debug, Subcommand)]
pub enum PlacementCommand {
    /// Manage clusters of brokers
    #[command(after_help = "Example:\n  placement-ctl cluster list")]
    Cluster {
        /// Subcommand
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Inspect and manage the brokers of a cluster
    #[command(
        name = "broker",
        alias = "node",
        after_help = "Example:\n  placement-ctl broker list"
    )]
    Node(Node),
    /// List, create, update and delete shard groups
    #[command(
        visible_alias = "topic",
        after_help = "Example:\n  placement-ctl group create orders --shards 12"
    )]
    Group(Group),
    /// Inspect, move and recover shards
    #[command(
        visible_alias = "partition",
        after_help = "Example:\n  placement-ctl shard explain orders/17"
    )]
    Shard(Shard),
    /// Inspect, reset, import and delete consumer groups
    #[command(after_help = "Example:\n  placement-ctl consumer show orders billing")]
    Consumer {
        /// Subcommand
        #[command(subcommand)]
        command: super::consumers::ConsumerCommand,
    },
    /// Print HOST:PORT of the leader of a key's shard; JSON also has the shard, its epoch and its replicas
    #[command(after_help = "Example:\n  placement-ctl locate orders customer-7")]
    Locate(Locate),
    /// List and cancel operators (multi-step shard changes)
    #[command(after_help = "Example:\n  placement-ctl operator list --running")]
    Operator(Operator),
    /// Create, review and approve rebalancing plans
    #[command(after_help = "Example:\n  placement-ctl plan make && placement-ctl plan approve 1")]
    Plan(Plan),
    /// Rebalance now: `plan make`, then `plan approve`
    #[command(
        after_help = "Examples:\n  placement-ctl rebalance --dry-run\n  placement-ctl rebalance --wait"
    )]
    Rebalance(Rebalance),
    /// Preview the effect of losing or adding brokers, without changing anything
    #[command(
        after_help = "Examples:\n  placement-ctl simulate --fail rack=b\n  placement-ctl simulate --fail broker=3 --add rack=a --add rack=c"
    )]
    Simulate(Simulate),
    /// Show the measured load, and change how it is balanced
    #[command(after_help = "Example:\n  placement-ctl load show")]
    Load(Load),
    /// Coordination commands
    #[command(flatten)]
    Coordination(CoordinationCommand),
}

/// Subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Local members of the center itself
    #[command(flatten)]
    Local(ProcessCommand),
    /// List the clusters
    #[command(after_help = "Example:\n  placement-ctl cluster list --output json")]
    List,
    /// Show the details of a cluster
    #[command(after_help = "Example:\n  placement-ctl cluster show mqtt:main")]
    Show {
        /// Cluster; optional if there is only one
        name: Option<String>,
    },
    /// Show or change the limits on moves
    #[command(
        after_help = "Example:\n  placement-ctl cluster limits --broker-in 8 --replace-after 5m"
    )]
    Limits(settings::Limits),
    /// Pause drains, repairs and rebalancing, including the running copies
    #[command(after_help = "Example:\n  placement-ctl cluster pause-moves")]
    PauseMoves,
    /// Resume the moves where they were paused
    #[command(after_help = "Example:\n  placement-ctl cluster resume-moves")]
    ResumeMoves,
    /// Create a cluster; the first broker to register also creates it
    #[command(after_help = "Example:\n  placement-ctl cluster create mqtt:main")]
    Create {
        /// Kind of broker, and cluster name
        #[arg(value_name = "KIND:NAME")]
        name: NewCluster,
    },
    /// Close a cluster to every user without a grant; see `role grant-cluster`
    #[command(after_help = "Example:\n  placement-ctl cluster close redis:shop")]
    Close {
        /// The cluster, which need not exist yet
        #[arg(value_name = "KIND:NAME")]
        name: String,
        /// Close it even if that locks out running brokers
        #[arg(long)]
        force: bool,
    },
    /// Open a cluster to every user, also without a grant
    #[command(after_help = "Example:\n  placement-ctl cluster open redis:shop")]
    Open {
        /// The cluster
        #[arg(value_name = "KIND:NAME")]
        name: String,
    },
    /// Delete an empty cluster
    #[command(after_help = "Example:\n  placement-ctl cluster delete mqtt:typo")]
    Delete {
        /// Cluster to delete [default: --cluster]
        #[arg(value_name = "KIND:NAME")]
        name: Option<String>,
        /// Also delete its brokers, groups and registry entries
        #[arg(long)]
        force: bool,
    },
    /// Choose between automatic rebalancing and manually approved plans
    #[command(after_help = "Example:\n  placement-ctl cluster balance manual")]
    Balance {
        /// Rebalancing mode
        #[arg(value_enum, value_name = "HOW")]
        balance: Balance,
        /// Cluster; optional if there is only one
        #[arg(value_name = "KIND:NAME")]
        name: Option<String>,
    },
    /// Show which shards accept writes, which brokers are down, and what is blocked
    #[command(after_help = "Example:\n  placement-ctl cluster health mqtt:main")]
    Health {
        /// Cluster; optional if there is only one
        #[arg(value_name = "KIND:NAME")]
        name: Option<String>,
        /// Exit with code 1 unless the cluster is healthy
        #[arg(long)]
        check: bool,
    },
}

/// `group`
#[derive(Debug, Args)]
pub struct Group {
    /// Subcommand
    #[command(subcommand)]
    pub command: GroupCommand,
}

/// Subcommands of `group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List the groups
    #[command(after_help = "Example:\n  placement-ctl group list")]
    List,
    /// Show the details of a group
    #[command(
        after_help = "Example:\n  placement-ctl group show orders",
        alias = "describe"
    )]
    Show {
        /// Group name
        name: String,
    },
    /// Create a group and place its shards
    #[command(
        after_help = "Example:\n  placement-ctl group create orders --shards 12 --replicas 3 --spread rack"
    )]
    Create {
        /// Group name, unique in the cluster; several groups succeed or fail separately
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Number of shards; more can be added later
        #[arg(long, alias = "partitions", value_name = "N")]
        shards: u32,
        #[command(flatten)]
        policy: Policy,
        /// What the shards are [default: replicated]
        #[arg(long, value_enum, value_name = "WHAT")]
        mode: Option<GroupMode>,
        /// Give the shards key ranges, so that they can be split and merged in key order
        #[arg(long)]
        elastic: bool,
        #[command(flatten)]
        scaling: super::elastic::Scaling,
        #[command(flatten)]
        rules: Rules,
        /// After a restore from an older backup: recreate the group, or its later shards, that brokers store under
        /// this id
        #[arg(long, value_name = "ID")]
        recover_id: Option<u32>,
        /// Keep the data that this broker's program already has: it leads, and the other replicas copy from it
        #[arg(long, value_name = "BROKER", conflicts_with = "recover_id")]
        adopt_from: Option<u32>,
        /// A setting for the group's brokers, such as retention=7d; repeatable
        #[arg(long = "setting", value_name = "NAME=VALUE", value_parser = settings::pair)]
        settings: Vec<(String, String)>,
    },
    /// Show or change the settings that a group's brokers receive
    #[command(
        after_help = "Example:\n  placement-ctl group settings orders retention=30d --if-version 42"
    )]
    Settings(settings::OfGroup),
    /// List the leaders of many groups, with their addresses
    #[command(
        after_help = "Example:\n  placement-ctl group leaders --prefix orders --listener external"
    )]
    Leaders(super::locate::Leaders),
    /// Change a group's policy or add shards; omitted options keep their current values
    #[command(
        after_help = "Example:\n  placement-ctl group update orders --shards 24 --priority 5",
        alias = "alter"
    )]
    Update {
        /// Group name
        name: String,
        /// New total number of shards; cannot decrease
        #[arg(long, alias = "partitions", value_name = "N")]
        shards: Option<u32>,
        /// Add shards even if the group has a state machine or is compacted; keys that map elsewhere lose their state
        #[arg(long, requires = "shards")]
        remap_keys: bool,
        #[command(flatten)]
        scaling: super::elastic::Scaling,
        #[command(flatten)]
        policy: Policy,
        #[command(flatten)]
        wait: Wait,
    },
    /// Show a group's rules, or replace all of them with those that are given
    #[command(
        after_help = "Example:\n  placement-ctl group rules orders --require tier=ssd --wait"
    )]
    Rules {
        /// Group name
        name: String,
        #[command(flatten)]
        rules: Rules,
        /// Remove all rules
        #[arg(long, conflicts_with_all = ["require", "forbid", "leader_zones"])]
        clear: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Delete a group and its shards
    ///
    /// Brokers that serve without the center go on until a replica hears of the deletion, or until their time limit.
    #[command(after_help = "Example:\n  placement-ctl group delete orders")]
    Delete {
        /// Group name; several groups succeed or fail separately
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

/// `shard`
#[derive(Debug, Args)]
pub struct Shard {
    /// Subcommand
    #[command(subcommand)]
    pub command: ShardCommand,
}

/// Subcommands of `shard`.
#[derive(Debug, Subcommand)]
pub enum ShardCommand {
    /// List shards with their leaders and replicas
    #[command(
        after_help = "Examples:\n  placement-ctl shard list --group orders\n  placement-ctl shard list --only unavailable"
    )]
    List(ShardList),
    /// Show the details of a shard
    #[command(
        after_help = "Example:\n  placement-ctl shard show orders/17",
        alias = "describe"
    )]
    Show {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
    },
    /// Explain a shard's placement, and why each other broker was not chosen
    #[command(after_help = "Example:\n  placement-ctl shard explain orders/17")]
    Explain {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
    },
    /// Transfer leadership to another replica
    #[command(after_help = "Example:\n  placement-ctl shard transfer orders/17 --to 3")]
    Transfer {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
        /// Id of the new leader [default: the preferred leader]
        #[arg(long, value_name = "BROKER")]
        to: Option<u32>,
    },
    /// Move a replica to another broker; the old one is removed once the new one has caught up
    #[command(after_help = "Example:\n  placement-ctl shard move orders/17 --from 1 --to 4")]
    Move {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
        /// Id of the source broker
        #[arg(long, value_name = "BROKER")]
        from: u32,
        /// Id of the target broker
        #[arg(long, value_name = "BROKER")]
        to: u32,
        #[command(flatten)]
        wait: Wait,
    },
    /// Elect a possibly incomplete replica when no complete one is left; records that it lacks are lost
    #[command(
        after_help = "Examples:\n  placement-ctl shard recover orders/17 --copy 3\n  placement-ctl shard recover --all --dry-run"
    )]
    Recover(Recover),
    /// Give up records of a compacted shard that no replica can read; their keys may get older values back
    #[command(after_help = "Example:\n  placement-ctl shard give-up profiles/2 --offsets 500..530")]
    GiveUp(super::give_up::GiveUp),
    #[command(flatten)]
    Elastic(super::elastic::ElasticCommand),
}

/// `shard list`
#[derive(Debug, Args)]
pub struct ShardList {
    /// Only shards of this group
    #[arg(long, alias = "topic", value_name = "NAME")]
    pub group: Option<String>,
    /// Only shards with a replica on this broker
    #[arg(long = "broker", alias = "node", value_name = "BROKER")]
    pub node: Option<u32>,
    /// Only shards with this problem
    #[arg(long, value_enum, value_name = "WHAT")]
    pub only: Option<Defect>,
    /// Maximum number of shards; 0 lists all and holds them in memory [default: 1000 on a terminal, else all]
    #[arg(long, value_name = "N")]
    pub limit: Option<usize>,
}

/// A problem of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Defect {
    /// There is no leader with a valid lease
    Unavailable,
    /// Fewer than min ISR replicas are in sync, so writes are rejected
    UnderMinIsr,
    /// Writes wait until a dead replica leaves the ISR
    Stalled,
    /// Not all replicas are in sync
    UnderReplicated,
    /// Replicas share a failure domain unnecessarily
    Crowded,
    /// A broker reports that it does not work
    Failing,
    /// A broker reports that it does not work yet
    Starting,
}
