//! The key-value store's APIs: etcd's KV service, the native service and REST. The semantics are in `state::kv`.

mod admission;
pub(crate) mod compaction;
pub mod grpc;
pub(crate) mod http;
pub(crate) mod metrics;
pub mod native;
pub(crate) mod service;
pub mod skip;

#[cfg(test)]
mod tests;
