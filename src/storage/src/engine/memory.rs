//! The in-memory stand-in for RocksDB: ordered maps on top of a [`MemoryDisk`](super::MemoryDisk), which decides what a
//! crash keeps and which operation fails. Favours simplicity over speed: a write while a view is alive copies the
//! table.

use super::journal::{Batch, Write};
use super::memory_disk::Device;
use super::{Changes, Durability};
use crate::cursor::{MapCursor, Table};
use crate::error::EngineError;
use crate::{Family, Order};
use bytes::Bytes;
use parking_lot::RwLock;
use std::path::Path;
use std::sync::Arc;

type EngineResult<T> = std::result::Result<T, EngineError>;

/// Contents of all column families at one moment. Clones share the tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    /// The table of each column family. With about a dozen of them, scanning a vector is faster than a map.
    tables: Vec<(Family, Arc<Table<Bytes>>)>,
}

impl Image {
    pub(crate) fn add_families(&mut self, families: &[Family]) {
        for family in families {
            if !self.has(*family) {
                self.tables.push((*family, Arc::default()));
            }
        }
    }

    /// Whether the column family was declared when the store was opened.
    pub(crate) fn has(&self, family: Family) -> bool {
        self.tables.iter().any(|(known, _)| *known == family)
    }

    fn table(&self, family: Family) -> &Table<Bytes> {
        match self.tables.iter().find(|(known, _)| *known == family) {
            Some((_, table)) => table,
            None => unknown_family(family),
        }
    }

    fn table_mut(&mut self, family: Family) -> &mut Table<Bytes> {
        let mut tables = self.tables.iter_mut();
        match tables.find(|(known, _)| *known == family) {
            Some((_, table)) => Arc::make_mut(table),
            None => unknown_family(family),
        }
    }

    pub(crate) fn get(&self, family: Family, key: &[u8]) -> Option<Bytes> {
        self.table(family).get(key).cloned()
    }

    /// The row at the position that `choose` picks, given the number of rows.
    pub(super) fn row(
        &self,
        family: Family,
        choose: impl FnOnce(usize) -> Option<usize>,
    ) -> Option<(Arc<[u8]>, Vec<u8>)> {
        let (_, table) = self.tables.iter().find(|(known, _)| *known == family)?;
        let (key, value) = table.iter().nth(choose(table.len())?)?;
        Some((Arc::clone(key), value.to_vec()))
    }

    pub(super) fn apply(&mut self, batch: &Batch) {
        for write in &batch.writes {
            match write {
                Write::Put(family, key, value) => {
                    let table = self.table_mut(*family);
                    table.insert(Arc::clone(key), value.clone());
                }
                Write::Delete(family, key) => {
                    self.table_mut(*family).remove(key);
                }
                Write::DeleteRange(family, from, to) if from < to => {
                    let bounds = Arc::clone(from)..Arc::clone(to);
                    let deleted = self.table_mut(*family).extract_if(bounds, |_, _| true);
                    deleted.for_each(drop);
                }
                Write::DeleteRange(..) => {}
            }
        }
    }

    /// Bytes of all keys and values.
    pub(crate) fn bytes(&self) -> u64 {
        let entries = self.tables.iter().flat_map(|(_, table)| table.iter());
        entries
            .map(|(key, value)| (key.len() + value.len()) as u64)
            .sum()
    }
}

fn unknown_family(family: Family) -> ! {
    panic!(
        "column family {} was not declared when the store was opened",
        family.0
    )
}

/// One open key space in memory.
pub(crate) struct MemoryEngine {
    image: RwLock<Arc<Image>>,
    device: Device,
}

impl MemoryEngine {
    pub(super) fn new(image: Image, device: Device) -> MemoryEngine {
        MemoryEngine {
            image: RwLock::new(Arc::new(image)),
            device,
        }
    }

    pub(crate) fn view(&self) -> MemoryView {
        let image = self.image.read();
        MemoryView {
            image: Arc::clone(&image),
        }
    }

    pub(crate) fn get_flushed(&self, family: Family, key: &[u8]) -> EngineResult<Option<Bytes>> {
        Ok(self.device.durable(|image| image.get(family, key)))
    }

    pub(crate) fn write(&self, changes: &Changes<'_>, durability: Durability) -> EngineResult<()> {
        let batch = Arc::new(Batch::new(changes));
        let mut image = self.image.write();
        self.device
            .write(Arc::clone(&batch), durability == Durability::Synced)?;
        Arc::make_mut(&mut image).apply(&batch);
        Ok(())
    }

    pub(crate) fn flush(&self) -> EngineResult<()> {
        self.device.sync()
    }

    pub(crate) fn checkpoint(&self, directory: &Path) -> EngineResult<()> {
        let image = Image::clone(&self.view().image);
        self.device.checkpoint(directory, image)
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.view().image.bytes()
    }
}

/// Consistent image of a [`MemoryEngine`].
pub(crate) struct MemoryView {
    image: Arc<Image>,
}

impl MemoryView {
    pub(crate) fn get(&self, family: Family, key: &[u8]) -> Option<Bytes> {
        self.image.get(family, key)
    }

    pub(crate) fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> MapCursor<'_, Bytes> {
        MapCursor::new(self.image.table(family), start, end, order)
    }
}
