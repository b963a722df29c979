//! Single shards: their leaders, their replicas' reports, their splits and their recovery.

pub(crate) mod counts;
pub mod elastic;
pub(crate) mod grpc;
pub(crate) mod http;
pub mod problems;
pub mod readiness;
pub mod recovery;
pub mod service;
