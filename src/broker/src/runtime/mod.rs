//! The broker on tokio. One thread of its own runs the core, the log and the replication, so that a log that blocks
//! delays neither the heartbeats nor the caller's tasks.

// The modules form layers, lowest first. None imports from a higher layer, which `tests/tidy` checks.
mod log_target;

// The thread that owns the core.
mod driver;

// The connections between brokers.
mod transport;

// The calls of `Broker`.
mod api;

// The start, which wires the layers together, the background tasks and the shutdown.
mod lifecycle;

pub use api::{Anywhere, Appender, Broker};
#[cfg(test)]
pub(crate) use lifecycle::options::SHUTDOWN_TIMEOUT;
pub use lifecycle::{Exit, Options, Running};
