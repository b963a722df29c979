//! Consumer groups: their members and their offsets.

pub mod groups;
pub(crate) mod grpc;
pub(crate) mod http;
pub mod offsets;
pub mod service;
