//! etcd's Lock and Election services, which are built on keys, leases and watches.

pub mod grpc;
pub mod service;
