//! `placement-agent`: a sidecar that is the broker toward the center and drives an unmodified program through hooks.
//! `docs/agent.md` is its manual.
//!
//! Three rules keep two programs from leading one shard:
//!
//! 1. A shard counts as led from before its `lead` hook starts until its `stop` hook has succeeded (`slot`).
//! 2. The center learns that a change was applied only when no shard that the change took away counts as led
//!    (`session`).
//! 3. While any shard counts as led, a separate process kills the program when the lease ends (`guard`).
//!
//! Everything here runs on one thread, so state does not change between two `await`s. Only the client's heartbeats and
//! watch run on another.

mod cli;
mod config;

mod lifecycle;
mod session;

mod assignment;
mod isr;
mod reports;
mod shard;
mod slot;

mod endpoint;
mod lease;
mod load;
mod records;
mod status;

mod guard;
mod hook;
mod process;
mod values;

mod backoff;
mod error;
mod logger;

pub use cli::run;
