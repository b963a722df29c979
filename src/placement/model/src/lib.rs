//! The placement state machine. **Its decisions are part of the log's format:** every member, of every version, must
//! get the same result from the same command. So what [`State::apply`] decides never changes, except behind a new data
//! format. That includes all that it calls: the queries of [`State`], the [`constraints`] and [`planner::place()`].
//!
//! The state says which brokers host each shard, and which one leads it. Applying a [`Command`] returns an [`Outcome`]
//! with a [`Reply`] and the [`Key`]s of all changed records. Nothing else changes the state, and other crates only read
//! it. Deterministic: no clock, randomness, threads or floating point.
//!
//! A rule that only chooses which command to propose belongs in `scheduler`, where it may change. The module
//! [`unlogged`] has the plain data that those rules share with other crates, and that `apply` never reads.

pub mod constraints;
pub mod entity;
pub mod scaling;
pub mod unlogged;

mod apply;
mod command;
pub mod mutation;
mod own_settings;
mod record;
mod reply;
mod state;

pub use apply::advance::PLAN_WINDOW;
pub use apply::election::ELECTION_SCAN_MAX;
pub use command::*;
pub use constraints::{Spread, place};
pub use own_settings::{
    COPY_RATE, CrashEvidence, LAST_CRASH, LAST_OUTAGE, MOVES_PAUSED, OWN_SETTINGS, PENDING_MIN_ISR,
    RESTART_SOAK, STATE_MACHINE, UNLIMITED, is_recorded_by_center, lists_setting,
};
pub use planner::{counted, counted_as};
pub use record::{Counters, Key, Record};
pub use reply::{Constraint, Missing, Outcome, Rejection, Reply};
pub use state::{
    BrokerCounts, BrokerEntry, ConsumerGroup, Evacuation, EvacuationKind, Reading, RestoreError,
    ShardLeader, State, Violation,
};
