//! Generators of malformed gRPC messages, HTTP/2 byte streams and HTTP/1.1 requests.

pub mod frames;
pub mod grpc;
pub mod http1;
