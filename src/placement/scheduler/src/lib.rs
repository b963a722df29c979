//! The stateless rules and the load models that choose which placement commands to propose, and that explain the state.
//! **They may change in any release:** `apply` never runs them, and validates each command that they produce. What it
//! runs is in [`placement_model`], which this crate only reads.
//!
//! Deterministic: no clock, randomness, threads or floating point. Start with [`checkers()`]. The tests and simulations
//! are in `controller`.

pub mod load;

mod availability;
mod blocker;
mod caps;
mod checkers;
mod deletion;
mod disruption;
mod explain;
mod exposure;
mod freeze;
mod hosts;
mod intents;
mod min_isr;
mod owners;
mod place;
mod proposal;
mod revert;
mod setting_checks;
mod simulate;
mod stability;
mod steady;
mod strays;
mod targets;
pub mod verdict;
mod wording;

pub use availability::{Availability, DownBrokers, suspects};
pub use blocker::{Blocker, Suspect};
pub use caps::{above_caps, may_exceed_caps, shortage_after_loss, slots};
pub use checkers::rules::rule_violations;
pub use checkers::seals::overdue_seals;
pub use checkers::{Observations, checkers};
pub use deletion::{Preparation, deletion_blocker, prepare_deletion};
pub use disruption::{may_restart, replacement_worker, restart_blocker};
pub use explain::{Explanation, Reason, explain, root_cause};
pub use exposure::{Exposure, Loss, unwritable_after};
pub use freeze::{freeze_delays, frozen_brokers};
pub use hosts::Hosts;
pub use intents::intents;
pub use min_isr::follow_replicas;
pub use owners::owners;
pub use place::{book, place_by_load};
#[allow(
    unused_imports,
    reason = "`mutant!` looks for the mutants here, if they can be planted"
)]
use placement_model::mutation;
pub use proposal::{PlannerInput, omitted_moves, restricted_plan};
pub use revert::revert;
pub use setting_checks::{check_setting, check_setting_names};
pub use simulate::Simulator;
pub use stability::{
    LoadFingerprint, OWNERS_WAIT_MAX, planner_inputs, planner_inputs_with_options,
    stable_fingerprint, unstable_brokers,
};
pub use strays::{StrayAction, classify_stray};
pub use targets::{NoTarget, Obstacle, Targets, Urgency};
pub use wording::{LEADERLESS_REMEDY, UNREACHABLE_REMEDY};

// The fixtures name this crate as the controller's tests do.
#[cfg(test)]
extern crate self as scheduler;
#[cfg(test)]
mod tests;
