//! The server's administration, monitoring and registry.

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
pub mod registry;

use std::sync::Arc;

frontend::grpc_adapter!();
frontend::http_adapter!();
