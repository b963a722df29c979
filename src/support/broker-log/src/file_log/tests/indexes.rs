//! The indexes of segments: what they spare the first read after a restart, and that no wrong one misleads a read.

use std::fs;
use std::path::PathBuf;

use super::{ONE, written};
use crate::file_log::index::{self, STRIDE_BYTES};
use crate::file_log::{FileLog, WriteOnce};
use crate::{Directory, Log, Record};

const RECORDS: u64 = 60;
const VALUE_BYTES: usize = 10_000;

/// Records whose times are ten times their offsets. All but the first have `value_bytes`.
fn records(value_bytes: usize) -> Vec<Record> {
    let record = |offset: u64| {
        let bytes = if offset == 0 { 1 } else { value_bytes };
        Record::new(5, 10 * offset, vec![offset as u8; bytes])
    };
    (0..RECORDS).map(record).collect()
}

/// Stores `records` in one segment, and returns the path of its index.
fn store(directory: &Directory, mode: WriteOnce, records: &[Record]) -> PathBuf {
    let mut log = FileLog::opener(mode)(directory).unwrap();
    for part in records.chunks(20) {
        log.append(ONE, part).unwrap();
        log.sync().unwrap();
    }
    drop(log);
    index_of(&FileLog::open(directory).unwrap())
}

fn index_of(log: &FileLog) -> PathBuf {
    assert_eq!(log.shards[&ONE].segments.len(), 1);
    index::path(&log.shards[&ONE].segments[0].path(&log.path, ONE))
}

/// Restarts the log, and reads only its first record. Returns the most records that a read or a lookup would then have
/// to pass over, and asserts that each finds the right one.
fn most_passed_after_restart(directory: &Directory, records: &[Record]) -> u64 {
    let mut log = FileLog::open(directory).unwrap();
    assert_eq!(log.read(ONE, 0, 1).unwrap(), records[..1]);
    let mut most = 0;
    for offset in 0..RECORDS {
        let found = log.seek(ONE, 0, 10 * offset).unwrap();
        assert!(found <= offset, "a lookup of {offset} begins at {found}");
        most = most.max(offset - found);
    }
    for offset in (0..RECORDS).rev().step_by(7) {
        let read = log.read(ONE, offset, 1).unwrap();
        assert_eq!(read, records[offset as usize..][..1]);
    }
    assert_eq!(log.extent(ONE).damage, None);
    most
}

#[test]
fn first_read_after_a_restart_begins_near_its_record_however_that_was_written() {
    let records = records(VALUE_BYTES);
    let near = STRIDE_BYTES.div_ceil(VALUE_BYTES as u64);
    for mode in [WriteOnce::Never, WriteOnce::Always] {
        let (_kept, directory) = written(&[]);
        let replaced = store(&directory, mode, &records);
        assert!(most_passed_after_restart(&directory, &records) <= near);

        let mut log = FileLog::open(&directory).unwrap();
        log.start_rewrite(ONE, 0, records.clone().into()).unwrap()().unwrap();
        log.finish_rewrite(ONE).unwrap();
        log.sync().unwrap();
        drop(log);
        assert!(most_passed_after_restart(&directory, &records) <= near);
        FileLog::open(&directory).unwrap().deleter.wait();
        assert!(!replaced.exists());
    }
}

#[test]
fn missing_corrupt_or_stale_index_only_makes_reads_slow() {
    let records = records(VALUE_BYTES);
    let (_kept, directory) = written(&[]);
    let path = store(&directory, WriteOnce::Always, &records);
    let intact = fs::read(&path).unwrap();

    // The other segment has the same number and the same first record, so its entries pass their checksums.
    let (_also_kept, other) = written(&[]);
    let other_records = self::records(VALUE_BYTES + 100);
    let stale = store(&other, WriteOnce::Always, &other_records);
    assert_eq!(stale.file_name(), path.file_name());
    fs::copy(stale, &path).unwrap();
    assert_eq!(most_passed_after_restart(&directory, &records), RECORDS - 1);

    for position in [7, 15, 23, 27] {
        let mut flipped = intact.clone();
        flipped[position] ^= 1;
        fs::write(&path, &flipped[..flipped.len() - 1]).unwrap();
        most_passed_after_restart(&directory, &records);
    }
    fs::remove_file(&path).unwrap();
    most_passed_after_restart(&directory, &records);
}

#[test]
fn index_without_a_segment_is_deleted_at_the_start() {
    let (_kept, directory) = written(&[]);
    let used = store(&directory, WriteOnce::Always, &records(VALUE_BYTES));
    let orphan = used.with_file_name("1-0-99.index");
    fs::copy(&used, &orphan).unwrap();
    FileLog::open(&directory).unwrap();
    assert!(used.exists() && !orphan.exists());
}
