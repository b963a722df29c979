//! The replicated state machine: keys, leases, users, members, placement and the registry, and the watches on them.
//!
//! Commands from the Raft log change the state through [`machine`]. Each feature has a store, which the apply thread
//! writes, and a reader, which other threads share. This crate has no sockets, TLS or HTTP.

pub mod auth;
pub mod bump;
pub mod integrity;
pub mod kv;
pub mod lease;
pub mod machine;
pub mod members;
pub mod mutation;
pub mod placement;
pub mod registry;
pub mod versioned;
pub mod watch;
