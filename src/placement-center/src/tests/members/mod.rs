//! Tests over real sockets, against an in-process member.

mod formats;
mod grpc;
mod http;
