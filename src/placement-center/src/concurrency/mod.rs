//! etcd's Lock and Election services, which are built on keys, leases and watches.

pub(crate) mod grpc;
pub(crate) mod service;

#[cfg(test)]
mod tests;
