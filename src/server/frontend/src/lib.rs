//! The path that every request takes, and the store's features. This crate is optimized in every build.
//!
//! A feature has a service, which validates requests and builds commands, under `grpc` and `http` adapters that only
//! decode and encode. Services reach the replicated state through [`raft`]. [`server`] knows no feature.
//!
//! An `async fn` or a generic function is compiled with its caller, so hot code leaves this crate only boxed.

pub mod audit;
pub mod auth;
pub mod concurrency;
pub mod error;
pub mod kv;
pub mod lease;
pub mod members;
pub mod memory;
pub mod metrics;
pub mod raft;
pub mod routes;
pub mod server;
pub mod tls;
pub mod watch;

use std::sync::Arc;

grpc_adapter!();
http_adapter!();

/// The version of this product.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
