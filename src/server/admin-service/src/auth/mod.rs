//! The APIs that administer users and roles.

pub mod grpc;
pub mod http;
