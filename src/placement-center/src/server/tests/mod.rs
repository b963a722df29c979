//! Tests over real sockets, against an in-process member.

pub(crate) mod console;
mod http;
mod gateway;
mod idle_connections;
mod grpc;

