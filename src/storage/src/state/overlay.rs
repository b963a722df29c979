//! The pending writes of one apply batch, sorted by column family and key. The batch reads them before the store and
//! commits them as one atomic write. A key written twice is stored once.

use crate::Family;
use crate::cursor::{MapCursor, Table};
use crate::engine::{Change, Changes};
use bytes::Bytes;
use std::borrow::Cow;

/// Pending writes. `None` is a delete.
#[derive(Default)]
pub(super) struct Overlay {
    /// The table of each column family. With a handful of them, scanning a vector is faster than a map.
    families: Vec<(Family, Table<Option<Bytes>>)>,
    bytes: usize,
}

impl Overlay {
    pub(super) fn set(&mut self, family: Family, key: &[u8], value: Option<Bytes>) {
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        let table = self.table_mut(family);
        // Every command rewrites the state machine's counters, so reuse the existing key allocation.
        if !is_past_end(table, key)
            && let Some(slot) = table.get_mut(key)
        {
            *slot = value;
        } else {
            table.insert(key.into(), value);
        }
    }

    /// `None`: the batch did not write the key.
    pub(super) fn get(&self, family: Family, key: &[u8]) -> Option<&Option<Bytes>> {
        let table = self.table(family)?;
        if is_past_end(table, key) {
            return None;
        }
        table.get(key)
    }

    pub(super) fn table(&self, family: Family) -> Option<&Table<Option<Bytes>>> {
        let found = self.families.iter().find(|(known, _)| *known == family);
        found.map(|(_, table)| table)
    }

    /// Bytes written, rewritten keys counted each time.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.families.is_empty()
    }

    pub(super) fn changes(&self) -> Changes<'_> {
        let writes = self.families.iter().map(|(_, table)| table.len()).sum();
        let mut changes = Vec::with_capacity(writes);
        for (family, table) in &self.families {
            let family = *family;
            for (key, value) in table {
                let key = Cow::Borrowed(key.as_ref());
                changes.push(match value {
                    Some(value) => Change::Put {
                        family,
                        key,
                        value: Cow::Borrowed(value.as_ref()),
                    },
                    None => Change::Delete { family, key },
                });
            }
        }
        changes
    }

    fn table_mut(&mut self, family: Family) -> &mut Table<Option<Bytes>> {
        let at = match self.families.iter().position(|(known, _)| *known == family) {
            Some(at) => at,
            None => {
                self.families.push((family, Table::new()));
                self.families.len() - 1
            }
        };
        &mut self.families[at].1
    }
}

/// Whether `key` is above all keys of `table`. Large writes, such as the deletion of a range, go in ascending order,
/// and a search for such a key compares it with every key in each node on its way.
fn is_past_end(table: &Table<Option<Bytes>>, key: &[u8]) -> bool {
    table
        .last_key_value()
        .is_none_or(|(last, _)| key > &last[..])
}

/// Cursor over the pending writes of one column family.
pub(super) type OverlayCursor<'a> = MapCursor<'a, Option<Bytes>>;
