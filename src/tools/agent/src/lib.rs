//! `placement-agent`: a sidecar that is the broker toward the center and drives an unmodified program through hooks.
//! `docs/reference/agent.md` is its manual.
//!
//! Three rules keep two programs from leading one shard:
//!
//! 1. A shard counts as led from before its `lead` hook starts until its `stop` hook has succeeded (`core`).
//! 2. The center learns that a shard was given up only when it no longer counts as led, or the program is frozen.
//! 3. While any shard counts as led, a separate process kills or freezes the program when the lease ends (`guard`).
//!
//! Each module may use those below it, which `tests/tidy` checks:
//!
//! | Module | Responsibility |
//! |---|---|
//! | `cli`, `lifecycle` | Start one session after another. |
//! | `servers` | Answer on the agent's own ports. |
//! | `session` | Feeds the core for one registration, and carries out its decisions. |
//! | `config` | Reads the agent's file, and builds the driver. |
//! | `redis` | The driver for Redis. The layers above reach it through `Driver`. |
//! | `system` | Processes, guards and signals. |
//! | `core` | Makes the decisions, without I/O. |
//! | `model` | Plain data. |
//!
//! The shards are driven on one thread, so state does not change between two `await`s. What keeps the lease never waits
//! for that thread: the client's heartbeats run on the runtime's workers, and `lease` passes renewals on to the guards.

#![cfg(target_os = "linux")]

mod cli;
mod config;
mod core;
mod lifecycle;
mod model;
mod redis;
mod servers;
mod session;
mod system;

pub use cli::run;
