//! RocksDB-specific log tests: truncation drops whole table files.

use super::*;
use crate::engine::block_cache;
use std::path::Path;

fn open(path: &Path) -> LogStore {
    let cache = block_cache(1 << 20);
    let (engine, stamper) = Stamper::open_disk(path, &cache).expect("the database opens");
    LogStore::open(engine, stamper, FormatFile::in_memory()).expect("the log is whole")
}

#[test]
fn truncation_keeps_last_record_of_table_file() {
    let dir = tempfile::tempdir().expect("the temporary directory is writable");
    let log = open(dir.path());
    let record = |index| Record {
        index,
        payload: "entry".into(),
    };
    let write = LogWrite {
        records: (1..=6).map(record).collect(),
        values: Vec::new(),
    };
    log.write(&write, true).expect("a write");
    // Compact into one file below level 0, because level-0 files are never dropped.
    let engine = &log.shared.engine;
    let compacted = engine.flush().and_then(|()| engine.reclaim(&|| true));
    compacted.expect("a file");

    log.truncate_prefix(6, b"term 1").expect("a truncation");
    let kept = log.read(6..7, usize::MAX);
    assert_eq!(kept.expect("it must be kept"), [record(6)]);
    drop(log);
    let log = open(dir.path());
    assert_eq!((log.first_index(), log.last_index()), (6, 6));
}

#[test]
fn truncated_log_of_large_records_stays_small_and_reopens() {
    const RECORD_BYTES: usize = 64 << 10;
    const RETAINED: u64 = 20;
    const ROUNDS: u64 = 12;
    let dir = tempfile::tempdir().unwrap();
    let record = |index| Record {
        index,
        payload: vec![index as u8; RECORD_BYTES].into(),
    };
    for round in 0..ROUNDS {
        let log = open(dir.path());
        let indexes = round * RETAINED + 1..(round + 1) * RETAINED + 1;
        let write = LogWrite {
            records: indexes.clone().map(record).collect(),
            values: Vec::new(),
        };
        log.write(&write, true).unwrap();
        log.truncate_prefix(indexes.start.saturating_sub(RETAINED / 2), b"term")
            .unwrap();
        let engine = &log.shared.engine;
        engine
            .flush()
            .and_then(|()| engine.reclaim(&|| true))
            .unwrap();
        assert!(log.read(indexes, usize::MAX).unwrap() == write.records);
    }
    let files = std::fs::read_dir(dir.path()).unwrap().flatten();
    let blobs = files.filter(|file| file.path().extension().is_some_and(|kind| kind == "blob"));
    let bytes: u64 = blobs.map(|file| file.metadata().unwrap().len()).sum();
    let records = bytes / RECORD_BYTES as u64;
    assert!(
        (RETAINED..=3 * RETAINED).contains(&records),
        "{records} records on disk"
    );
}
