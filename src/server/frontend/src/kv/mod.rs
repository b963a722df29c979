//! The key-value store's APIs: etcd's KV service, the native service and REST. The semantics are in
//! `state_machine::kv`.

mod admission;
mod audit;
pub mod compaction;
pub mod expiry;
pub mod grpc;
pub mod http;
pub mod metrics;
pub mod native;
pub mod service;
pub mod skip;
