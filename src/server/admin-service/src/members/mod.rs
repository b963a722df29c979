//! Cluster administration: membership, leadership and member status. Any member accepts a request and forwards it to
//! the leader if needed.

pub mod audit;
mod audit_logs;
mod changes;
mod cluster;
pub mod formation;
pub mod grpc;
pub mod http;
mod integrity;
pub mod metrics;
mod progress;
pub mod promotion;
pub mod secret;
pub mod service;
mod wire;

pub use cluster::Cluster;
pub(crate) use cluster::describe_stall;
pub use frontend::members::*;
pub use progress::progress;
pub use wire::fuzz_admin_messages;
