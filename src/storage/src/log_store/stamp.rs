//! Write stamps, which tell a torn tail of the write-ahead log (WAL) from corruption of synced data.
//!
//! RocksDB ends recovery at the first bad WAL record. That is right after a power failure, and loses acknowledged
//! writes when a synced record is corrupt. So each write carries a [`Stamp`]: its own number and that of the last
//! completed sync. After a sync the stamp also goes to a marker file, which is never synced: it survives a killed
//! process, and may be stale, but is never ahead of the WAL. Any stamp found on disk proves that a write was synced;
//! recovery that ends before that write has lost data.
//!
//! Stamps are found by searching for a prefix, so neither the WAL format nor intact record headers are needed. The
//! prefix is random and never leaves the directory, so a stored value cannot pass for a stamp.

use super::{LOG_FAMILIES, META_FAMILY, seal, unseal};
use crate::engine::{
    Cache, Change, Changes, Durability, Engine, MemoryMarker, Profile, RocksEngine,
};
use crate::error::file_error;
use crate::{Error, Result};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Row with the stamp of the newest write. Releases without stamps ignore it.
const KEY: &[u8] = b"write_stamp";
const MARKER_NAME: &str = "SYNCED";
const PREFIX_BYTES: usize = 16;
/// Prefix, checksum and two numbers.
const STAMP_BYTES: usize = PREFIX_BYTES + 4 + 16;
/// A fixed prefix: the simulated disk must be deterministic and holds no hostile values.
const MEMORY_PREFIX: Prefix = *b"simulated stamp ";

type Prefix = [u8; PREFIX_BYTES];

#[derive(Clone, Copy, Debug, Default)]
struct Stamp {
    /// Number of the write; the first is 1.
    write: u64,
    /// Number of the last write whose sync had completed; 0 if not known.
    synced: u64,
}

impl Stamp {
    fn encode(self, prefix: &Prefix) -> Vec<u8> {
        let numbers = u128::from(self.write) << 64 | u128::from(self.synced);
        [&prefix[..], &seal(prefix, &numbers.to_be_bytes())].concat()
    }

    /// Decodes the stamp at the start of `bytes`, if it is intact.
    fn decode(bytes: &[u8]) -> Option<Stamp> {
        let (prefix, sealed) = bytes.get(..STAMP_BYTES)?.split_at(PREFIX_BYTES);
        let numbers = u128::from_be_bytes(unseal(prefix, sealed)?.as_ref().try_into().ok()?);
        Some(Stamp {
            write: (numbers >> 64) as u64,
            synced: numbers as u64,
        })
    }
}

enum Marker {
    File(File, PathBuf),
    Memory(MemoryMarker),
}

/// Stamps the writes of one log.
pub(crate) struct Stamper {
    prefix: Prefix,
    last: Stamp,
    marker: Marker,
}

impl Stamper {
    /// Opens the log database in `directory`, unless recovery would drop synced writes. Changes no file in that case.
    pub(crate) fn open_disk(directory: &Path, cache: &Cache) -> Result<(Engine, Stamper)> {
        if directory.exists() {
            check_disk(directory, cache)?;
        }
        let engine = RocksEngine::open(directory, &Profile::Log, LOG_FAMILIES, cache)?;
        let engine = Engine::rocks(engine);
        let prefix = prefix_of(directory)?.ok_or_else(|| {
            Error::Corrupt(format!("{} has no IDENTITY file", directory.display()))
        })?;
        let path = directory.join(MARKER_NAME);
        let mut options = fs::OpenOptions::new();
        let file = options.write(true).create(true).mode(0o600).open(&path);
        let marker = Marker::File(file.map_err(file_error("open", &path))?, path);
        let stamper = Stamper::new(&engine, prefix, marker)?;
        Ok((engine, stamper))
    }

    /// Checks that a simulated disk has its last synced write.
    pub(crate) fn open_memory(engine: &Engine, marker: MemoryMarker) -> Result<Stamper> {
        let synced = last_synced(&marker.evidence(), &MEMORY_PREFIX);
        check(engine, synced, Path::new("memory"))?;
        Stamper::new(engine, MEMORY_PREFIX, Marker::Memory(marker))
    }

    fn new(engine: &Engine, prefix: Prefix, marker: Marker) -> Result<Stamper> {
        let last = recovered(engine)?;
        Ok(Stamper {
            prefix,
            last,
            marker,
        })
    }

    /// Writes `changes` and their stamp as one batch.
    pub(super) fn write(
        &mut self,
        engine: &Engine,
        mut changes: Changes<'_>,
        durability: Durability,
    ) -> Result<()> {
        self.last.write += 1;
        changes.push(Change::Put {
            family: META_FAMILY,
            key: Cow::Borrowed(KEY),
            value: self.last.encode(&self.prefix).into(),
        });
        engine.write(&changes, durability)?;
        if durability != Durability::Synced {
            return Ok(());
        }
        self.last.synced = self.last.write;
        let stamp = self.last.encode(&self.prefix);
        match &self.marker {
            Marker::File(file, path) => file
                .write_all_at(&stamp, 0)
                .map_err(|error| file_error("write", path)(error)),
            Marker::Memory(marker) => {
                marker.write(stamp);
                Ok(())
            }
        }
    }
}

/// Fails if recovery would drop synced writes. The prefix has three sources, so that no single lost or replaced file
/// turns the check off: the database's id, the marker, and the last stamp that recovery reaches.
fn check_disk(directory: &Path, cache: &Cache) -> Result<()> {
    let path = directory.join(MARKER_NAME);
    let marker = read_if_exists(&path)?.and_then(|marker| prefix_in(&marker));
    let mut prefixes = BTreeSet::from_iter(prefix_of(directory)?.into_iter().chain(marker));
    let synced = last_synced_in(directory, &prefixes)?;
    // A database whose creation was interrupted cannot be opened read-only.
    let trial = match RocksEngine::open_read_only(directory, LOG_FAMILIES, cache) {
        Err(_) if synced == 0 => return Ok(()),
        // Opening for writing would discard everything after the bad record.
        trial => Engine::rocks(trial?),
    };
    check(&trial, synced, directory)?;
    let row = trial.latest().get(META_FAMILY, KEY)?;
    if row.is_some_and(|row| prefix_in(&row).is_some_and(|prefix| prefixes.insert(prefix))) {
        check(&trial, last_synced_in(directory, &prefixes)?, directory)?;
    }
    Ok(())
}

/// The prefix of the intact stamp at the start of `bytes`.
fn prefix_in(bytes: &[u8]) -> Option<Prefix> {
    Stamp::decode(bytes).and(bytes.first_chunk().copied())
}

fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file_error("read", path)(error)),
    }
}

/// Whether a row of the meta column family is intact.
pub(super) fn is_intact(key: &[u8], value: &[u8]) -> bool {
    match key {
        KEY => Stamp::decode(value).is_some(),
        _ => unseal(key, value).is_some(),
    }
}

/// The stamp of the last write that recovery kept.
fn recovered(engine: &Engine) -> Result<Stamp> {
    match engine.latest().get(META_FAMILY, KEY)? {
        None => Ok(Stamp::default()),
        Some(row) => Stamp::decode(&row)
            .ok_or_else(|| Error::Corrupt("the log's write stamp: wrong checksum".into())),
    }
}

fn check(engine: &Engine, synced: u64, directory: &Path) -> Result<()> {
    let kept = recovered(engine)?.write;
    if kept >= synced {
        return Ok(());
    }
    Err(Error::Corrupt(format!(
        "the Raft log in {} is corrupt: it is readable up to write {kept}, but write {synced} was synced",
        directory.display()
    )))
}

/// Derived from the random id that RocksDB gives a database; `None` before its creation.
fn prefix_of(directory: &Path) -> Result<Option<Prefix>> {
    let id = read_if_exists(&directory.join("IDENTITY"))?;
    Ok(id.map(|id| xxhash_rust::xxh3::xxh3_128(&id).to_be_bytes()))
}

/// The highest synced write that the marker or a WAL file proves. Older stamps in recycled files are harmless.
fn last_synced_in(directory: &Path, prefixes: &BTreeSet<Prefix>) -> Result<u64> {
    let mut synced = 0;
    for entry in fs::read_dir(directory).map_err(file_error("list", directory))? {
        let path = entry.map_err(file_error("list", directory))?.path();
        if path.ends_with(MARKER_NAME) || path.extension().is_some_and(|kind| kind == "log") {
            let bytes = fs::read(&path).map_err(file_error("read", &path))?;
            let proven = prefixes.iter().map(|prefix| last_synced(&bytes, prefix));
            synced = proven.fold(synced, u64::max);
        }
    }
    Ok(synced)
}

fn last_synced(bytes: &[u8], prefix: &Prefix) -> u64 {
    let starts = memchr::memmem::find_iter(bytes, prefix);
    let stamps = starts.filter_map(|start| Stamp::decode(&bytes[start..]));
    stamps.map(|stamp| stamp.synced).max().unwrap_or(0)
}
