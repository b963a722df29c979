//! The client of the placement center.
//!
#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

mod backoff;
pub mod balance;
pub mod broker;
mod cache;
mod client;
pub mod cluster;
mod consumer;
mod credential_files;
mod election;
mod endpoint;
mod error;
mod identity;
mod kv;
mod lease;
mod level;
mod lock;
mod login;
mod members;
mod options;
mod random;
pub mod registry;
mod retry;
mod watch;

pub use cache::{Cache, CacheContents};
pub use client::Client;
pub use consumer::{ConsumedShard, Consumer, Seek, ShardChanges, StartAt, Subscription};
pub use election::{Leadership, Observer};
pub use error::{Error, Outcome};
pub use kv::{
    Condition, Consistency, Deadline, Item, Operation, OperationResult, Pages, Pipeline, Put, Read,
    ResponseFuture, Txn, TxnResult,
};
pub use lease::Lease;
pub use lock::Lock;
pub use options::{Options, Tls};
pub use tonic::Code;
pub use watch::{Change, Watch, WatchEvent, Watcher};

/// Parts of the client for `placement-ctl`, which chooses members in order and also talks HTTP and to etcd. Not public
/// API.
#[doc(hidden)]
pub mod connection {
    pub use crate::endpoint::Address;
    pub use crate::login::Login;
    pub use crate::options::{connector, tls_config};
    pub use crate::retry::wants_login;
}

/// Compiles the examples in `docs/reference/client.md`.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/reference/client.md")]
pub struct Documentation;
