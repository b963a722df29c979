//! Replication, failover and moves for a message broker. You write the protocol and, optionally, the storage.
//! A *group* is a topic, and a *shard* is one of its partitions.
//!
//! # A complete program
//!
//! This broker creates a topic, writes a record, reads it back, and runs until Ctrl-C. It needs a center, such as that
//! of `placement-ctl local start`, and the crate `tokio` with the feature `full`.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use placement_broker::client::Client;
//! use placement_broker::client::broker::Registration;
//! use placement_broker::client::cluster::{NewGroup, Policy, cluster};
//! use placement_broker::{Broker, Bytes, Error, FileLog, Options};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let center = Client::new(["127.0.0.1:8871"])?;
//!     // Broker 1 of the cluster `log:main`, with the address for its clients.
//!     let registration = Registration::new(cluster("log", "main"), 1)?.address("127.0.0.1:9301");
//!     let options = Options::new(registration, "data1").replication("127.0.0.1:9311");
//!     let (broker, running) = Broker::start(center, options, FileLog::open).await?;
//!
//!     // The default policy has three replicas, and so needs three brokers.
//!     let policy = || Policy { replicas: 1, ..Policy::default() };
//!     retry(|| broker.create_group(NewGroup::new("orders", 4).policy(policy()))).await?;
//!
//!     // The handlers of your protocol make these calls, each with a clone of `broker`.
//!     let shard = broker.shard_of("orders", "customer-7")?;
//!     let offset = retry(|| broker.append(shard, vec![Bytes::from("first order")])).await?;
//!     let batch = retry(|| broker.read(shard, offset, 1 << 20)).await?;
//!     println!("orders/{} has {:?} at {offset}", shard.number, batch.records[0].value);
//!
//!     Ok(running.until_signal().await?.finish()?)
//! }
//!
//! /// Repeats a call that was not applied and may succeed later. In a real broker, the clients do that.
//! async fn retry<T, F>(call: impl Fn() -> F) -> Result<T, Error>
//! where
//!     F: Future<Output = Result<T, Error>>,
//! {
//!     loop {
//!         match call().await {
//!             Err(error) if error.may_retry() => eprintln!("{error}"),
//!             result => return result,
//!         }
//!         tokio::time::sleep(Duration::from_millis(200)).await;
//!     }
//! }
//! ```
//!
//! To serve clients, pass a listener to [`Running::serve`], or a server of your own to [`Running::with_server`].
//! `docs/guides/build-a-broker.md` in the repository does that, and `example/tiny_broker.rs` is a broker behind HTTP.
//!
//! # Order, failure and cancellation
//!
//! Only a shard's leader appends and reads. Any other broker returns [`Error::NotLeader`], unless the call goes through
//! [`Broker::anywhere`]. To *cancel* a call is to drop its future, and a call is *cancel-safe* if that changes and
//! loses nothing.
//!
//! | Call | Order | After [`Error::OutcomeUnknown`] or a cancellation |
//! |---|---|---|
//! | [`Broker::append`] | None among concurrent calls | Some or all may be committed. A retry can duplicate them. |
//! | [`Broker::append_batch`] | That of its [`Sequence`], if any | All or nothing is committed. Repeat the sequence. |
//! | [`Broker::propose`] | As for a batch | As for a batch. |
//! | [`Appender::append`] | That of the calls | As for a batch. Later ones are committed only if this one is. |
//! | [`Anywhere::append`] | None among concurrent calls | All or nothing is committed, at most once. |
//! | [`Producer::send`] | By key, that of the first polls | The record may be committed, at most once. |
//! | [`Broker::read`], [`Broker::query`] | After all acknowledged writes | Nothing has changed. |
//!
//! [`Error::outcome`] says whether a write may have taken effect, and [`Error::may_retry`] whether to send it again.
//!
//! [`Log`] is the storage, [`StateMachine`] derives a state from a shard, a [`Compactor`] keeps the last record of each
//! key, [`Producer`] helps your clients, and [`core`] has the rules without the runtime.

#![warn(missing_docs)]

mod cause;
mod clock;
mod compaction;
pub mod core;
mod error;
#[cfg(feature = "flags")]
mod flags;
mod mutation;
mod pool;
mod port;
mod producer;
mod relay;
mod runtime;
mod state_machine;

use broker_log::{auxiliary, batch, producer_table, storage};

#[doc(inline)]
pub use broker_log::{
    APPEND_BYTES_MAX, Appended, BATCHES_IN_FLIGHT_MAX, CompactionMarks, Directory, Extent, FileLog,
    Log, NewBatch, ProducerTable, ReadJob, Record, Retention, Sequence, SplitManifest, StoredBatch,
    SyncJob, WriteOnce,
};
pub use bytes::Bytes;
pub use compaction::{Compactor, RecordKey};
pub use conventions::retention::Limit as RetentionLimit;
pub use error::Error;
#[cfg(feature = "flags")]
pub use flags::Flags;
#[cfg(feature = "flags")]
pub use host::duration::{DurationError, parse_duration};
pub use placement_client as client;
pub use placement_client::cluster::{IsrMember, ShardId};
pub use port::Port;
pub use producer::{Delivery, Producer, Written};
pub use runtime::{Anywhere, Appender, Broker, Exit, Options, Running};
pub use state_machine::{Snapshot, StateMachine, Wake};

pub use crate::core::Batch;

/// Tests for your implementations of [`Log`] and [`StateMachine`].
pub mod conformance {
    #[doc(inline)]
    pub use broker_log::conformance::check;

    pub use crate::state_machine::conformance::check_machine;
}

/// Compiles the examples of the guide.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guides/build-a-broker.md")]
#[doc = include_str!("../../../docs/guides/state-machines.md")]
#[doc = include_str!("../../../docs/guides/compaction.md")]
#[doc = include_str!("../../../docs/reference/broker-calls.md")]
#[doc = include_str!("../../../docs/reference/broker-storage.md")]
pub struct Guide;
