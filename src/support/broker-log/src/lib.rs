//! The storage of the broker library `placement-broker`: records, batches, the trait [`Log`] and its implementation in
//! files. It knows nothing of replication.
//!
//! Applications use the items at the root of this crate, which `placement-broker` re-exports as its public API. Their
//! hidden members and the other modules serve that crate alone, and may change in any release.

#![warn(missing_docs)]

pub mod auxiliary;
pub mod batch;
pub mod clock;
pub mod compaction;
pub mod conformance;
mod file_log;
pub mod mutation;
pub mod pool;
pub mod private;
pub mod producer_table;
pub mod storage;

use protocol::placement::v1::ShardId;

pub use batch::{Appended, NewBatch, Sequence, StoredBatch};
pub use compaction::CompactionMarks;
pub use file_log::{FileLog, SplitManifest, WriteOnce};
pub use producer_table::ProducerTable;
pub use storage::{Directory, Extent, Log, ReadJob, Record, Retention, SyncJob};

/// The most bytes in one append, with 24 counted for each record's header.
pub const APPEND_BYTES_MAX: usize = 32 << 20;

/// How many of each producer's latest batches a shard recognizes when they are repeated.
pub const BATCHES_IN_FLIGHT_MAX: usize = 5;
