//! Leases: their APIs, and the controller on the Raft leader that renews and expires them.

pub(crate) mod http;
pub(crate) mod metrics;
pub mod grpc;
mod service;
pub mod controller;


#[cfg(test)]
mod tests;
