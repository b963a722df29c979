//! Large values. From data format 2 on, each is stored once in `LARGE`, under the position of its change, and the row
//! of its version holds only its length. An overwrite then moves a few bytes to the history, and because positions
//! ascend, the engine's files do not overlap and its compaction need not rewrite them.

use super::LARGE;
use super::error::Corruption;
use super::key::Position;
use bytes::Bytes;
use storage::{ApplyBatch, Read, Result};

/// The size from which a value is large. Part of the data format, because members compare their rows. Reading a large
/// value takes a lookup of its own; see `docs/internals/decisions/0002-current-and-history.md`. Tiny in tests.
pub const BYTES_MIN: usize = if cfg!(test) { 2 } else { 32 << 10 };

/// The data format from which large values are stored separately.
pub const FORMAT: u8 = 2;

/// Whether a value of this size is stored separately if `batch` writes it.
pub(super) fn is_separate(bytes: u64, batch: &ApplyBatch<'_>) -> Result<bool> {
    Ok(bytes >= BYTES_MIN as u64 && batch.format()? >= FORMAT)
}

/// Reads the value of `bytes` bytes that the change at `position` wrote.
pub(super) fn load<R: Read>(reader: &R, position: Position, bytes: u64) -> Result<Bytes> {
    let value = reader.get(LARGE, &position.encode())?;
    let value = value.filter(|value| value.len() as u64 == bytes);
    Ok(value.ok_or(Corruption {
        family: LARGE,
        reason: "a large value is missing or has the wrong length",
    })?)
}
