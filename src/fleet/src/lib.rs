//! Placement of shards on brokers: its services, its gRPC API, and the controller on the Raft leader.
//! The state is in `placement-model`, and the rules are in `scheduler`.

#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod controller;
pub mod grpc;
pub mod metrics;
pub mod service;

use std::sync::Arc;

data_path::grpc_adapter!();
