//! Arguments of the coordination commands.

use crate::placement::settings::millis;
use clap::{Args, Subcommand};

use super::super::intents::Wait;

/// Top-level coordination commands.
#[derive(Debug, Subcommand)]
pub enum CoordinationCommand {
    /// Inspect and release registered names
    #[command(after_help = "Example:\n  placement-ctl name show coordinator")]
    Name(Claim),
    /// Inspect and release locks
    #[command(after_help = "Example:\n  placement-ctl lock list")]
    Lock(Claim),
    /// Inspect elections and force a leader to resign
    #[command(after_help = "Example:\n  placement-ctl election list")]
    Election(Claim),
    /// Inspect services and configure their health checks
    #[command(after_help = "Example:\n  placement-ctl service instances web --usable")]
    Service(Service),
    /// Send a message to all brokers and track their acknowledgements
    #[command(
        after_help = "Example:\n  placement-ctl broadcast send reload && placement-ctl broadcast list"
    )]
    Broadcast(Broadcast),
    /// Run a rolling restart of a cluster's brokers
    #[command(after_help = "Example:\n  placement-ctl restart start && placement-ctl restart list")]
    Restart(Restart),
}

/// `name`, `lock` and `election`
#[derive(Debug, Args)]
pub struct Claim {
    /// Subcommand
    #[command(subcommand)]
    pub command: ClaimCommand,
}

/// Subcommands of `name`, `lock` and `election`.
#[derive(Debug, Subcommand)]
pub enum ClaimCommand {
    /// List entries and their holders
    #[command(
        after_help = "Examples:\n  placement-ctl lock list --prefix jobs/\n  placement-ctl name list\n  placement-ctl election list"
    )]
    List {
        /// Only names with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Show the details of an entry
    #[command(
        after_help = "Examples:\n  placement-ctl lock show jobs/nightly\n  placement-ctl name show coordinator\n  placement-ctl election show coordinator"
    )]
    Show {
        /// Entry name
        name: String,
    },
    /// Release an entry from its holder; it passes to the next in the queue
    #[command(
        after_help = "Examples:\n  placement-ctl lock release jobs/nightly\n  placement-ctl name release coordinator\n  placement-ctl election release coordinator"
    )]
    Release {
        /// Entry name
        name: String,
    },
}

/// `service`
#[derive(Debug, Args)]
pub struct Service {
    /// Subcommand
    #[command(subcommand)]
    pub command: ServiceCommand,
}

/// Subcommands of `service`.
#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// List the services and their healthy instance counts
    #[command(after_help = "Example:\n  placement-ctl service list")]
    List,
    /// Show the details of a service
    #[command(after_help = "Example:\n  placement-ctl service show web")]
    Show {
        /// Service name
        service: String,
    },
    /// List the instances of a service
    #[command(after_help = "Example:\n  placement-ctl service instances web --usable")]
    Instances {
        /// Service name
        service: String,
        /// Only usable instances: the healthy ones, or all if too few are healthy
        #[arg(long)]
        usable: bool,
    },
    /// Configure a service's health check; without one, instances are healthy while their owner is alive
    #[command(
        after_help = "Examples:\n  placement-ctl service check web --http /health --protect 30\n  placement-ctl service check web --none"
    )]
    Check(CheckOptions),
}

/// `service check`
#[derive(Debug, Args)]
pub struct CheckOptions {
    /// Service name
    pub service: String,
    #[command(flatten)]
    pub probe: ProbeOptions,
    /// Interval between checks
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(2..=60))]
    pub interval: u32,
    /// Treat all instances as usable when fewer than this percentage are healthy
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100))]
    pub protect: u32,
}

/// The kind of health check.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ProbeOptions {
    /// Check by opening a TCP connection
    #[arg(long)]
    pub tcp: bool,
    /// Check that a GET of this path returns status 200
    #[arg(long, value_name = "PATH")]
    pub http: Option<String>,
    /// Check with the gRPC health protocol; without SERVICE, for the whole server
    #[arg(long, value_name = "SERVICE", num_args = 0..=1, default_missing_value = "")]
    pub grpc: Option<String>,
    /// Disable the health check
    #[arg(long)]
    pub none: bool,
}

/// `broadcast`
#[derive(Debug, Args)]
pub struct Broadcast {
    /// Subcommand
    #[command(subcommand)]
    pub command: BroadcastCommand,
}

/// Subcommands of `broadcast`.
#[derive(Debug, Subcommand)]
pub enum BroadcastCommand {
    /// List recent broadcasts and their results
    #[command(after_help = "Example:\n  placement-ctl broadcast list")]
    List,
    /// Show the details of a broadcast
    #[command(after_help = "Example:\n  placement-ctl broadcast show 7")]
    Show {
        /// Id
        broadcast: u64,
    },
    /// Send a message to all brokers
    #[command(after_help = "Example:\n  placement-ctl broadcast send reload certificates")]
    Send {
        /// Message subject
        subject: String,
        /// Message payload
        #[arg(default_value = "")]
        payload: String,
        /// Time that brokers have to acknowledge
        #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        within: u64,
    },
    /// Send a message to all brokers, wait, and print their answers; fails unless every broker has applied it
    #[command(after_help = "Example:\n  placement-ctl broadcast ask version")]
    Ask {
        /// Message subject
        subject: String,
        /// Message payload
        #[arg(default_value = "")]
        payload: String,
        /// Time that brokers have to answer
        #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        within: u64,
    },
}

/// The API takes 0 for the default.
fn positive_millis(text: &str) -> Result<u64, String> {
    let time = Some(millis(text).map_err(|error| error.to_string())?).filter(|time| *time > 0);
    time.ok_or_else(|| "expected a time above 0".to_owned())
}

/// `restart`
#[derive(Debug, Args)]
pub struct Restart {
    /// Subcommand
    #[command(subcommand)]
    pub command: RestartCommand,
}

/// Subcommands of `restart`.
#[derive(Debug, Subcommand)]
pub enum RestartCommand {
    /// List recent rolling restarts
    #[command(after_help = "Example:\n  placement-ctl restart list")]
    List,
    /// Show the details of a restart
    #[command(after_help = "Example:\n  placement-ctl restart show 7")]
    Show {
        /// Id
        restart: u64,
    },
    /// Restart brokers one at a time; stops automatically if another broker fails
    #[command(
        after_help = "Examples:\n  placement-ctl restart start\n  placement-ctl restart start 3 1 --soak 5s --wait"
    )]
    Start {
        /// Broker ids in restart order [default: all serving brokers]
        #[arg(value_name = "BROKERS")]
        nodes: Vec<u32>,
        /// Stop each broker even if shards then refuse writes, and do not watch the new version for failures
        #[arg(long)]
        force: bool,
        /// How long each restarted broker must work before the next one stops, at most 12h; 0s does not watch it
        /// [default: the setting placement.restart_soak_ms, or 30s]
        #[arg(long, value_name = "TIME", value_parser = millis, conflicts_with = "force")]
        soak: Option<u64>,
        /// End the restart if one broker takes longer to stop, return and soak [default: 10m, or twice the soak time]
        #[arg(long, value_name = "TIME", value_parser = positive_millis)]
        broker_timeout: Option<u64>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stop a rolling restart; the broker that is restarting finishes
    #[command(after_help = "Example:\n  placement-ctl restart stop 1234 --reason \"too busy\"")]
    Stop {
        /// Restart id
        restart: u64,
        /// Reason to record
        #[arg(long, default_value = "")]
        reason: String,
    },
}
