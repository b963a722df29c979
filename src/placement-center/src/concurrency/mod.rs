//! etcd's Lock and Election services, which are built on keys, leases and watches.

mod service;
pub(crate) mod grpc;


#[cfg(test)]
mod tests;
