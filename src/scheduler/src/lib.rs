//! The placement state machine: which brokers host each shard, and which one leads it. Deterministic: no clock,
//! randomness, threads or floating point.
//!
//! Applying a [`Command`] returns an [`Outcome`] with a [`Reply`] and the [`Key`]s of all changed records.

pub mod constraints;
pub mod entity;
pub mod load;
pub mod scaling;

mod apply;
mod availability;
mod checkers;
mod command;

mod disruption;
mod edit;
mod explain;
mod exposure;
mod freeze;
mod intents;
#[cfg(feature = "mutants")]
mod mutants;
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

pub use availability::{Availability, DownNodes, ShardCounts};
pub use checkers::{Observations, checkers};
pub use command::*;
pub use constraints::{Spread, place, place_by_load};
pub use edit::{BrokerEdit, LimitsChange, PartialUpdate};
pub use explain::{Explanation, Reason};
pub use exposure::{Exposure, Loss};
pub use freeze::Freeze;
pub use intents::{CopyStatus, Intent, IntentKind, IntentState};
#[cfg(feature = "mutants")]
pub use mutants::{Mutation, is_active_mutant, plant};
pub use own_settings::{
    COPY_RATE, CrashEvidence, LAST_CRASH, LAST_OUTAGE, MOVES_PAUSED, RESTART_SOAK, UNLIMITED,
    check_setting, is_recorded_by_center,
};
pub use planner::{self, counted, counted_as};
pub use proposal::{PlannerInput, omitted_moves};
pub use record::{Counters, Key, Record};
pub use reply::{Constraint, Missing, Outcome, Rejection, Reply};
pub use simulate::{Simulator, WhatIf};
pub use stability::{LoadFingerprint, OWNERS_WAIT_MAX};
pub use state::{
    ConsumerGroup, NodeLoad, Preparation, Reading, RestoreError, ShardLeader, State, StrayAction,
};
