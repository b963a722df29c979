//! The flags that set the policy of a group.

use clap::{Args, ValueEnum};

/// How the shards of a group are kept.
#[derive(Debug, Args)]
pub struct Policy {
    /// Copies of each shard [usually 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub replicas: Option<u8>,
    /// Copies that must have a record before it counts [usually a majority]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub min_isr: Option<u8>,
    /// What the copies of a shard are spread over [usually racks]
    #[arg(long, value_enum, value_name = "WHAT")]
    pub spread: Option<Spread>,
    /// Whether what cannot be spread is refused, or placed all the same [usually preferred]
    #[arg(long, value_enum, value_name = "HOW")]
    pub strictness: Option<Strictness>,
    /// Whether a copy may lead that perhaps lacks records, when no other is left [usually ask]
    #[arg(long, value_enum, value_name = "WHEN")]
    pub unclean: Option<Unclean>,
    /// Greater ones get new leaders first [usually 0]
    #[arg(long, value_name = "N")]
    pub priority: Option<u8>,
}

/// What fails together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Spread {
    /// A switch or a power supply
    Rack,
    /// A building
    Zone,
    /// A machine
    Host,
}

/// Whether a spread is a condition or a wish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Strictness {
    /// It is refused
    Strict,
    /// It is placed, and repaired when it can be
    Preferred,
}

/// Whether an incomplete copy may lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Unclean {
    /// The shard waits for a complete copy
    Never,
    /// An administrator decides
    Ask,
    /// Once those that might know more had their time
    Allow,
}
