//! Networking shared by the programs and the Rust client: name lookups, TCP connections, gRPC channels,
//! certificate validation with its error messages, and the format of metrics.

mod accept;
pub mod backoff;
mod channel;
mod dial;
mod host;
pub mod prometheus;
pub mod tls;

pub use accept::serve;
pub use channel::{Connector, Renewal};
pub use dial::{connect, lookup};
pub use host::cannot_be_rebound;
pub use rustls::ClientConfig;
