//! Deterministic simulation of whole clusters: the core and the state machine of the product, on a virtual
//! clock, network and disk, on one thread, by seed. The same seed gives the same run, byte for byte.
//!
//! * [`simulate`] runs one seed under faults and says which rule broke, if one did.
//! * [`Mutant`] plants a bug in what the driver does, to see that the checkers find it.
//! * Clients read, write, hold leases and watch, through whichever member they reach. Others coordinate: they take
//!   names and locks, join groups, offer services, count, gather, and follow the registry.
//! * [`Counters`] tell which faults really took effect.
//!
//! [`linear`] and [`watches`] check what clients saw, of a simulation or of real processes.
//!
//! The core, the identity of a node, the state machine, the reckoning of leases, the registry and the hub of the
//! watches are those of the product. The driver is not, nor are its threads: `node` does by itself what they do, in the
//! same order, and what it does otherwise is not tested here. Of tokio, sockets, RocksDB and the services of clients
//! nothing runs.

mod counters;
mod mutant;
mod options;
mod queue;
mod rng;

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
pub use rng::Dice;
pub use simulation::{Outcome, Plan, simulate};
