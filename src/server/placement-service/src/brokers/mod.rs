//! Brokers: their registration, their heartbeats, and what administrators do with them.

pub(crate) mod clashes;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod ownership;
pub mod registration;
pub mod service;
