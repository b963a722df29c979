//! The product: state machines, services, HTTP, node assembly.
pub mod admin;
pub mod auth;
pub mod backup;
pub mod config;
pub mod coordination;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod http;
pub mod integrity;
pub mod kv;
pub mod lease;
pub mod machine;
pub mod members;
pub mod metrics;
#[cfg(feature = "mutants")]
pub mod mutation;
pub mod node;
pub mod origin;
pub mod placement;
pub mod service;
pub mod tls;
pub mod versioned;
pub mod watch;

// Peer connections, which are independent of the state machine.
pub(crate) use replica::{guests, peer};
