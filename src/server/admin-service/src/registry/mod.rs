//! Names, locks, services, counters, broadcasts and rolling restarts. The rules are in the crate `registry`.

pub mod controller;
pub mod grpc;
pub mod http;
pub mod metrics;
pub mod service;
