//! Placement of shards on brokers: its APIs, and the controller on the Raft leader. The rules are in `scheduler`.

pub mod controller;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod service;

#[cfg(test)]
pub(crate) mod tests;
