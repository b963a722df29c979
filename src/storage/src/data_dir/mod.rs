//! The data directory: its lock, format version, identity and two databases. Layout:
//!
//! ```text
//! LOCK       held exclusively while a process uses the directory
//! FORMAT     the newest data format that the directory may hold (see `format`)
//! NEW        exists until a new member has the format of its cluster
//! identity   cluster, node, and the log watermark (see `identity`)
//! raft/      the log; `raft/SYNCED` names its last synced write (see `log_store::stamp`)
//! state/     the state; `state-N/` once a snapshot has replaced it, with N stored in the log
//! ```

pub(crate) mod files;
mod format;
mod identity;
mod marker;

pub(crate) use format::FormatFile;
pub use format::{FORMAT_BASE, FORMAT_MAX, FORMAT_MIN};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use identity::fuzz_identity;
pub use identity::{Identity, Watermark};
pub use marker::Marker;

use crate::engine::{Engine, IdentityDevice, MemoryStateDir, Profile, block_cache};
use crate::log_store::{LOG_FAMILIES, Stamper};
use crate::state::{APPLIED_FAMILY, StateDir};
use crate::{Family, LogStore, Result, StateStore, StateWriter};
use bytes::Bytes;
use identity::IdentityFile;
use std::fs::File;
use std::path::Path;

/// How to open the stores.
pub struct OpenOptions {
    /// Column families of the state machine; the store adds its own.
    pub state_families: &'static [Family],
    /// Size of the block cache, including indexes and filters, shared by the log and the state.
    pub block_cache_bytes: usize,
    /// Write buffer size of each column family of the state.
    pub write_buffer_bytes: usize,
    /// Keeps at most about this many files open, and reopens the others to read them. With a limit, damage to a table
    /// file may be found only by such a read.
    pub open_files_max: Option<usize>,
}

impl OpenOptions {
    /// Options for these column families, with a 64 MiB block cache and 16 MiB write buffers.
    pub fn new(state_families: &'static [Family]) -> OpenOptions {
        OpenOptions {
            state_families,
            block_cache_bytes: 64 << 20,
            write_buffer_bytes: 16 << 20,
            open_files_max: None,
        }
    }
}

/// An opened data directory: FORMAT checked, locked, identity read. Keeps the directory locked.
pub struct DataDir {
    identity: IdentityFile,
    _lock: Option<File>,
}

/// The opened stores of one node.
pub struct Stores {
    /// The log.
    pub log: LogStore,
    /// The read side of the state.
    pub state: StateStore,
    /// The write side of the state.
    pub writer: StateWriter,
    /// Membership stored with the applied position, if any was.
    pub conf_state: Option<Bytes>,
}

impl DataDir {
    /// Locks and opens the directory, creating whatever is missing. Creates nothing if the path is unusable.
    pub fn open(path: &Path, options: &OpenOptions) -> Result<(DataDir, Stores)> {
        let (lock, format) = files::prepare(path)?;
        let identity = IdentityFile::open(path)?;
        let cache =
            block_cache(options.block_cache_bytes).with_open_files_max(options.open_files_max);
        let state_dir = StateDir::disk(
            path,
            Profile::State {
                write_buffer_bytes: options.write_buffer_bytes,
            },
            cache.clone(),
        );
        let log_path = path.join("raft");
        files::create_private_dir(&log_path)?;
        let (engine, stamper) = Stamper::open_disk(&log_path, &cache)?;
        let log = LogStore::open(engine, stamper, format)?;
        let stores = Stores::open(log, state_dir, options.state_families)?;
        let directory = DataDir {
            identity,
            _lock: Some(lock),
        };
        Ok((directory, stores))
    }

    /// Whether the directory at `path` has an identity file. Does not open, lock or create anything.
    pub fn is_founded(path: &Path) -> bool {
        path.join(identity::NAME).exists()
    }

    pub(crate) fn open_memory(
        identity: IdentityDevice,
        log: impl FnOnce(&[Family]) -> Engine,
        state_dir: MemoryStateDir,
        state_families: &[Family],
    ) -> Result<(DataDir, Stores)> {
        let identity = IdentityFile::open_memory(identity)?;
        let engine = log(LOG_FAMILIES);
        let stamper = Stamper::open_memory(&engine, state_dir.marker())?;
        let log = LogStore::open(engine, stamper, FormatFile::in_memory())?;
        let stores = Stores::open(log, StateDir::memory(state_dir), state_families)?;
        let directory = DataDir {
            identity,
            _lock: None,
        };
        Ok((directory, stores))
    }

    /// The directory's identity; `None` before the first save.
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.current()
    }

    /// Writes the identity durably. A crash meanwhile leaves the old one or the new one.
    pub fn save_identity(&mut self, identity: &Identity) -> Result<()> {
        self.identity.save(identity)
    }
}

impl Stores {
    fn open(log: LogStore, state_dir: StateDir, state_families: &[Family]) -> Result<Stores> {
        assert!(
            !state_families.contains(&APPLIED_FAMILY),
            "column family {} is reserved by the store",
            APPLIED_FAMILY.0
        );
        let families = [state_families, &[APPLIED_FAMILY]].concat();
        let generation = log.state_generation()?;
        let (state, writer, conf_state) = StateStore::open(
            state_dir,
            generation,
            &families,
            state_families,
            log.format_file(),
        )?;
        Ok(Stores {
            log,
            state,
            writer,
            conf_state,
        })
    }
}

#[cfg(test)]
mod tests;
