//! The server, with one module per feature.
//!
//! A feature has a service, which validates requests and builds commands, under `grpc` and `http` adapters that only
//! decode and encode. Services reach the replicated state through [`raft`]. [`server`] holds the listeners and knows no
//! feature; [`node`] builds the services and registers them.

pub mod audit;
pub mod auth;
pub mod clock;
mod concurrency;
pub mod config;
mod dns;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod kv;
mod lease;
pub mod logging;
pub mod maintenance;
pub mod members;
mod memory;
mod metrics;
pub mod monitoring;
pub mod node;
mod placement;
mod raft;
mod registry;
mod server;
pub mod set;
pub mod tls;
mod watch;
/// The version of this product.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

#[cfg(test)]
pub(crate) mod testing;
