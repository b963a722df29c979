//! Tests over real sockets, against an in-process member.

mod grpc;
mod http;
