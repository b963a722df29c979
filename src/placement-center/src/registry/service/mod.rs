//! Registry operations shared by gRPC and REST.

pub(crate) mod audit;
mod calls;
pub(crate) mod claims;
pub(crate) mod filter;
pub(crate) mod translate;

