//! Clusters of brokers: their limits, their settings, and the watch of their state.

pub(crate) mod grpc;
pub(crate) mod http;
pub mod service;
pub(crate) mod watch;
