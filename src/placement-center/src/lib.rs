//! The server, with one module per feature.
//!
//! A feature has a service, which validates requests and builds commands, under `grpc` and `http` adapters that only
//! decode and encode. Services reach the replicated state through [`raft`]. [`server`] holds the listeners and knows no
//! feature; [`node`] builds the services and registers them.

pub mod config;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod metrics;
pub mod node;
pub mod tls;
pub mod clock;
pub mod logging;
pub mod audit;
pub mod members;
pub mod error;
pub mod raft;
pub mod auth;
pub mod kv;
pub mod watch;
pub mod lease;
pub mod maintenance;
pub mod concurrency;
pub mod placement;
pub mod registry;
pub mod monitoring;
pub mod server;
#[cfg(test)]
pub(crate) mod testing;
