//! The arguments of `plan`, `rebalance` and `operator`.

use clap::{Args, Subcommand};
use placement_model::entity::Domain;

use crate::placement::intents::Wait;

/// `rebalance`
#[derive(Debug, Args)]
pub struct Rebalance {
    /// Plan for the groups that are spread over this failure domain
    #[arg(long, value_enum, value_name = "WHAT", default_value = "rack")]
    pub(crate) spread: Domain,
    /// Only create the plan, like `plan make`
    #[arg(long, conflicts_with = "wait")]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) wait: Wait,
}

/// `operator`
#[derive(Debug, Args)]
pub struct Operator {
    /// Subcommand
    #[command(subcommand)]
    pub command: OperatorCommand,
}

/// Subcommands of `operator`.
#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// List running and recently finished operators, newest first
    #[command(after_help = "Example:\n  placement-ctl operator list --running")]
    List {
        /// Only running operators
        #[arg(long)]
        running: bool,
    },
    /// Show the details of an operator
    #[command(after_help = "Example:\n  placement-ctl operator show 42")]
    Show {
        /// Id
        operator: u64,
    },
    /// Cancel an operator and remove the replica that it was creating
    #[command(after_help = "Example:\n  placement-ctl operator cancel 42 --reason 'disk is slow'")]
    Cancel {
        /// Operator id
        operator: u64,
        /// Reason to record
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
    /// Subcommand
    #[command(subcommand)]
    pub command: PlanCommand,
}

/// Subcommands of `plan`.
#[derive(Debug, Subcommand)]
pub enum PlanCommand {
    /// Compute the fewest moves that repair and balance a cluster, and save them for approval
    #[command(after_help = "Example:\n  placement-ctl plan make && placement-ctl plan show 1")]
    Make {
        /// Plan for the groups that are spread over this failure domain
        #[arg(long, value_enum, value_name = "WHAT", default_value = "rack")]
        spread: Domain,
    },
    /// List the plans, newest first
    #[command(after_help = "Example:\n  placement-ctl plan list")]
    List,
    /// Show the remaining moves of a plan
    #[command(after_help = "Example:\n  placement-ctl plan show 1")]
    Show {
        /// Plan id
        plan: u64,
    },
    /// Approve and run a plan, unless the cluster has changed since it was made
    #[command(after_help = "Example:\n  placement-ctl plan approve 1")]
    Approve {
        /// Plan id
        plan: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Cancel a plan; moves in progress still finish
    #[command(after_help = "Example:\n  placement-ctl plan cancel 1")]
    Cancel {
        /// Plan id
        plan: u64,
    },
    /// Create a plan that undoes a finished or cancelled plan; it needs approval like any other
    #[command(
        after_help = "Example:\n  placement-ctl cluster balance manual && placement-ctl plan revert 1"
    )]
    Revert {
        /// Plan id
        plan: u64,
    },
}
