//! Tests over real sockets, against an in-process member.

mod http;
mod grpc;

