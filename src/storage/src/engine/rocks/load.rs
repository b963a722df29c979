//! Fills a new database from sorted records. They go straight into table files, which costs a fraction of sorting them
//! again in a memtable, flushing it and compacting the result.

use super::{EngineResult, RocksEngine};
use crate::Family;
use crate::engine::rocks_options::family_options;
use crate::engine::{Change, Changes, Durability};
use crate::error::EngineError;
use rocksdb::{Options, SstFileWriter};
use std::path::PathBuf;

/// A table file is ended at this size. Each is synced whole, which delays other syncs on the disk. Small in tests.
const TABLE_BYTES: u64 = if cfg!(test) { 16 << 10 } else { 32 << 20 };

self_cell::self_cell!(
    struct OwnedWriter {
        owner: Options,
        #[covariant]
        dependent: SstFileWriter,
    }
);

/// The progress of a load.
#[derive(Default)]
pub(crate) struct Load {
    /// The table file that is being written. Its records are not readable yet.
    open: Option<Table>,
}

struct Table {
    family: Family,
    path: PathBuf,
    writer: OwnedWriter,
}

impl RocksEngine {
    /// Adds changes to a load. Fails unless the keys of a column family ascend.
    pub(crate) fn load(&self, load: &mut Load, changes: &Changes<'_>) -> EngineResult<()> {
        let mut others = Changes::new();
        for change in changes {
            match change {
                // Only a flush moves large values to blob files.
                Change::Put { family, key, value } if *family != Family::LARGE_VALUES => {
                    self.append(load, *family, key, value)?;
                }
                other => others.push(other.clone()),
            }
        }
        if others.is_empty() {
            return Ok(());
        }
        self.write(&others, Durability::Flushed)
    }

    fn append(
        &self,
        load: &mut Load,
        family: Family,
        key: &[u8],
        value: &[u8],
    ) -> EngineResult<()> {
        let is_done = |table: &mut Table| {
            table.family != family || table.writer.borrow_dependent().file_size() >= TABLE_BYTES
        };
        if let Some(table) = load.open.take_if(is_done) {
            self.ingest(table)?;
        }
        if load.open.is_none() {
            load.open = Some(self.begin_table(family)?);
        }
        let table = load.open.as_mut().expect("a table was just begun");
        let written = (table.writer).with_dependent_mut(|_, writer| writer.put(key, value));
        Ok(written?)
    }

    /// Makes all records of a load readable.
    pub(crate) fn finish_load(&self, load: &mut Load) -> EngineResult<()> {
        load.open.take().map_or(Ok(()), |table| self.ingest(table))
    }

    fn begin_table(&self, family: Family) -> EngineResult<Table> {
        // RocksDB ignores files whose names it does not know.
        let path = self.path.join("incoming");
        let options = family_options(&self.profile, family, &self.cache);
        let writer = OwnedWriter::try_new(options, |options| {
            let writer = SstFileWriter::create(options);
            writer.open(&path)?;
            Ok::<_, rocksdb::Error>(writer)
        })?;
        Ok(Table {
            family,
            path,
            writer,
        })
    }

    /// Ends a table file and adds it to the database, durably.
    fn ingest(&self, mut table: Table) -> EngineResult<()> {
        (table.writer).with_dependent_mut(|_, writer| writer.finish())?;
        // RocksDB copies the file. A move would need a hard link, which some file systems refuse.
        (self.db).ingest_external_file_cf(self.family(table.family), vec![&table.path])?;
        std::fs::remove_file(&table.path).map_err(|error| EngineError::Io(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Profile, block_cache};
    use std::path::Path;

    const FAMILIES: [Family; 3] = [Family("one"), Family("two"), Family::LARGE_VALUES];

    fn open(directory: &Path) -> RocksEngine {
        let profile = Profile::State {
            write_buffer_bytes: 64 << 20,
        };
        RocksEngine::open(directory, &profile, &FAMILIES, &block_cache(1 << 20)).unwrap()
    }

    /// 128 bytes that do not compress.
    fn value(number: u32) -> Vec<u8> {
        let word = |seed| xxhash_rust::xxh3::xxh3_64_with_seed(&number.to_be_bytes(), seed);
        (0..16).flat_map(|seed| word(seed).to_le_bytes()).collect()
    }

    fn put(family: Family, number: u32) -> Change<'static> {
        Change::Put {
            family,
            key: number.to_be_bytes().to_vec().into(),
            value: value(number).into(),
        }
    }

    #[test]
    fn loaded_records_bypass_the_memtable_and_are_durable() {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let mut load = Load::default();
        let rows = |family: Family| (0..500).map(move |number| put(family, number));
        let changes: Changes<'_> = FAMILIES.into_iter().flat_map(rows).collect();
        for chunk in changes.chunks(70) {
            engine.load(&mut load, &chunk.to_vec()).unwrap();
        }
        engine.finish_load(&mut load).unwrap();
        for family in &FAMILIES[..2] {
            let tables = engine.tables(*family).unwrap();
            assert!(tables.len() > 1, "{} table files", tables.len());
        }
        engine.flush().unwrap();
        let blob_files = "rocksdb.num-blob-files";
        let large = engine.family(Family::LARGE_VALUES);
        let blobs = engine.db.property_int_value_cf(large, blob_files).unwrap();
        assert!(blobs > Some(0), "large values are in blob files");
        drop(engine);

        let engine = open(directory.path());
        for family in FAMILIES {
            for number in 0..500_u32 {
                let found = engine.latest().get(family, &number.to_be_bytes()).unwrap();
                assert_eq!(found.as_deref(), Some(&value(number)[..]));
            }
        }
        for file in std::fs::read_dir(directory.path()).unwrap() {
            let name = file.unwrap().file_name();
            assert!(!name.to_string_lossy().starts_with("incoming"), "{name:?}");
        }
    }

    #[test]
    fn descending_keys_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let changes = vec![put(FAMILIES[0], 2), put(FAMILIES[0], 1)];
        assert!(engine.load(&mut Load::default(), &changes).is_err());
    }
}
