//! Scan cursors. A [`Cursor`] hides the engine and, inside an apply batch, the merging of stored records with the
//! batch's own writes. It allocates per scan, never per record.

mod map;
mod merge;

pub(crate) use map::{MapCursor, Table};
pub(crate) use merge::MergeCursor;

use crate::engine::RocksCursor;
use crate::{Order, Result};
use bytes::Bytes;

/// A position in a scan.
pub struct Cursor<'a> {
    inner: Inner<'a>,
}

enum Inner<'a> {
    /// The bounds exclude everything.
    Empty,
    Rocks(RocksCursor<'a>),
    Memory(MapCursor<'a, Bytes>),
    Merge(Box<MergeCursor<'a>>),
}

impl<'a> Cursor<'a> {
    pub(crate) fn empty() -> Self {
        Cursor {
            inner: Inner::Empty,
        }
    }

    pub(crate) fn rocks(cursor: RocksCursor<'a>) -> Self {
        Cursor {
            inner: Inner::Rocks(cursor),
        }
    }

    pub(crate) fn memory(cursor: MapCursor<'a, Bytes>) -> Self {
        Cursor {
            inner: Inner::Memory(cursor),
        }
    }

    pub(crate) fn merge(cursor: MergeCursor<'a>) -> Self {
        Cursor {
            inner: Inner::Merge(Box::new(cursor)),
        }
    }

    /// Key and value at the position; `None` past the end.
    pub fn entry(&self) -> Option<(&[u8], &[u8])> {
        match &self.inner {
            Inner::Empty => None,
            Inner::Rocks(cursor) => cursor.entry(),
            Inner::Memory(cursor) => cursor.entry().map(|(key, value)| (key, value.as_ref())),
            Inner::Merge(cursor) => cursor.entry(),
        }
    }

    /// Moves to the next record in scan order; past the end it stays there.
    pub fn advance(&mut self) -> Result<()> {
        match &mut self.inner {
            Inner::Empty => Ok(()),
            Inner::Rocks(cursor) => cursor.advance(),
            Inner::Memory(cursor) => {
                cursor.advance();
                Ok(())
            }
            Inner::Merge(cursor) => cursor.advance(),
        }
    }

    /// Seeks to the first record at or after `key` in scan order, within the scan's bounds. May move backwards.
    pub fn seek(&mut self, key: &[u8]) -> Result<()> {
        match &mut self.inner {
            Inner::Empty => Ok(()),
            Inner::Rocks(cursor) => cursor.seek(key),
            Inner::Memory(cursor) => {
                cursor.seek(key);
                Ok(())
            }
            Inner::Merge(cursor) => cursor.seek(key),
        }
    }
}

/// Whether the range is empty. Checked before an engine sees it, because an inverted range panics in a `BTreeMap` and
/// is undefined in RocksDB.
pub(crate) fn is_empty_range(start: &[u8], end: Option<&[u8]>) -> bool {
    end.is_some_and(|end| start >= end)
}

/// Whether `a` is visited before `b`.
pub(crate) fn comes_before(order: Order, a: &[u8], b: &[u8]) -> bool {
    match order {
        Order::Forward => a < b,
        Order::Reverse => a > b,
    }
}
