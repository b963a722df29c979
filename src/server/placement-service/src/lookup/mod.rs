//! Which shard has a key, and who leads it.

pub mod following;
pub(crate) mod grpc;
pub(crate) mod http;
pub mod service;
pub mod subscription;
