//! Tests over real sockets, against an in-process member.

pub(crate) mod console;
mod fast_path;
mod gateway;
mod grpc;
mod http;
mod idle_connections;
mod openapi;
mod panics;
