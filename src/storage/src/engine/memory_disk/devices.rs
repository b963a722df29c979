//! A process's handles to the simulated disk: its databases, the identity file and the log's marker file.

use super::{Contents, DatabaseId, EngineResult, Fault, MemoryDisk, failure, overwrite};
use crate::Family;
use crate::engine::Engine;
use crate::engine::journal::Batch;
use crate::engine::memory::Image;
use crate::error::EngineError;
use std::path::Path;
use std::sync::Arc;

/// Creates and removes the state generations of a simulated disk.
pub(crate) struct MemoryStateDir(pub(super) Device);

impl MemoryStateDir {
    pub(crate) fn open(&self, generation: u64, families: &[Family]) -> Engine {
        let device = Device {
            which: DatabaseId::State(generation),
            disk: self.0.disk.clone(),
            boot: self.0.boot,
            _holder: Arc::clone(&self.0._holder),
        };
        self.0.disk.engine(device, families)
    }

    pub(crate) fn marker(&self) -> MemoryMarker {
        MemoryMarker(self.0.disk.clone())
    }

    /// The existing generations.
    pub(crate) fn generations(&self) -> Vec<u64> {
        self.0.disk.lock().states.keys().copied().collect()
    }

    pub(crate) fn remove(&self, generation: u64) {
        let mut contents = self.0.disk.lock();
        if contents.boot == self.0.boot {
            contents.states.remove(&generation);
        }
    }

    /// Marks a generation as the current one.
    pub(crate) fn set_current(&self, generation: u64) {
        self.0.disk.lock().current = generation;
    }
}

/// One database of the disk, as the process of one boot sees it.
pub(in crate::engine) struct Device {
    pub(super) disk: MemoryDisk,
    pub(super) which: DatabaseId,
    pub(super) boot: u64,
    /// Prevents a second open while this handle is alive.
    pub(super) _holder: Arc<()>,
}

impl Device {
    pub(in crate::engine) fn write(&self, batch: Arc<Batch>, sync: bool) -> EngineResult<()> {
        let mut contents = self.disk.lock();
        let fault = contents.begin(self.boot, batch.bytes)?;
        let operation = contents.operations;
        let database = contents.database(self.which);
        if fault != Some(Fault::NoSpace) {
            database.journal.push(batch);
        }
        if let Some(fault) = fault {
            return Err(failure(fault, operation));
        }
        if sync {
            let batches = database.settle();
            if let DatabaseId::Log = self.which {
                let Contents { wal, log, .. } = &mut *contents;
                wal.synced(batches, &log.durable);
            }
        }
        Ok(())
    }

    pub(in crate::engine) fn sync(&self) -> EngineResult<()> {
        let mut contents = self.disk.lock();
        if let Some(fault) = contents.begin(self.boot, 0)? {
            return Err(failure(fault, contents.operations));
        }
        contents.database(self.which).settle();
        Ok(())
    }

    pub(in crate::engine) fn checkpoint(&self, directory: &Path, image: Image) -> EngineResult<()> {
        let mut contents = self.disk.lock();
        if let Some(fault) = contents.begin(self.boot, 0)? {
            return Err(failure(fault, contents.operations));
        }
        if contents.checkpoints.contains_key(directory) {
            return Err(EngineError::Other("the directory exists".into()));
        }
        contents.checkpoints.insert(directory.to_path_buf(), image);
        Ok(())
    }

    pub(in crate::engine) fn durable<T>(&self, read: impl FnOnce(&Image) -> T) -> T {
        read(&self.disk.lock().database(self.which).durable)
    }
}

/// The log's marker file on the simulated disk. Writing it never fails and is not counted as an operation.
pub(crate) struct MemoryMarker(MemoryDisk);

impl MemoryMarker {
    /// The marker, and what recovery skipped of the write-ahead log.
    pub(crate) fn evidence(&self) -> Vec<u8> {
        let wal = &self.0.lock().wal;
        [&wal.marker[..], &wal.unreadable].concat()
    }

    pub(crate) fn write(&self, bytes: Vec<u8>) {
        self.0.lock().wal.marker = bytes;
    }
}

/// The identity file on the simulated disk.
pub(crate) struct IdentityDevice(pub(super) Device);

impl IdentityDevice {
    pub(crate) fn read(&self) -> Vec<u8> {
        self.0.disk.lock().identity.clone()
    }

    /// Writes `bytes` at `offset` and syncs.
    pub(crate) fn write(&self, offset: usize, bytes: &[u8]) -> EngineResult<()> {
        let mut contents = self.0.disk.lock();
        let fault = contents.begin(self.0.boot, bytes.len())?;
        match fault {
            None => overwrite(&mut contents.identity, offset, bytes),
            Some(fault) => {
                if fault != Fault::NoSpace {
                    contents.identity_pending = Some((offset, bytes.to_vec()));
                }
                return Err(failure(fault, contents.operations));
            }
        }
        Ok(())
    }
}
