//! Tests over real sockets, against an in-process member.

pub(crate) mod http;
mod moves;
pub(crate) mod grpc;

