//! The state store: column families that change only through an [`ApplyBatch`]. Every commit stores the applied
//! position in the same atomic batch, so the position on disk matches the data after any crash.

mod batch;
mod chunk;
mod overlay;
mod sequence;
mod snapshot;
mod stage;
mod state_dir;
mod view;

pub use batch::{ApplyBatch, StateWriter};
pub use chunk::{CHUNK_BYTES, CHUNK_BYTES_MAX, is_last_chunk};
pub use sequence::SnapshotSequence;
pub use snapshot::{Snapshot, SnapshotChunks};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use stage::fuzz_chunks;
pub use stage::{SnapshotStage, StagedSnapshot};
pub(crate) use state_dir::StateDir;
pub use view::View;

use crate::data_dir::FormatFile;
use crate::engine::{Engine, EngineView};
use crate::{Error, FORMAT_MIN, Family, Order, Result};
use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use view::ViewCache;

/// Reserved column family for the applied position, the membership and the data format.
pub(crate) const APPLIED_FAMILY: Family = Family("applied");
const POSITION_KEY: &[u8] = b"position";
const CONF_STATE_KEY: &[u8] = b"conf_state";
/// One byte; absent in a state of the first format. Stored here so that snapshots and backups carry it.
const FORMAT_KEY: &[u8] = b"format";

/// Position of the state in the log, stored in the same batch as the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// Log index of the newest applied record; 0 before the first.
    pub index: u64,
    /// Term of that record.
    pub term: u64,
    /// Hash over everything applied so far; equal on every node at the same index.
    pub chain_hash: u64,
}

impl Applied {
    const BYTES: usize = 24;

    fn encode(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.index.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.term.to_be_bytes());
        bytes[16..].copy_from_slice(&self.chain_hash.to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Applied> {
        let Ok(bytes) = <[u8; Self::BYTES]>::try_from(bytes) else {
            return Err(Error::Corrupt(format!(
                "the applied position has {} bytes instead of {}",
                bytes.len(),
                Self::BYTES
            )));
        };
        let number = |at: usize| {
            let word = bytes[at..at + 8].try_into();
            u64::from_be_bytes(word.expect("the slice has eight bytes"))
        };
        Ok(Applied {
            index: number(0),
            term: number(8),
            chain_hash: number(16),
        })
    }
}

/// The read side of the state. Cheap to clone.
#[derive(Clone)]
pub struct StateStore {
    shared: Arc<Shared>,
}

struct Shared {
    /// The current state. Installing a snapshot replaces it entirely.
    engine: ArcSwap<Engine>,
    views: ViewCache,
    applied: Mutex<Applied>,
    state_dir: StateDir,
    format_file: Arc<FormatFile>,
    families: Vec<Family>,
    /// The generation in use.
    generation: AtomicU64,
    /// Set while a snapshot is being staged: one at a time.
    staging: AtomicBool,
}

impl StateStore {
    /// Opens a state generation and removes all others. Returns the store, its only writer, and the membership stored
    /// with the position. `families` is `data_families` plus the store's own.
    pub(crate) fn open(
        state_dir: StateDir,
        generation: u64,
        families: &[Family],
        data_families: &[Family],
        format_file: Arc<FormatFile>,
    ) -> Result<(StateStore, StateWriter, Option<Bytes>)> {
        state_dir.remove_others(generation)?;
        let engine = Arc::new(state_dir.open(generation, families)?);
        state_dir.set_current(generation);
        // Corrects a FORMAT file that was edited, or restored from an older copy.
        format_file.raise(stored_format(&engine.latest())?)?;
        let (position, conf_state) = position(&engine.latest())?;
        let applied = match position {
            Some(applied) => applied,
            None if generation > 0 => {
                return Err(Error::Corrupt(format!(
                    "state {generation} came with a snapshot, but its applied position is missing"
                )));
            }
            None => {
                refuse_data_without_position(&engine.latest(), data_families)?;
                Applied::default()
            }
        };
        let store = StateStore {
            shared: Arc::new(Shared {
                engine: ArcSwap::new(Arc::clone(&engine)),
                views: ViewCache::default(),
                applied: Mutex::new(applied),
                state_dir,
                format_file,
                families: families.to_vec(),
                generation: AtomicU64::new(generation),
                staging: AtomicBool::new(false),
            }),
        };
        let writer = StateWriter::new(store.clone(), engine);
        Ok((store, writer, conf_state))
    }

    /// Position of the newest committed batch.
    pub fn applied(&self) -> Applied {
        *self.applied_slot()
    }

    /// The data format of the committed state, which is the same on all members at the same applied index.
    pub fn format(&self) -> Result<u8> {
        stored_format(&self.engine().latest())
    }

    /// The data format of the whole directory, which a binary must support to open it. Above
    /// [`format`](Self::format) if a record of the log needs more, and that record was not applied.
    pub fn directory_format(&self) -> u8 {
        self.shared.format_file.format()
    }

    /// Whether the data directory is marked as new. Its format is then raised without a warning.
    pub fn is_directory_new(&self) -> bool {
        self.shared.format_file.is_new()
    }

    /// Durably marks the data directory as new, or removes the mark.
    pub fn set_directory_new(&self, is_new: bool) -> Result<()> {
        self.shared.format_file.set_new(is_new)
    }

    /// The applied index that would survive a crash now. The log must be kept from there on.
    pub fn flushed_index(&self) -> Result<u64> {
        let row = self.engine().get_flushed(APPLIED_FAMILY, POSITION_KEY)?;
        Ok(match row {
            Some(bytes) => Applied::decode(&bytes)?.index,
            None => 0,
        })
    }

    /// A consistent snapshot of all column families, with everything committed before the call. Keep it short-lived,
    /// because it pins deleted data. Almost free while there are no writes.
    pub fn view(&self) -> View {
        self.shared.views.view(|| self.engine())
    }

    /// Freezes the whole state at one applied position, for sending to another member. Cheap, but pins deleted data
    /// until it is dropped.
    pub fn snapshot(&self) -> Result<Snapshot> {
        Snapshot::take(self)
    }

    /// Opens a staging area for a snapshot from another member. Only one may exist at a time.
    pub fn stage(&self) -> Result<SnapshotStage> {
        SnapshotStage::open(self)
    }

    /// Makes everything committed so far durable, atomically across column families. Blocks. After a failure, the store
    /// accepts no more writes.
    pub fn flush(&self) -> Result<()> {
        self.engine().flush()
    }

    /// Hard-linked copy of the whole state into the new directory `directory`, whose parent exists.
    pub fn checkpoint(&self, directory: &Path) -> Result<()> {
        self.engine().checkpoint(directory)
    }

    /// Reclaims the disk space of deleted data until done or `keep_going` returns false. Blocks, but reads and writes
    /// continue meanwhile. If the disk is too full to rewrite some files, it does the rest and then fails.
    pub fn reclaim(&self, keep_going: impl Fn() -> bool) -> Result<()> {
        self.engine().reclaim(&keep_going)
    }

    /// Describes the first checksum failure that any read of this state has met. A snapshot that replaces the state
    /// clears it.
    pub fn corruption(&self) -> Option<String> {
        self.engine().corruption().map(str::to_owned)
    }

    /// Bytes on disk, including what compaction has yet to reclaim.
    pub fn disk_bytes(&self) -> Result<u64> {
        self.engine().disk_bytes()
    }

    fn engine(&self) -> Arc<Engine> {
        self.shared.engine.load_full()
    }

    fn applied_slot(&self) -> MutexGuard<'_, Applied> {
        // Guards a plain copy, so a panic cannot leave it inconsistent.
        self.shared.applied.lock()
    }
}

/// Rejects data without an applied position: replay would not know where to start.
fn refuse_data_without_position(latest: &EngineView<'_>, families: &[Family]) -> Result<()> {
    for family in families {
        let cursor = latest.scan(*family, &[], None, Order::Forward)?;
        if cursor.entry().is_some() {
            return Err(Error::Corrupt(format!(
                "column family {} holds data, but the applied position is missing",
                family.0
            )));
        }
    }
    Ok(())
}

/// Reads the stored applied position and membership.
fn position(latest: &EngineView<'_>) -> Result<(Option<Applied>, Option<Bytes>)> {
    let applied = match latest.get(APPLIED_FAMILY, POSITION_KEY)? {
        Some(bytes) => Some(Applied::decode(&bytes)?),
        None => None,
    };
    Ok((applied, latest.get(APPLIED_FAMILY, CONF_STATE_KEY)?))
}

fn stored_format(view: &EngineView<'_>) -> Result<u8> {
    match view.get(APPLIED_FAMILY, FORMAT_KEY)?.as_deref() {
        None => Ok(FORMAT_MIN),
        Some(&[format]) if format > FORMAT_MIN => Ok(format),
        Some(_) => Err(Error::Corrupt("the data format of the state".to_owned())),
    }
}
