//! The store's counters: one record, written in the same batch as the change that updates them.

use super::META;
use super::error::Corruption;
use super::key::Position;
use super::record::number;
use bytes::{Buf, BufMut};
use prost::encoding::encode_varint;
use storage::{ApplyBatch, Read, Result};

const KEY: &[u8] = b"counters";
const LAYOUT_V1: u8 = 1;
/// Like `LAYOUT_V1`, followed by the two counters of deadlines. Written only while a key has one.
const LAYOUT_V6: u8 = 2;

/// Revisions, size and sweep progress of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Meta {
    /// The latest revision; 1 for a new store.
    pub(super) revision: i64,
    /// Lowest readable revision; -1 before the first compaction, so that compacting at 0 is accepted once.
    pub(super) compacted: i64,
    /// All versions compacted at this revision have been removed from disk.
    pub(super) swept: i64,
    /// The sweep in progress, persisted so that it resumes after a restart.
    pub(super) sweep: Option<Sweep>,
    /// Logical size of all retained versions.
    pub(super) logical_bytes: u64,
    /// Number of live keys at `revision`.
    pub(super) keys: u64,
    /// Number of those that have a deadline.
    pub(super) deadlines: u64,
    /// The log time at which `deadlines` last rose from 0; 0 while it is 0.
    pub(super) deadlines_since_ms: u64,
}

/// A sweep in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sweep {
    /// The compacted revision being swept. Fixed for the whole sweep, because it decides which tombstones stay; a later
    /// compaction gets its own sweep.
    pub(super) target: i64,
    /// The first `REVISION` row not yet processed.
    pub(super) next: Position,
}

impl Default for Meta {
    fn default() -> Self {
        Meta {
            revision: 1,
            compacted: -1,
            swept: -1,
            sweep: None,
            logical_bytes: 0,
            keys: 0,
            deadlines: 0,
            deadlines_since_ms: 0,
        }
    }
}

impl Meta {
    pub(super) fn load<R: Read>(reader: &R) -> Result<Self> {
        Ok(match reader.get(META, KEY)? {
            Some(bytes) => Self::decode(&bytes)?,
            None => Self::default(),
        })
    }

    pub(super) fn save(&self, batch: &mut ApplyBatch<'_>) {
        batch.put(META, KEY, &self.encode());
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(48);
        out.put_u8(if self.deadlines == 0 {
            LAYOUT_V1
        } else {
            LAYOUT_V6
        });
        let sweep = self.sweep.unwrap_or(Sweep {
            target: -1,
            next: Position::default(),
        });
        // Revisions that may be -1 are stored plus one.
        for number in [
            self.revision,
            self.compacted + 1,
            self.swept + 1,
            sweep.target + 1,
            sweep.next.main,
            sweep.next.sub,
        ] {
            encode_varint(number as u64, &mut out);
        }
        encode_varint(self.logical_bytes, &mut out);
        encode_varint(self.keys, &mut out);
        if self.deadlines > 0 {
            encode_varint(self.deadlines, &mut out);
            encode_varint(self.deadlines_since_ms, &mut out);
        }
        out
    }

    fn decode(bytes: &[u8]) -> std::result::Result<Self, Corruption> {
        let corrupt = |reason| Corruption {
            family: META,
            reason,
        };
        let mut rest = bytes;
        let Ok(layout @ (LAYOUT_V1 | LAYOUT_V6)) = rest.try_get_u8() else {
            return Err(corrupt("unknown record layout"));
        };
        let mut number = || number(META, &mut rest);
        let (revision, compacted, swept) = (number()?, number()? - 1, number()? - 1);
        let (target, next) = (
            number()? - 1,
            Position {
                main: number()?,
                sub: number()?,
            },
        );
        let (logical_bytes, keys) = (number()?.unsigned_abs(), number()?.unsigned_abs());
        let (deadlines, deadlines_since_ms) = match layout {
            LAYOUT_V6 => (number()?.unsigned_abs(), number()?.unsigned_abs()),
            _ => (0, 0),
        };
        if !rest.is_empty() {
            return Err(corrupt("trailing bytes after the counters"));
        }
        if revision < 1 || compacted > revision || swept > compacted || target > compacted {
            return Err(corrupt("inconsistent counters"));
        }
        let sweep = (target >= 0).then_some(Sweep { target, next });
        Ok(Meta {
            revision,
            compacted,
            swept,
            sweep,
            logical_bytes,
            keys,
            deadlines,
            deadlines_since_ms,
        })
    }
}

#[cfg(test)]
mod tests;
