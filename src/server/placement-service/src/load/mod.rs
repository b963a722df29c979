//! The measured load of a cluster.

pub(crate) mod grpc;
pub(crate) mod http;
pub mod service;
