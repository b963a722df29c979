//! Compaction by key: what an application supplies, and the [pass](Pass) over one log. The core decides when a pass
//! runs.

mod key_map;
mod pass;
mod piece;
mod runs;
mod spill;
#[cfg(test)]
mod tests;

use std::io;

use bytes::Bytes;

pub(crate) use self::pass::{Next, Pass};
#[cfg(test)]
pub(crate) use self::spill::scratch_in_memory;
pub(crate) use self::spill::{OpenScratch, Scratch};
use crate::StoredBatch;

/// Tells the library the keys of a shard's records. See [`Options::compactor`](crate::Options::compactor).
///
/// The methods run on a background thread, and must give the same answers on every broker. An error or a panic removes
/// no record of that batch, stops the compaction of its shard, and shows in the cluster's health.
pub trait Compactor: Send + Sync + 'static {
    /// The records that `batch` still has, in the order of their offsets. `batch` is never a
    /// [gap](StoredBatch::is_gap).
    ///
    /// For a batch with one value for each offset, go through [`StoredBatch::entries`].
    fn keys(&self, batch: &StoredBatch) -> io::Result<Vec<RecordKey>>;

    /// The value of an [opaque](crate::NewBatch::opaque) batch without all records but those at `offsets`, of which
    /// there is at least one. They keep their offsets, which the library checks with [`Compactor::keys`]. A broker
    /// without opaque batches needs no such method.
    fn retain(&self, _batch: &StoredBatch, _offsets: &[u64]) -> io::Result<Bytes> {
        let cause = "an opaque batch needs `Compactor::retain`";
        Err(io::Error::new(io::ErrorKind::Unsupported, cause))
    }
}

/// The offset and the key of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordKey {
    offset: u64,
    key: Option<Bytes>,
    is_tombstone: bool,
}

impl RecordKey {
    /// A record that sets `key`. It stays until a later record has the same key.
    pub fn value(offset: u64, key: impl Into<Bytes>) -> RecordKey {
        RecordKey {
            key: Some(key.into()),
            ..RecordKey::keyless(offset)
        }
    }

    /// A record that deletes `key`. It replaces the earlier ones, and goes itself after the tombstones' lifetime.
    pub fn tombstone(offset: u64, key: impl Into<Bytes>) -> RecordKey {
        RecordKey {
            is_tombstone: true,
            ..RecordKey::value(offset, key)
        }
    }

    /// A record without a key, which compaction never removes.
    pub fn keyless(offset: u64) -> RecordKey {
        RecordKey {
            offset,
            key: None,
            is_tombstone: false,
        }
    }
}
