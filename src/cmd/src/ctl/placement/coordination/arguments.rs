//! The command line of coordination: what processes have, and what is done to all brokers.

use clap::{Args, Subcommand};

use super::super::intents::Wait;

/// What processes coordinate by.
#[derive(Debug, Subcommand)]
pub enum CoordinationCommand {
    /// Shows names that processes have registered, and takes them away
    #[command(after_help = "Example:\n  placement-ctl name show coordinator")]
    Name(Claim),
    /// Shows locks with their holders and queues, and takes them away
    #[command(after_help = "Example:\n  placement-ctl lock list")]
    Lock(Claim),
    /// Shows who leads what, and takes the lead away
    #[command(after_help = "Example:\n  placement-ctl election list")]
    Election(Claim),
    /// Shows services and their instances, and says how to check them
    #[command(after_help = "Example:\n  placement-ctl service instances web --usable")]
    Service(Service),
    /// Tells all brokers something, and shows who has done it
    #[command(
        after_help = "Example:\n  placement-ctl broadcast send reload && placement-ctl broadcast list"
    )]
    Broadcast(Broadcast),
    /// Restarts the brokers of a cluster one after the other
    #[command(after_help = "Example:\n  placement-ctl restart start && placement-ctl restart list")]
    Restart(Restart),
}

/// `name`, `lock` and `election`
#[derive(Debug, Args)]
pub struct Claim {
    /// What to do with them
    #[command(subcommand)]
    pub command: ClaimCommand,
}

/// What to do with names, locks and elections.
#[derive(Debug, Subcommand)]
pub enum ClaimCommand {
    /// Lists them with their holders
    #[command(
        after_help = "Examples:\n  placement-ctl lock list --prefix jobs/\n  placement-ctl name list\n  placement-ctl election list"
    )]
    List {
        /// Only those whose names begin so
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Shows all about one
    #[command(
        after_help = "Examples:\n  placement-ctl lock show jobs/nightly\n  placement-ctl name show coordinator\n  placement-ctl election show coordinator"
    )]
    Show {
        /// Its name
        name: String,
    },
    /// Takes it from whoever has it; the next in the queue has it then
    #[command(
        after_help = "Examples:\n  placement-ctl lock release jobs/nightly\n  placement-ctl name release coordinator\n  placement-ctl election release coordinator"
    )]
    Release {
        /// Its name
        name: String,
    },
}

/// `service`
#[derive(Debug, Args)]
pub struct Service {
    /// What to do with services
    #[command(subcommand)]
    pub command: ServiceCommand,
}

/// What to do with services.
#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Lists the services and how many of their instances are healthy
    #[command(after_help = "Example:\n  placement-ctl service list")]
    List,
    /// Lists the instances of a service
    #[command(after_help = "Example:\n  placement-ctl service instances web --usable")]
    Instances {
        /// Its name
        service: String,
        /// Only those that are to be used: the healthy ones, or all if too few are
        #[arg(long)]
        usable: bool,
    },
    /// Says how the instances of a service are checked; without a check they are healthy while their owner lives
    #[command(
        after_help = "Examples:\n  placement-ctl service check web --http /health --protect 30\n  placement-ctl service check web --none"
    )]
    Check(CheckOptions),
}

/// `service check`
#[derive(Debug, Args)]
pub struct CheckOptions {
    /// Name of the service
    pub service: String,
    #[command(flatten)]
    pub probe: ProbeOptions,
    /// Seconds from one check to the next
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(2..=60))]
    pub interval: u32,
    /// Share of healthy instances, in percent, below which all are to be used
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100))]
    pub protect: u32,
}

/// What a check tries.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ProbeOptions {
    /// To connect
    #[arg(long)]
    pub tcp: bool,
    /// To get this path, with status 200
    #[arg(long, value_name = "PATH")]
    pub http: Option<String>,
    /// To ask the gRPC health service; without a name for the whole server
    #[arg(long, value_name = "SERVICE", num_args = 0..=1, default_missing_value = "")]
    pub grpc: Option<String>,
    /// Nothing
    #[arg(long)]
    pub none: bool,
}

/// `broadcast`
#[derive(Debug, Args)]
pub struct Broadcast {
    /// What to do with broadcasts
    #[command(subcommand)]
    pub command: BroadcastCommand,
}

/// What to do with broadcasts.
#[derive(Debug, Subcommand)]
pub enum BroadcastCommand {
    /// Lists the newest broadcasts with what came of them
    #[command(after_help = "Example:\n  placement-ctl broadcast list")]
    List,
    /// Tells all brokers something
    #[command(after_help = "Example:\n  placement-ctl broadcast send reload certificates")]
    Send {
        /// What it is about
        subject: String,
        /// What it says
        #[arg(default_value = "")]
        payload: String,
        /// Seconds that brokers have to answer
        #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        within: u64,
    },
}

/// `restart`
#[derive(Debug, Args)]
pub struct Restart {
    /// What to do with restarts
    #[command(subcommand)]
    pub command: RestartCommand,
}

/// What to do with restarts.
#[derive(Debug, Subcommand)]
pub enum RestartCommand {
    /// Lists the newest restarts
    #[command(after_help = "Example:\n  placement-ctl restart list")]
    List,
    /// Begins to restart brokers, one at a time; stops by itself when another one fails
    #[command(
        after_help = "Examples:\n  placement-ctl restart start\n  placement-ctl restart start 3 1"
    )]
    Start {
        /// Their numbers, in order; none: all that serve
        nodes: Vec<u32>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Ends a restart; the broker that is at it finishes
    #[command(after_help = "Example:\n  placement-ctl restart stop 1234 --reason \"too busy\"")]
    Stop {
        /// Its number
        restart: u64,
        /// Why, for people
        #[arg(long, default_value = "")]
        reason: String,
    },
}
