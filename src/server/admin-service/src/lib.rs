//! The server's administration, monitoring and registry, and the REST API of placement.
//!
//! The quick build does not optimize this crate. That is the only reason why the rest of placement is in
//! `placement-service`.

#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod auth;
pub mod dns;
pub mod logging;
pub mod maintenance;
pub mod members;
pub mod monitoring;
pub mod placement;
pub mod registry;

use std::sync::Arc;

frontend::grpc_adapter!();
frontend::http_adapter!();
