//! Tests over real sockets, against an in-process member.

pub(crate) mod grpc;
pub(crate) mod http;
mod moves;
mod offsets;
mod status;
