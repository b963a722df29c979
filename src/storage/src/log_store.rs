//! The log: contiguously numbered records, and a few named values written atomically with them. A record's key is its
//! big-endian index, and its value is a checksum followed by the opaque payload.

mod stamp;

pub(crate) use stamp::Stamper;

use crate::data_dir::FormatFile;
use crate::engine::{Change, Changes, Durability, Engine, EngineView, LOG_FAMILY};
use crate::{Error, Family, Order, Result};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Named values, and the index the log starts at.
pub(crate) const META_FAMILY: Family = Family("meta");
pub(crate) const LOG_FAMILIES: &[Family] = &[LOG_FAMILY, META_FAMILY];

/// Key prefix of named values, which keeps them from colliding with the store's own keys.
const VALUE_PREFIX: &[u8] = b"value/";
const FIRST_KEY: &[u8] = b"first_index";
const BOUNDARY_NAME: &str = "boundary";
const GENERATION_NAME: &str = "state_generation";
const CHECKSUM_BYTES: usize = 4;
/// Index of the first record ever written.
const FIRST_INDEX: u64 = 1;

/// Record of the log: `payload` is opaque. A CRC guards each record on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Position in the log, starting at 1.
    pub index: u64,
    /// The caller's data.
    pub payload: Bytes,
}

/// One atomic, optionally synced, write of the log.
#[derive(Default, Debug)]
pub struct LogWrite {
    /// Contiguous records. If they start at or below the last index, they replace the suffix from there on.
    pub records: Vec<Record>,
    /// Named values, e.g. `("hard_state", bytes)`.
    pub values: Vec<(&'static str, Bytes)>,
}

/// The log store. Cheap to clone. Designed for one writer; concurrent writes are serialized.
#[derive(Clone)]
pub struct LogStore {
    shared: Arc<Shared>,
}

struct Shared {
    engine: Engine,
    format: Arc<FormatFile>,
    /// Bounds of the log, updated after each write. They may be stale while a write replaces records, so `read` retries
    /// before reporting corruption.
    first: AtomicU64,
    last: AtomicU64,
    /// Held during a write.
    writing: Mutex<Stamper>,
}

impl LogStore {
    /// Wraps an open engine and finds the log's bounds. Does not scan the log: a corrupt record is detected when it is
    /// read.
    pub(crate) fn open(
        engine: Engine,
        stamper: Stamper,
        format: Arc<FormatFile>,
    ) -> Result<LogStore> {
        let latest = engine.latest();
        let first = match latest.get(META_FAMILY, FIRST_KEY)? {
            Some(sealed) => match unseal(FIRST_KEY, &sealed) {
                Some(bytes) => index_of(&bytes)?,
                None => return Err(Error::Corrupt("the log's first index".into())),
            },
            None => FIRST_INDEX,
        };
        let last = end_of(&latest, Order::Reverse)?.unwrap_or(first - 1);
        match end_of(&latest, Order::Forward)? {
            Some(lowest) if lowest != first => {
                return Err(Error::Corrupt(format!(
                    "the log starts at record {lowest} instead of {first}"
                )));
            }
            _ => {}
        }
        drop(latest);
        Ok(LogStore {
            shared: Arc::new(Shared {
                engine,
                format,
                first: AtomicU64::new(first),
                last: AtomicU64::new(last),
                writing: Mutex::new(stamper),
            }),
        })
    }

    /// Raises the directory's data format durably, unless it is `format` or later already. Call this before writing a
    /// record that needs that format. Fails with [`Error::FormatUnknown`] above [`FORMAT_MAX`](crate::FORMAT_MAX).
    pub fn raise_format(&self, format: u8) -> Result<()> {
        self.shared.format.raise(format)
    }

    pub(crate) fn format_file(&self) -> Arc<FormatFile> {
        Arc::clone(&self.shared.format)
    }

    /// Lowest retained index; `last_index() + 1` when the log is empty.
    pub fn first_index(&self) -> u64 {
        self.shared.first.load(Ordering::Acquire)
    }

    /// Highest index written, whether synced or not.
    pub fn last_index(&self) -> u64 {
        self.shared.last.load(Ordering::Acquire)
    }

    /// Reads the records in `range`, up to `bytes_max` payload bytes but at least one. Fails with [`Error::Compacted`]
    /// below the first index, [`Error::Unavailable`] beyond the last, and [`Error::Corrupt`] for a missing or corrupt
    /// record.
    pub fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<Record>> {
        match self.try_read(&range, bytes_max) {
            // A writer may have replaced the suffix between the bounds check and the read. Retry under the write lock
            // before reporting corruption.
            Err(Error::Corrupt(_)) => {
                let _guard = self.writing();
                self.try_read(&range, bytes_max)
            }
            done => done,
        }
    }

    fn try_read(&self, range: &Range<u64>, bytes_max: usize) -> Result<Vec<Record>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let (first, last) = (self.first_index(), self.last_index());
        if range.start < first {
            return Err(Error::Compacted {
                requested: range.start,
                first,
            });
        }
        if range.end - 1 > last {
            return Err(Error::Unavailable {
                requested: range.end - 1,
                last,
            });
        }
        let latest = self.shared.engine.latest();
        let (start, end) = (range.start.to_be_bytes(), range.end.to_be_bytes());
        let mut cursor = latest.scan(LOG_FAMILY, &start, Some(&end), Order::Forward)?;
        let mut records = Vec::new();
        let mut bytes: usize = 0;
        for index in range.clone() {
            let Some((key, value)) = cursor.entry() else {
                return Err(Error::Corrupt(format!("log record {index} is missing")));
            };
            if key != index.to_be_bytes() {
                return Err(Error::Corrupt(format!("log record {index} is missing")));
            }
            bytes = bytes.saturating_add(value.len().saturating_sub(CHECKSUM_BYTES));
            if bytes > bytes_max && !records.is_empty() {
                break;
            }
            let payload = unseal(&index.to_be_bytes(), value)
                .ok_or_else(|| Error::Corrupt(format!("log record {index}: wrong checksum")))?;
            records.push(Record { index, payload });
            cursor.advance()?;
        }
        Ok(records)
    }

    /// The latest value stored under `name`. `"boundary"` is the value passed to
    /// [`truncate_prefix`](Self::truncate_prefix).
    pub fn value(&self, name: &str) -> Result<Option<Bytes>> {
        let key = value_key(name);
        let Some(sealed) = self.shared.engine.latest().get(META_FAMILY, &key)? else {
            return Ok(None);
        };
        match unseal(&key, &sealed) {
            Some(value) => Ok(Some(value)),
            None => Err(Error::Corrupt(format!("value {name}: wrong checksum"))),
        }
    }

    /// Reads the whole log and checks every checksum. Blocks; stops early once `keep_going` returns false.
    ///
    /// # Errors
    /// One for which [`Error::is_corruption`] holds if a record or value is corrupt or missing.
    pub fn verify(&self, keep_going: impl Fn() -> bool) -> Result<()> {
        let view = self.shared.engine.bulk_view();
        let mut values = view.scan(META_FAMILY, &[], None, Order::Forward)?;
        while let Some((key, value)) = values.entry() {
            if !stamp::is_intact(key, value) {
                let name = String::from_utf8_lossy(key);
                return Err(Error::Corrupt(format!("log row {name}: wrong checksum")));
            }
            values.advance()?;
        }
        let mut previous = None;
        let mut records = view.scan(LOG_FAMILY, &[], None, Order::Forward)?;
        while let Some((key, sealed)) = records.entry().filter(|_| keep_going()) {
            let index = index_of(key)?;
            if unseal(key, sealed).is_none() {
                return Err(Error::Corrupt(format!(
                    "log record {index}: wrong checksum"
                )));
            }
            // A truncation drops whole files, also from under this view.
            let missing = index - 1;
            if previous.is_some_and(|previous| previous != missing) && missing >= self.first_index()
            {
                return Err(Error::Corrupt(format!("log record {missing} is missing")));
            }
            previous = Some(index);
            records.advance()?;
        }
        Ok(())
    }

    /// Writes one atomic batch. With `sync`, it and all earlier writes are durable on return. A write that would leave
    /// a gap, even in an empty log, fails with [`Error::Gap`] and writes nothing. After an engine error, the log
    /// accepts no more writes.
    pub fn write(&self, write: &LogWrite, sync: bool) -> Result<()> {
        let mut stamper = self.writing();
        let (first, last) = (self.first_index(), self.last_index());
        check_contiguous(&write.records, first, last)?;
        let mut changes = Changes::with_capacity(write.records.len() + write.values.len() + 2);
        let mut new_last = last;
        if let Some(tail) = write.records.last() {
            new_last = tail.index;
            if new_last < last {
                changes.push(Change::DeleteRange {
                    family: LOG_FAMILY,
                    from: key(new_last + 1),
                    to: key(last + 1),
                });
            }
        }
        for record in &write.records {
            changes.push(Change::Put {
                family: LOG_FAMILY,
                key: key(record.index),
                value: seal(&record.index.to_be_bytes(), &record.payload),
            });
        }
        changes.extend(
            write
                .values
                .iter()
                .map(|(name, value)| put_value(name, value)),
        );
        if changes.is_empty() && !sync {
            return Ok(());
        }
        let durability = if sync {
            Durability::Synced
        } else {
            Durability::Logged
        };
        stamper.write(&self.shared.engine, changes, durability)?;
        self.shared.last.store(new_last, Ordering::Release);
        Ok(())
    }

    /// Durably deletes the records below `first`. `boundary` (the caller's metadata for record `first - 1`) is stored
    /// as the value `"boundary"` in the same batch. Does nothing unless `first` is above the first index. `first` may
    /// be at most one beyond the last record.
    pub fn truncate_prefix(&self, first: u64, boundary: &[u8]) -> Result<()> {
        let mut stamper = self.writing();
        let (old_first, last) = (self.first_index(), self.last_index());
        if first <= old_first {
            return Ok(());
        }
        if first > last + 1 {
            return Err(Error::Unavailable {
                requested: first - 1,
                last,
            });
        }
        // From the very start, to drop the file that straddled the last truncation. RocksDB keeps the blob files of
        // dropped tables for as long as an older table exists.
        let changes = vec![
            Change::DeleteRange {
                family: LOG_FAMILY,
                from: key(FIRST_INDEX),
                to: key(first),
            },
            Change::Put {
                family: META_FAMILY,
                key: Cow::Borrowed(FIRST_KEY),
                value: seal(FIRST_KEY, &first.to_be_bytes()),
            },
            put_value(BOUNDARY_NAME, boundary),
        ];
        // Synced because files are dropped next: a power failure must not bring back a log that starts in them.
        stamper.write(&self.shared.engine, changes, Durability::Synced)?;
        self.shared.first.store(first, Ordering::Release);
        let (from, to) = (key(FIRST_INDEX), key(first - 1));
        self.shared.engine.release(LOG_FAMILY, &from, &to)
    }

    /// Empties the log and makes `generation` the current state, in one synced write. That state's snapshot replaces
    /// all records up to `first - 1`. `values` are stored in the same write and must include the boundary (see
    /// [`truncate_prefix`](Self::truncate_prefix)).
    pub(crate) fn reset(
        &self,
        first: u64,
        values: &[(&'static str, Bytes)],
        generation: u64,
    ) -> Result<()> {
        let mut stamper = self.writing();
        let (from, to) = (key(FIRST_INDEX), key(u64::MAX));
        let mut changes = vec![
            Change::DeleteRange {
                family: LOG_FAMILY,
                from: from.clone(),
                to: to.clone(),
            },
            Change::Put {
                family: META_FAMILY,
                key: Cow::Borrowed(FIRST_KEY),
                value: seal(FIRST_KEY, &first.to_be_bytes()),
            },
            put_value(GENERATION_NAME, &generation.to_be_bytes()),
        ];
        changes.extend(values.iter().map(|(name, value)| put_value(name, value)));
        stamper.write(&self.shared.engine, changes, Durability::Synced)?;
        self.shared.first.store(first, Ordering::Release);
        self.shared.last.store(first - 1, Ordering::Release);
        self.shared.engine.release(LOG_FAMILY, &from, &to)
    }

    /// The state generation that belongs to this log; 0 until a snapshot is installed.
    pub(crate) fn state_generation(&self) -> Result<u64> {
        match self.value(GENERATION_NAME)? {
            None => Ok(0),
            Some(bytes) => match bytes.as_ref().try_into() {
                Ok(bytes) => Ok(u64::from_be_bytes(bytes)),
                Err(_) => Err(Error::Corrupt("the state's generation".into())),
            },
        }
    }

    fn writing(&self) -> MutexGuard<'_, Stamper> {
        // A panic under the lock leaves the engine's batch atomic, and at worst skips a write number.
        self.shared.writing.lock()
    }
}

fn check_contiguous(records: &[Record], first: u64, last: u64) -> Result<()> {
    let Some(head) = records.first() else {
        return Ok(());
    };
    if head.index < first {
        return Err(Error::Compacted {
            requested: head.index,
            first,
        });
    }
    if head.index > last + 1 {
        return Err(Error::Gap {
            expected: last + 1,
            found: head.index,
        });
    }
    for (record, expected) in records.iter().zip(head.index..) {
        if record.index != expected {
            return Err(Error::Gap {
                expected,
                found: record.index,
            });
        }
    }
    Ok(())
}

/// Index of the lowest (`Forward`) or highest (`Reverse`) record. Verifies its checksum, because a failing disk shows
/// first at the end of the log.
fn end_of(latest: &EngineView<'_>, order: Order) -> Result<Option<u64>> {
    let cursor = latest.scan(LOG_FAMILY, &[], None, order)?;
    let Some((key, sealed)) = cursor.entry() else {
        return Ok(None);
    };
    let index = index_of(key)?;
    match unseal(key, sealed) {
        Some(_) => Ok(Some(index)),
        None => Err(Error::Corrupt(format!(
            "log record {index}: wrong checksum"
        ))),
    }
}

fn index_of(bytes: &[u8]) -> Result<u64> {
    match bytes.try_into().map(u64::from_be_bytes) {
        // `u64::MAX` is excluded so that `last + 1` cannot overflow.
        Ok(index) if (FIRST_INDEX..u64::MAX).contains(&index) => Ok(index),
        _ => Err(Error::Corrupt(format!(
            "{bytes:02x?} is not a valid log index"
        ))),
    }
}

fn key(index: u64) -> Cow<'static, [u8]> {
    Cow::Owned(index.to_be_bytes().to_vec())
}

fn value_key(name: &str) -> Vec<u8> {
    [VALUE_PREFIX, name.as_bytes()].concat()
}

fn put_value(name: &str, value: &[u8]) -> Change<'static> {
    let key = value_key(name);
    Change::Put {
        family: META_FAMILY,
        value: seal(&key, value),
        key: Cow::Owned(key),
    }
}

/// Prefixes the payload with a checksum over key and payload, which also detects a record under the wrong key.
fn seal(key: &[u8], payload: &[u8]) -> Cow<'static, [u8]> {
    let checksum = crc32c::crc32c_append(crc32c::crc32c(key), payload);
    let mut sealed = Vec::with_capacity(CHECKSUM_BYTES + payload.len());
    sealed.extend_from_slice(&checksum.to_le_bytes());
    sealed.extend_from_slice(payload);
    Cow::Owned(sealed)
}

fn unseal(key: &[u8], sealed: &[u8]) -> Option<Bytes> {
    let (checksum, payload) = sealed.split_first_chunk::<CHECKSUM_BYTES>()?;
    let expected = crc32c::crc32c_append(crc32c::crc32c(key), payload);
    (u32::from_le_bytes(*checksum) == expected).then(|| Bytes::copy_from_slice(payload))
}

#[cfg(test)]
mod tests;
