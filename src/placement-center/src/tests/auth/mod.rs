//! Tests over real sockets, against an in-process member.

mod grpc;
pub(crate) mod http;
mod teams;
