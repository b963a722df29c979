//! Leases: their APIs, and the controller on the Raft leader that renews and expires them.

pub mod controller;
pub mod grpc;
pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod service;

#[cfg(test)]
mod tests;
