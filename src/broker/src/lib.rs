//! Replication, failover and moves for a message broker. You write the protocol and, optionally, the storage.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use placement_broker::client::{Client, broker::Registration, cluster::cluster};
//! use placement_broker::{Broker, FileLog, Options};
//!
//! let center = Client::new(["127.0.0.1:8871"])?;
//! let registration = Registration::new(cluster("log", "main"), 1)?.address("10.0.0.1:9092");
//! let options = Options::new(registration, "/var/lib/broker").replication("10.0.0.1:9093");
//! let (broker, running) = Broker::start(center, options, FileLog::open).await?;
//! tokio::spawn(async move {
//!     // Your protocol's handlers:
//!     let shard = broker.shard_of("orders", b"customer-7")?;
//!     let offset = broker.append(shard, vec!["a record".into()]).await?;
//!     broker.read(shard, offset, 1 << 20).await
//! });
//! running.until_signal().await?.finish()?;
//! # Ok(())
//! # }
//! ```
//!
//! A *group* is a topic, and a *shard* one of its partitions. [`Log`] is the storage, [`Producer`] helps your clients,
//! and [`core`] has the rules without the runtime. `docs/guides/build-a-broker.md` walks through a complete broker.

mod batch;
mod clock;
pub mod conformance;
pub mod core;
mod error;
mod file_log;
mod producer;
mod producer_table;
mod runtime;
mod state_machine;
mod storage;

pub use batch::{Appended, NewBatch, Sequence, StoredBatch};
pub use bytes::Bytes;
pub use error::Error;
pub use file_log::FileLog;
pub use input::retention::Limit as RetentionLimit;
pub use placement_client as client;
pub use placement_client::cluster::ShardId;
pub use producer::{Delivery, Producer, Written};
pub use producer_table::ProducerTable;
pub use runtime::{Appender, Broker, Exit, Options, Running};
pub use state_machine::{Snapshot, StateMachine};
pub use storage::{Directory, Extent, Log, ReadJob, Record, Retention, SyncJob};

pub use crate::core::Batch;

/// The most bytes in one append, with 24 counted for each record's header.
pub const APPEND_BYTES_MAX: usize = 32 << 20;

/// A shard recognizes the repeats of this many last batches of each producer.
pub const BATCHES_IN_FLIGHT_MAX: usize = 5;

/// Compiles the examples of the guide.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guides/build-a-broker.md")]
#[doc = include_str!("../../../docs/guides/state-machines.md")]
#[doc = include_str!("../../../docs/reference/broker-library.md")]
pub struct Guide;
