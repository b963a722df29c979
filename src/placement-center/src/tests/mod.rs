//! Tests of each feature's APIs, against a member in this process.

pub(crate) mod auth;
pub(crate) mod concurrency;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod maintenance;
pub(crate) mod members;
pub(crate) mod memory;
pub(crate) mod monitoring;
pub(crate) mod placement;
pub(crate) mod registry;
pub(crate) mod server;
pub(crate) mod watch;
