//! Durable ordered key-value storage in named column families, on RocksDB or on an in-memory engine with fault
//! injection. There are two narrow interfaces:
//!
//! - [`LogStore`]: the Raft log, with numbered records and a few named values. Any write can be synced.
//! - [`StateStore`]: column families that change only through an [`ApplyBatch`], which stores the applied index
//!   atomically with the change. Not synced: it is replayed from the log.
//!
//! [`DataDir`] is the directory that holds both, with its lock, format version and identity file. [`MemoryDisk`] is its
//! in-memory equivalent for tests and simulation.
//!
//! This crate knows nothing about Raft messages, protobuf or the meaning of keys.

#![warn(missing_docs)]

mod cursor;
mod data_dir;
mod engine;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod log_store;
mod read;
mod state;

pub use cursor::Cursor;
pub use data_dir::{
    DataDir, FORMAT_BASE, FORMAT_MAX, FORMAT_MIN, Identity, Marker, OpenOptions, Stores, Watermark,
};
pub use engine::{Crash, Fault, Loss, MemoryDisk, memory_stores};
pub use error::{EngineError, Error, Result};
pub use log_store::{LogStore, LogWrite, Record};
pub use read::{Family, Order, Read};
pub use state::{
    Applied, ApplyBatch, CHUNK_BYTES, CHUNK_BYTES_MAX, Snapshot, SnapshotChunks, SnapshotSequence,
    SnapshotStage, StagedSnapshot, StateStore, StateWriter, View, is_last_chunk,
};
