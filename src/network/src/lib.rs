//! Networking shared by the server, `placement-ctl` and the Rust client: name lookups, TCP connections, gRPC channels,
//! and certificate validation with its error messages.

mod channel;
mod dial;
pub mod tls;

pub use channel::Connector;
pub use dial::{connect, lookup};
