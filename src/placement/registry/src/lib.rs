//! Coordination state for the processes of a cluster: names, locks, services, counters, broadcasts and rolling
//! restarts. Deterministic: no clock, randomness or threads.
//!
//! Applying a [`Command`] returns an [`Outcome`] with a [`Reply`] and the resulting [`Event`]s. Entries end with their
//! owner, a broker session or a lease; the caller reports such an end while applying the log entry that caused it.

pub mod entity;
pub mod health;
pub mod invariants;

mod apply;
mod command;
pub mod mutation;
mod reply;
mod state;
#[cfg(test)]
mod tests;
pub mod trailing;

pub use apply::{CommandContext, TIMEOUT_MAX};
pub use command::*;
pub use reply::{Event, Outcome, Rejection, Reply};
pub use state::{Counters, RestoreError, State};
