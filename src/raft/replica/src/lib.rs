//! Runs a `consensus` group over real network connections.
//!
//! - [`Replica`] is a complete member: it opens its data directory, starts the group and connects it. Give it a
//!   [`consensus::StateMachine`], then submit commands, read the state and follow changes on any member.
//!   `example/replicated_counter.rs` runs three in one process.
//! - [`wire()`] and [`peer::Transport`] are its building blocks, for programs that assemble a member themselves, as the
//!   placement center does for dynamic membership, TLS and its own peer requests.
//!
//! Members talk gRPC, and authenticate each other with the [`ClusterToken`].

#![warn(missing_docs)]

mod replica;

mod host;
mod notifying;
mod outcome;

mod wire;

mod accept_errors;
mod encryption;
pub mod guests;
mod identity;
pub mod peer;
mod socket;
mod token;

pub use accept_errors::accept_failed;
pub use encryption::{Encryption, Revocation, Securing, TlsMismatch};
pub use identity::cluster_id;
pub use replica::{Options, Replica, StartError};
pub use socket::{ReadHalf, Socket, WriteHalf, prepare};
pub use token::ClusterToken;
pub use wire::{Wire, wire};
