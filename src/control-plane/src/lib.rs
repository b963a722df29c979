//! The server's administration, monitoring and registry. The quick build does not optimize them.

#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod auth;
pub mod clock;
pub mod dns;
pub mod logging;
pub mod maintenance;
pub mod members;
pub mod monitoring;
pub mod placement;
pub mod registry;

use std::sync::Arc;

data_path::grpc_adapter!();
data_path::http_adapter!();
