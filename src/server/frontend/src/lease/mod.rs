//! Leases: their APIs, and the controller on the Raft leader that renews and expires them.

pub mod controller;
pub mod grpc;
pub mod http;
pub mod metrics;
pub mod service;
