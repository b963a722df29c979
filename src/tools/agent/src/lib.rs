//! `placement-agent`: a sidecar that is the broker toward the center and drives an unmodified program through hooks.
//! `docs/reference/agent.md` is its manual.
//!
//! Three rules keep two programs from leading one shard:
//!
//! 1. A shard counts as led from before its `lead` hook starts until its `stop` hook has succeeded (`core`).
//! 2. The center learns that a shard was given up only when it no longer counts as led, or the program is frozen.
//! 3. While any shard counts as led, a separate process kills or freezes the program when the lease ends (`guard`).
//!
//! `core` makes the decisions. `session` feeds it and carries them out, and `lifecycle` starts one session after
//! another.
//!
//! The shards are driven on one thread, so state does not change between two `await`s. What keeps the lease never waits
//! for that thread: the client's heartbeats run on the runtime's workers, and `lease` passes renewals on to the guards.

#![cfg(target_os = "linux")]

mod cli;
mod config;

mod leftovers;
mod lifecycle;
mod scratch;
mod session;
mod signals;

mod assignment;
mod core;
mod reports;
mod slot;

mod endpoint;
mod fleet;
mod group_settings;
mod health;
mod lease;
mod load;
mod meter;
mod ports;
mod program;
mod records;
mod redis;
mod saving;
mod status;

mod guard;
mod hook;
mod pacing;
mod process;
mod values;

mod backoff;
mod clock;
mod error;
mod logger;

pub use cli::run;
