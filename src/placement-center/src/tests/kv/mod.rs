//! Tests over real sockets, against an in-process member.

mod attributes;
mod grpc;
mod http;
mod native;
mod pipeline;
mod range_stream;
