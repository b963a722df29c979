//! Names, locks, services, counters, broadcasts and rolling restarts. The rules are in the crate `registry`.

pub mod controller;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod service;

#[cfg(test)]
mod tests;
