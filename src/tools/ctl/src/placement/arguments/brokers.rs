//! Arguments of `placement-ctl broker`.

use clap::{Args, Subcommand};

use crate::placement::intents::Wait;
use crate::placement::names::BrokerName;
use crate::placement::{owner, settings};

/// `broker`
#[derive(Debug, Args)]
pub struct Node {
    /// Subcommand
    #[command(subcommand)]
    pub command: BrokerCommand,
}

/// Subcommands of `broker`.
#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// List the brokers and their load
    #[command(after_help = "Example:\n  placement-ctl broker list --cluster mqtt:main")]
    List,
    /// Show the details of a broker
    #[command(after_help = "Example:\n  placement-ctl broker show 3")]
    Show {
        /// Broker id or alias
        #[arg(value_name = "BROKER")]
        node: BrokerName,
    },
    /// Show which brokers own an unsharded key
    #[command(after_help = "Example:\n  placement-ctl broker owner billing --count 2")]
    Owner(owner::OwnerQuery),
    /// Stop placing new replicas on a broker
    #[command(after_help = "Example:\n  placement-ctl broker cordon 3")]
    Cordon {
        /// Broker id or alias
        #[arg(value_name = "BROKER")]
        node: BrokerName,
    },
    /// Allow new replicas on a broker again, and trust it if it is suspect
    #[command(after_help = "Example:\n  placement-ctl broker uncordon 3")]
    Uncordon {
        /// Broker id or alias
        #[arg(value_name = "BROKER")]
        node: BrokerName,
    },
    /// Move all replicas off a broker
    #[command(after_help = "Example:\n  placement-ctl broker drain 3 --wait")]
    Drain {
        /// Broker id or alias
        #[arg(value_name = "BROKER")]
        node: BrokerName,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stop draining a broker
    #[command(after_help = "Example:\n  placement-ctl broker undrain 3")]
    Undrain {
        /// Broker id or alias
        #[arg(value_name = "BROKER")]
        node: BrokerName,
    },
    /// Move leadership off a broker temporarily, keeping its replicas; one broker at a time
    #[command(
        after_help = "Examples:\n  placement-ctl broker maintenance 3 --minutes 30\n  placement-ctl broker maintenance 3 --end"
    )]
    Maintenance(Maintenance),
    /// Set a broker's relative share of the load; the default weight is 100
    #[command(after_help = "Example:\n  placement-ctl broker weight 3 200")]
    Weight {
        /// Broker id or alias
        #[arg(value_name = "BROKER")]
        node: BrokerName,
        /// Weight relative to the other brokers
        #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
        weight: u32,
    },
    /// Show or change a broker's labels; rack, zone and host are its failure domains
    #[command(
        after_help = "Example:\n  placement-ctl broker labels 3 rack=b tier=ssd --remove old",
        alias = "label"
    )]
    Labels(settings::Labels),
    /// Show or change the most replicas and leaders that a broker may have
    #[command(after_help = "Example:\n  placement-ctl broker caps 3 --replicas 500 --leaders none")]
    Caps(settings::Caps),
    /// Show or change the configuration that the center sends to brokers
    #[command(
        after_help = "Examples:\n  placement-ctl broker config retention=7d\n  placement-ctl broker config --broker 3"
    )]
    Config(settings::Config),
    /// Remove a broker permanently
    ///
    /// Brokers that serve without the center go on until a replica hears of the removal, or until their time limit.
    #[command(
        after_help = "Example:\n  placement-ctl broker drain 3; placement-ctl broker remove 3"
    )]
    Remove {
        /// Broker id or alias
        #[arg(value_name = "BROKER")]
        node: BrokerName,
        /// Remove it even if it has replicas, which are then lost
        #[arg(long)]
        force: bool,
    },
}

/// `broker maintenance`
#[derive(Debug, Args)]
pub struct Maintenance {
    /// Broker id or alias
    #[arg(value_name = "BROKER")]
    pub node: BrokerName,
    /// End the maintenance automatically after this many minutes
    #[arg(
        long,
        value_name = "N",
        required_unless_present = "end",
        conflicts_with = "end"
    )]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=44_640))]
    pub minutes: Option<u32>,
    /// End the maintenance now
    #[arg(long)]
    pub end: bool,
    #[command(flatten)]
    pub wait: Wait,
}
