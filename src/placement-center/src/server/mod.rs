//! The listeners and what every request passes through. Knows no feature: `node` registers their services and routes.

pub mod http;
pub mod origin;
pub mod etcd;
pub(crate) mod gateway;
pub mod grpc;


#[cfg(test)]
pub(crate) mod tests;
