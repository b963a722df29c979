//! Watches: ordered delivery of key changes from any uncompacted revision.
//!
//! The apply thread appends each batch's events to the bounded [`RevisionBuffer`]. It never waits for a watcher
//! and does no watch work while there are none. A single task, the [`run`] loop of the [`Hub`], owns all watchers,
//! matches events to them and fills each stream's bounded outbox. A watcher whose outbox is full falls behind, and
//! catches up from memory or the store once its stream drains. A slow stream therefore costs bounded memory and delays
//! no other.
//!
//! The wire protocol is in the server's `watch` module.

mod catch_up;
mod core;
mod dispatcher;
mod hub;
mod index;
mod metrics;
mod outbox;
mod reader;
mod recent;
mod run;
mod signals;
pub mod simulation;
mod spec;
mod tuning;

pub use core::{Limits, ListRequest, StreamId, WatcherList, WatcherView};
pub use hub::{Hub, Parts, Subscription};
pub use metrics::WatchMetrics;
pub use outbox::{Batch, Cause, End, Meter, Notice, Oversized};
pub use reader::{Update, Watch, WatchError};
pub use recent::RevisionBuffer;
pub use run::{Runner, follow_leader};
pub use spec::{Keys, Rejection, Spec};
pub use tuning::Tuning;

#[cfg(test)]
mod tests;
