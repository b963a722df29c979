//! An ordered key space with atomic writes: RocksDB in production, a map with fault injection in tests. Callers cannot
//! tell the two apart. The type is crate-private, so no outside code can bypass `ApplyBatch` and `LogStore`.

mod cache;
mod journal;
mod memory;
mod memory_disk;
mod memory_wal;
mod rocks;
mod rocks_options;

pub(crate) use cache::{Cache, block_cache};
pub(crate) use memory::MemoryEngine;
pub use memory_disk::{Crash, Fault, Loss, MemoryDisk, memory_stores};
pub(crate) use memory_disk::{IdentityDevice, MemoryMarker, MemoryStateDir};
pub(crate) use rocks::{Load, RocksCursor, RocksEngine};
pub(crate) use rocks_options::Profile;

use crate::cursor::is_empty_range;
use crate::error::EngineError;
use crate::{Cursor, Error, Family, Order, Result};
use bytes::Bytes;
use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Records, by index.
pub(crate) const LOG_FAMILY: Family = Family("log");

/// What a write survives once it has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Durability {
    /// A process crash and a power failure. Costs one sync.
    Synced,
    /// A process crash. A power failure keeps a prefix of such writes.
    Logged,
    /// Nothing until the next flush; the caller must be able to replay it.
    Flushed,
}

/// One change of one key, or of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change<'a> {
    Put {
        family: Family,
        key: Cow<'a, [u8]>,
        value: Cow<'a, [u8]>,
    },
    Delete {
        family: Family,
        key: Cow<'a, [u8]>,
    },
    /// Deletes `from..to`.
    DeleteRange {
        family: Family,
        from: Cow<'a, [u8]>,
        to: Cow<'a, [u8]>,
    },
}

/// Changes that are applied atomically, in order.
pub(crate) type Changes<'a> = Vec<Change<'a>>;

/// An open key space.
pub(crate) struct Engine {
    kind: Kind,
    /// Set by the first failed write, which leaves the disk in an unknown state (after a failed sync, the kernel drops
    /// the dirty pages). No further writes are allowed until the database is reopened.
    poisoned: AtomicBool,
    /// Declared last, so that the database is closed before its directory is deleted.
    cleanup: DeleteOnDrop,
}

/// Deletes the directory of a replaced database when its last reader is gone.
#[derive(Default)]
struct DeleteOnDrop(OnceLock<PathBuf>);

impl Drop for DeleteOnDrop {
    fn drop(&mut self) {
        if let Some(path) = self.0.take()
            && let Err(error) = std::fs::remove_dir_all(&path)
        {
            // The next open removes it.
            log::warn!(
                "failed to remove the replaced state {}: {error}",
                path.display()
            );
        }
    }
}

enum Kind {
    Rocks(RocksEngine),
    Memory(MemoryEngine),
}

impl Engine {
    pub(crate) fn rocks(engine: RocksEngine) -> Engine {
        Engine::new(Kind::Rocks(engine))
    }

    pub(crate) fn memory(engine: MemoryEngine) -> Engine {
        Engine::new(Kind::Memory(engine))
    }

    fn new(kind: Kind) -> Engine {
        Engine {
            kind,
            poisoned: AtomicBool::new(false),
            cleanup: DeleteOnDrop::default(),
        }
    }

    /// Removes `path`, the directory of this database, when the database is closed.
    pub(crate) fn delete_when_unused(&self, path: PathBuf) {
        // A database is only replaced once.
        let _ = self.cleanup.0.set(path);
    }

    /// A consistent snapshot of all column families.
    pub(crate) fn view(&self) -> EngineView<'_> {
        match &self.kind {
            Kind::Rocks(engine) => EngineView::Rocks(engine.view()),
            Kind::Memory(engine) => EngineView::Memory(engine.view()),
        }
    }

    /// A [`view`](Self::view) for a full scan, which does not fill the block cache.
    pub(crate) fn bulk_view(&self) -> EngineView<'_> {
        match &self.kind {
            Kind::Rocks(engine) => EngineView::Rocks(engine.bulk_view()),
            Kind::Memory(engine) => EngineView::Memory(engine.view()),
        }
    }

    /// The first corruption that a read detected.
    pub(crate) fn corruption(&self) -> Option<&str> {
        match &self.kind {
            Kind::Rocks(engine) => engine.corruption(),
            Kind::Memory(_) => None,
        }
    }

    /// Reads the latest data without a snapshot. Cheaper than a view, but only consistent for the writer.
    pub(crate) fn latest(&self) -> EngineView<'_> {
        match &self.kind {
            Kind::Rocks(engine) => EngineView::Rocks(engine.latest()),
            Kind::Memory(engine) => EngineView::Memory(engine.view()),
        }
    }

    /// The value at `key` that would survive a crash now, for data written with [`Durability::Flushed`].
    pub(crate) fn get_flushed(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        match &self.kind {
            Kind::Rocks(engine) => engine.get_flushed(family, key),
            Kind::Memory(engine) => engine.get_flushed(family, key),
        }
        .map_err(Error::Get)
    }

    pub(crate) fn write(&self, changes: &Changes<'_>, durability: Durability) -> Result<()> {
        self.guarded(Error::Write, || match &self.kind {
            Kind::Rocks(engine) => engine.write(changes, durability),
            Kind::Memory(engine) => engine.write(changes, durability),
        })
    }

    /// Adds puts to a new database, faster than [`write`](Self::write). The keys of a column family must ascend, also
    /// from call to call. They may be unreadable until [`finish_load`](Self::finish_load), and are durable after a
    /// flush that follows it.
    pub(crate) fn load(&self, load: &mut Load, changes: &Changes<'_>) -> Result<()> {
        self.guarded(Error::Write, || match &self.kind {
            Kind::Rocks(engine) => engine.load(load, changes),
            Kind::Memory(engine) => engine.write(changes, Durability::Flushed),
        })
    }

    pub(crate) fn finish_load(&self, load: &mut Load) -> Result<()> {
        match &self.kind {
            Kind::Rocks(engine) => self.guarded(Error::Write, || engine.finish_load(load)),
            Kind::Memory(_) => Ok(()),
        }
    }

    /// Whether writes are throttled, or could be soon because `family` is being flushed.
    pub(crate) fn may_stall(&self, family: Family) -> bool {
        match &self.kind {
            Kind::Rocks(engine) => engine.may_stall(family),
            Kind::Memory(_) => false,
        }
    }

    /// Makes all writes so far durable, atomically across column families.
    pub(crate) fn flush(&self) -> Result<()> {
        self.guarded(Error::Flush, || match &self.kind {
            Kind::Rocks(engine) => engine.flush(),
            Kind::Memory(engine) => engine.flush(),
        })
    }

    /// Drops the table files that lie entirely within the deleted range `from..=to`. The deletion must already be
    /// durable, because the files are removed immediately.
    pub(crate) fn release(&self, family: Family, from: &[u8], to: &[u8]) -> Result<()> {
        match &self.kind {
            Kind::Rocks(engine) => engine.release(family, from, to).map_err(Error::Write),
            Kind::Memory(_) => Ok(()),
        }
    }

    /// Compacts away deleted data in steps, stopping once `keep_going` returns false.
    pub(crate) fn reclaim(&self, keep_going: &dyn Fn() -> bool) -> Result<()> {
        match &self.kind {
            Kind::Rocks(engine) => engine.reclaim(keep_going).map_err(Error::Reclaim),
            // Deletes free memory immediately.
            Kind::Memory(_) => Ok(()),
        }
    }

    pub(crate) fn checkpoint(&self, directory: &Path) -> Result<()> {
        match &self.kind {
            Kind::Rocks(engine) => engine.checkpoint(directory),
            Kind::Memory(engine) => engine.checkpoint(directory),
        }
        .map_err(|source| Error::Checkpoint {
            path: directory.to_path_buf(),
            source,
        })
    }

    pub(crate) fn disk_bytes(&self) -> Result<u64> {
        match &self.kind {
            Kind::Rocks(engine) => engine.disk_bytes(),
            Kind::Memory(engine) => Ok(engine.disk_bytes()),
        }
    }

    fn guarded(
        &self,
        failed: fn(EngineError) -> Error,
        operation: impl FnOnce() -> std::result::Result<(), EngineError>,
    ) -> Result<()> {
        if self.poisoned.load(Ordering::Acquire) {
            return Err(Error::Poisoned);
        }
        operation().map_err(|source| {
            self.poisoned.store(true, Ordering::Release);
            failed(source)
        })
    }
}

/// Read side of an engine.
pub(crate) enum EngineView<'a> {
    Rocks(rocks::RocksView<'a>),
    Memory(memory::MemoryView),
}

impl EngineView<'_> {
    pub(crate) fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        match self {
            EngineView::Rocks(view) => view.get(family, key),
            EngineView::Memory(view) => Ok(view.get(family, key)),
        }
    }

    pub(crate) fn get_many(&self, family: Family, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        match self {
            EngineView::Rocks(view) => view.get_many(family, keys),
            EngineView::Memory(view) => Ok(keys.iter().map(|key| view.get(family, key)).collect()),
        }
    }

    pub(crate) fn exists(&self, family: Family, key: &[u8]) -> Result<bool> {
        match self {
            EngineView::Rocks(view) => view.exists(family, key),
            EngineView::Memory(view) => Ok(view.get(family, key).is_some()),
        }
    }

    pub(crate) fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<Cursor<'_>> {
        if is_empty_range(start, end) {
            return Ok(Cursor::empty());
        }
        match self {
            EngineView::Rocks(view) => Ok(Cursor::rocks(view.scan(family, start, end, order)?)),
            EngineView::Memory(view) => Ok(Cursor::memory(view.scan(family, start, end, order))),
        }
    }
}
