//! The simulated disk of one member: decides what survives a crash and which operation fails. Deterministic: the same
//! calls and faults give the same outcome. The log, state and identity share it, so one counter numbers all storage
//! operations and a test can crash the member at each in turn.

mod devices;

pub(super) use devices::Device;
pub(crate) use devices::{IdentityDevice, MemoryMarker, MemoryStateDir};

use super::journal::{Batch, Journal};
use super::memory::{Image, MemoryEngine};
use super::memory_wal::{Wal, next_random};
use super::{Change, Engine};
use crate::data_dir::{DataDir, Stores};
use crate::error::EngineError;
use crate::{Error, Family, Result};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

type EngineResult<T> = std::result::Result<T, EngineError>;

/// A fault to inject into a storage operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The power fails during the operation. The [`Crash`] decides whether it reached the disk, and all operations fail
    /// until the disk is crashed and reopened.
    PowerLoss,
    /// The device reports an error. Whether the bytes arrived is unknown.
    Io,
    /// The disk is full; nothing of the operation is written.
    NoSpace,
}

/// How much unsynced data a crash keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// Nothing: the worst case.
    LoseUnsynced,
    /// Everything, as if all of it had been synced.
    KeepAll,
    /// The process is killed but the OS keeps running: all of the log and identity survive. Each state has no WAL, so
    /// it keeps a prefix chosen by the seed.
    Killed(u64),
    /// This many bytes of each journal, which usually tears a batch.
    KeepBytes(usize),
    /// A prefix chosen by the seed, for each journal.
    Seeded(u64),
}

/// How much of the log a crash lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Unsynced bytes that were lost.
    pub bytes: usize,
    /// Whether some unsynced bytes were lost while others survived.
    pub is_partial: bool,
}

/// The disk of one simulated node. Clones are handles on the same disk.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    shared: Arc<Mutex<Contents>>,
}

#[derive(Default)]
struct Contents {
    log: Database,
    wal: Wal,
    /// States by generation: the current one, and possibly a staged replacement.
    states: BTreeMap<u64, Database>,
    /// The generation that was opened last.
    current: u64,
    identity: Vec<u8>,
    /// A write of the identity that the power failure interrupted.
    identity_pending: Option<(usize, Vec<u8>)>,
    checkpoints: BTreeMap<PathBuf, Image>,
    operations: u64,
    script: BTreeMap<u64, Fault>,
    capacity_bytes: Option<u64>,
    written_bytes: u64,
    powered_off: bool,
    /// Counts crashes; handles of an earlier boot belong to a dead process.
    boot: u64,
    opened: Weak<()>,
}

/// One database on the disk.
#[derive(Default)]
struct Database {
    durable: Image,
    /// Written, not yet synced.
    journal: Journal,
}

impl Database {
    /// Makes the journal durable and returns its batches.
    fn settle(&mut self) -> Vec<Arc<Batch>> {
        let batches = self.journal.take();
        batches.iter().for_each(|batch| self.durable.apply(batch));
        batches
    }
}

/// Which database of the disk.
#[derive(Clone, Copy)]
enum DatabaseId {
    Log,
    State(u64),
}

impl Contents {
    fn database(&mut self, which: DatabaseId) -> &mut Database {
        match which {
            DatabaseId::Log => &mut self.log,
            DatabaseId::State(generation) => self.states.entry(generation).or_default(),
        }
    }

    /// Numbers an operation and returns the fault to inject, if any.
    fn begin(&mut self, boot: u64, bytes: usize) -> EngineResult<Option<Fault>> {
        if self.powered_off || boot != self.boot {
            return Err(EngineError::PowerLost);
        }
        self.operations += 1;
        let after = self.written_bytes + bytes as u64;
        if self.capacity_bytes.is_some_and(|capacity| after > capacity) {
            return Ok(Some(Fault::NoSpace));
        }
        let fault = self.script.get(&self.operations).copied();
        if fault != Some(Fault::NoSpace) {
            self.written_bytes = after;
        }
        self.powered_off = fault == Some(Fault::PowerLoss);
        Ok(fault)
    }
}

fn failure(fault: Fault, operation: u64) -> EngineError {
    match fault {
        Fault::PowerLoss => EngineError::PowerLost,
        Fault::Io => EngineError::Io(format!("simulated at operation {operation}")),
        Fault::NoSpace => EngineError::NoSpace(format!("simulated at operation {operation}")),
    }
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// Opens what the disk holds, as [`DataDir::open`] does for a directory.
    pub fn open(&self, families: &[Family]) -> Result<(DataDir, Stores)> {
        let holder = Arc::new(());
        let boot = {
            let mut contents = self.lock();
            if contents.powered_off {
                return Err(Error::Open {
                    path: PathBuf::from("memory"),
                    source: EngineError::PowerLost,
                });
            }
            if contents.opened.strong_count() > 0 {
                return Err(Error::Locked {
                    path: PathBuf::from("memory"),
                });
            }
            contents.opened = Arc::downgrade(&holder);
            contents.boot
        };
        let device = |which| Device {
            disk: self.clone(),
            which,
            boot,
            _holder: holder.clone(),
        };
        let identity = IdentityDevice(device(DatabaseId::Log));
        DataDir::open_memory(
            identity,
            |log_families| self.engine(device(DatabaseId::Log), log_families),
            MemoryStateDir(device(DatabaseId::Log)),
            families,
        )
    }

    fn engine(&self, device: Device, families: &[Family]) -> Engine {
        let image = {
            let mut contents = self.lock();
            let database = contents.database(device.which);
            database.durable.add_families(families);
            // Only a clean close leaves a journal here, and the OS keeps those writes.
            database.settle();
            database.durable.clone()
        };
        if let DatabaseId::Log = device.which {
            self.lock().wal.flush(&image);
        }
        Engine::memory(MemoryEngine::new(image, device))
    }

    /// Storage operations so far: every write, sync, flush, checkpoint and identity save.
    pub fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// Makes operation number `operation` (the first is 1) fail.
    pub fn fail_at(&self, operation: u64, fault: Fault) {
        self.lock().script.insert(operation, fault);
    }

    /// Clears all scheduled faults and the capacity limit.
    pub fn heal(&self) {
        let mut contents = self.lock();
        contents.script.clear();
        contents.capacity_bytes = None;
    }

    /// Makes the disk full once this many bytes have been written in total.
    pub fn set_capacity_bytes(&self, bytes: u64) {
        self.lock().capacity_bytes = Some(bytes);
    }

    /// Total bytes written.
    pub fn written_bytes(&self) -> u64 {
        self.lock().written_bytes
    }

    /// Kills the process that holds the disk, keeps the unsynced bytes selected by `crash`, and restores power. Stores
    /// opened earlier reject all further writes.
    pub fn crash(&self, crash: Crash) -> Loss {
        let mut contents = self.lock();
        let mut seed = match crash {
            Crash::Seeded(seed) | Crash::Killed(seed) => seed,
            _ => 0,
        };
        let mut keep = |bytes: usize, is_state: bool| match crash {
            Crash::LoseUnsynced => 0,
            Crash::KeepAll => bytes,
            Crash::Killed(_) if !is_state => bytes,
            Crash::KeepBytes(kept) => kept.min(bytes),
            Crash::Seeded(_) | Crash::Killed(_) => {
                (next_random(&mut seed) % (bytes as u64 + 1)) as usize
            }
        };
        let mut loss = Loss::default();
        let generations = contents.states.keys().copied().map(DatabaseId::State);
        let all: Vec<DatabaseId> = std::iter::once(DatabaseId::Log)
            .chain(generations)
            .collect();
        for which in all {
            let database = contents.database(which);
            let written = database.journal.bytes();
            let is_state = matches!(which, DatabaseId::State(_));
            database.journal.cut(keep(written, is_state));
            if !is_state {
                let kept = database.journal.bytes();
                loss.bytes = written - kept;
                loss.is_partial = loss.bytes > 0 && kept > 0;
            }
            database.settle();
        }
        if let Some((offset, bytes)) = contents.identity_pending.take() {
            let kept = keep(bytes.len(), false);
            overwrite(&mut contents.identity, offset, &bytes[..kept]);
        }
        if !matches!(crash, Crash::KeepAll | Crash::Killed(_)) {
            contents.wal.marker.clear();
        }
        contents.powered_off = false;
        contents.boot += 1;
        contents.opened = Weak::new();
        loss
    }

    /// Overwrites stored bytes (`None` deletes them), bypassing the stores, to simulate corruption that the next open
    /// or read must detect.
    pub fn tamper(&self, family: Family, key: &[u8], value: Option<&[u8]>) {
        let mut contents = self.lock();
        let change = match value {
            Some(value) => Change::Put {
                family,
                key: key.into(),
                value: value.into(),
            },
            None => Change::Delete {
                family,
                key: key.into(),
            },
        };
        let in_log = contents.log.durable.has(family);
        let current = DatabaseId::State(contents.current);
        let database = contents.database(if in_log { DatabaseId::Log } else { current });
        database.settle();
        database.durable.apply(&Batch::new(&vec![change]));
    }

    /// A copy of a crashed disk in which one bit of the log's synced data, chosen by the seed, is flipped. `None` if
    /// the seed chose a part that is empty.
    pub fn with_flipped_bit(&self, seed: u64) -> Option<MemoryDisk> {
        let contents = self.lock();
        let mut copy = Contents {
            wal: contents.wal.clone(),
            current: contents.current,
            identity: contents.identity.clone(),
            ..Contents::default()
        };
        copy.log.durable = copy.wal.flip_bit(&contents.log.durable, seed)?;
        for (generation, state) in &contents.states {
            copy.database(DatabaseId::State(*generation)).durable = state.durable.clone();
        }
        let shared = Arc::new(Mutex::new(copy));
        Some(MemoryDisk { shared })
    }

    /// The durable bytes at `key`, as a crash that loses everything unsynced would leave them.
    pub fn durable(&self, family: Family, key: &[u8]) -> Option<Bytes> {
        let mut contents = self.lock();
        let in_log = contents.log.durable.has(family);
        let current = DatabaseId::State(contents.current);
        let database = contents.database(if in_log { DatabaseId::Log } else { current });
        database.durable.get(family, key)
    }

    /// Replaces the state with the checkpoint that was written to `directory`.
    pub fn restore_checkpoint(&self, directory: &Path) -> bool {
        let mut contents = self.lock();
        let image = contents.checkpoints.get(directory).cloned();
        let found = image.is_some();
        if let Some(image) = image {
            let current = DatabaseId::State(contents.current);
            let database = contents.database(current);
            database.journal.take();
            database.durable = image;
        }
        found
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.shared.lock()
    }
}

/// In-memory stores without faults, for tests that do not need the disk itself.
pub fn memory_stores(families: &'static [Family]) -> Stores {
    match MemoryDisk::new().open(families) {
        Ok((_, stores)) => stores,
        Err(error) => unreachable!("a new disk opens: {error}"),
    }
}

fn overwrite(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if bytes.is_empty() {
        return;
    }
    let end = offset + bytes.len();
    if file.len() < end {
        file.resize(end, 0);
    }
    file[offset..end].copy_from_slice(bytes);
}
