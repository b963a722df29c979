//! The placement state machine: which brokers host each shard, and which one leads it. Deterministic: no clock,
//! randomness, threads or floating point.
//!
//! Applying a [`Command`] returns an [`Outcome`] with a [`Reply`] and the [`Key`]s of all changed records.

// The simulated fleet of the tests is shared with a benchmark, which knows this crate by its name.
#[cfg(test)]
extern crate self as scheduler;

pub mod controller;
pub mod entity;
pub mod load;
pub mod scaling;

mod apply;
mod availability;
mod checkers;
mod command;
mod constraints;
mod disruption;
mod edit;
mod explain;
mod exposure;
mod freeze;
mod intents;
mod mutation;
mod own_settings;
mod owners;
mod proposal;
mod record;
mod reply;
mod revert;
mod simulate;
mod stability;
mod state;
#[cfg(test)]
mod tests;

pub use availability::{Availability, DownNodes, ShardCounts};
pub use checkers::{Observations, checkers};
pub use command::*;
pub use constraints::{Spread, place, place_by_load};
pub use edit::{BrokerEdit, LimitsChange, PartialUpdate};
pub use explain::{Explanation, Reason};
pub use exposure::{Exposure, Loss};
pub use freeze::Freeze;
pub use intents::{CopyStatus, Intent, IntentKind, IntentState};
pub use own_settings::{
    COPY_RATE, CrashEvidence, LAST_CRASH, LAST_OUTAGE, MOVES_PAUSED, RESTART_SOAK, UNLIMITED,
    check_setting,
};
pub use planner::{self, counted, counted_as};
pub use proposal::{PlannerInput, omitted_moves};
pub use record::{Counters, Key, Record};
pub use reply::{Constraint, Missing, Outcome, Rejection, Reply};
pub use simulate::{Simulator, WhatIf};
pub use stability::LoadFingerprint;
pub use state::{
    ConsumerGroup, NodeLoad, Preparation, Reading, RestoreError, ShardLeader, State, StrayAction,
};
#[cfg(test)]
pub use tests::mutants::{Mutation, plant};
