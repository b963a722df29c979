//! What the server, `placement-ctl` and the Rust client share to reach each other: name lookups, TCP connections,
//! gRPC channels, and the rules and error messages for certificates.

mod channel;
mod dial;
pub mod tls;

pub use channel::Connector;
pub use dial::{connect, lookup};
