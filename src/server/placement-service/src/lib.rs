//! The server's side of placement: its services, its gRPC API, and the tasks that drive `controller` on the Raft leader.
//!
//! Its REST API is in `admin-service`, only because the quick build optimizes this crate, whose work grows with the
//! fleet, and not that one.

#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod controller;
pub mod grpc;
pub mod metrics;
pub mod service;

use std::sync::Arc;

frontend::grpc_adapter!();
