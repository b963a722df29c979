//! The key-value store's APIs: etcd's KV service, the native service and REST. The semantics are in `state::kv`.

pub(crate) mod http;
pub(crate) mod compaction;
pub mod grpc;
pub(crate) mod service;
pub mod fence;
pub mod native;
pub mod skip;


#[cfg(test)]
mod tests;
