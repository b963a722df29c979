//! The server's administration, monitoring and registry.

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
