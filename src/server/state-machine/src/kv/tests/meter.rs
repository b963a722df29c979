//! Counts the rows that an operation visits. A cursor cannot be wrapped, so the store reports each row that it decodes
//! or steps over, and [`Metered`] adds the lookups and seeks of a read.

use crate::kv::CURRENT;
use bytes::Bytes;
use std::cell::Cell;
use std::collections::BTreeSet;
use storage::{Cursor, Family, Order, Read, Result, View};

thread_local! {
    static ROWS: Cell<usize> = const { Cell::new(0) };
}

pub(in crate::kv) fn add(rows: usize) {
    ROWS.set(ROWS.get() + rows);
}

/// The rows that `operation` visits.
pub(super) fn rows<T>(operation: impl FnOnce() -> T) -> usize {
    let before = ROWS.get();
    operation();
    ROWS.get() - before
}

/// A view that charges one row per lookup or scan, and one per deleted key that RocksDB would step over to find the
/// first live key of a forward scan.
pub(super) struct Metered<'d> {
    pub(super) view: View,
    pub(super) deleted: &'d BTreeSet<Vec<u8>>,
}

impl Read for Metered<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        add(1);
        self.view.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<Cursor<'_>> {
        add(1);
        let cursor = self.view.scan(family, start, end, order)?;
        if (family, order) == (CURRENT, Order::Forward) {
            let stop = cursor.entry().map(|(key, _)| key).or(end);
            let skipped = self.deleted.range(start.to_vec()..);
            add(skipped
                .take_while(|key| stop.is_none_or(|stop| &key[..] < stop))
                .count());
        }
        Ok(cursor)
    }
}
