//! Deterministic simulation of whole clusters. The production Raft core and state machine run on one thread with a
//! virtual clock, network and disk. The same seed gives the same run, byte for byte.
//!
//! * [`simulate`] runs one seed with fault injection and reports the first invariant violation.
//! * [`Mutant`] injects a bug into the driver, to verify that the checkers detect it.
//! * Clients read, write, hold leases and watch through any member they reach.
//! * With [`Plan::attributes`], keys also have deadlines and labels, and clients search, count and cache them.
//! * Other processes acquire names and locks, join services, use counters and barriers, or watch the registry.
//! * [`Counters`] report which faults took effect.
//!
//! [`linear`] and [`watches`] check client histories, from a simulation or from real processes.
//!
//! The Raft core, node identity, state machine, lease deadlines, registry and watch hub are production code. The driver
//! and its threads are not: `node` reimplements their steps in the same order, so any difference is untested here.
//! Tokio, sockets, RocksDB and the client services do not run.

mod counters;
mod mutant;
mod options;
mod queue;

mod model;
mod monitor;
mod ops;
mod owner;
mod peer;
mod trace;
mod watcher;
mod workload;

mod check;
mod network;
mod node;
mod simulation;
mod world;

pub mod linear;
pub mod watches;

pub use check::Violation;
pub use counters::{Count, Counters};
pub use mutant::Mutant;
pub use options::{DiskOptions, Fault, NetworkOptions, Options};
pub use queue::{MILLI, Micros, SECOND};
pub use simulation::{Outcome, Plan, simulate};
