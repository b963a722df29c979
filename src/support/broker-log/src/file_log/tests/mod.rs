//! The file log on real files, and on a model of a disk.

mod bad_files;
pub(super) mod disk;
mod indexes;
mod large;
mod power_loss;
mod rewrites;
mod run;
mod write_once;

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use super::*;
use crate::{Appended, NewBatch, Sequence, conformance};

const ONE: ShardId = ShardId {
    group: 1,
    number: 0,
};
const OTHER: ShardId = ShardId {
    group: 1,
    number: 1,
};

/// A log with these values in each of two shards, synced one by one, after a clean shutdown.
fn written(values: &[&'static str]) -> (TempDir, Directory) {
    let temporary = TempDir::new().unwrap();
    let directory = Directory::open(temporary.path()).unwrap();
    let mut log = FileLog::open(&directory).unwrap();
    for (time_ms, value) in (0..).zip(values) {
        for shard in [ONE, OTHER] {
            log.append(shard, &[Record::new(5, time_ms, *value)])
                .unwrap();
        }
        log.sync().unwrap();
    }
    directory.set_clean_shutdown(7).unwrap();
    (temporary, directory)
}

fn has_reported_loss(directory: &Directory) -> bool {
    directory.clean_shutdown() == 0
}

/// Changes a file from the first occurrence of `text` on.
fn edit(path: &Path, text: &str, change: impl FnOnce(&mut [u8])) {
    let mut bytes = fs::read(path).unwrap();
    let start = memchr::memmem::find(&bytes, text.as_bytes()).unwrap();
    change(&mut bytes[start..]);
    fs::write(path, bytes).unwrap();
}

#[test]
fn conformance_finds_a_log_that_forgets() {
    let open = |directory: &Directory| {
        let _ = fs::remove_file(directory.path().join("logs/wal-0"));
        FileLog::open(directory)
    };
    assert!(
        conformance::check(TempDir::new().unwrap(), open, |_| "x".into())
            .unwrap_err()
            .contains("restart")
    );
}

#[test]
fn torn_tail_is_no_loss_but_corruption_of_a_synced_batch_is() {
    let corruptions: [fn(&mut [u8]); 2] = [|rest| rest.fill(0), |rest| rest[0] ^= 1];
    for (is_torn, corruption) in [true, false]
        .into_iter()
        .flat_map(|is_torn| corruptions.map(|corruption| (is_torn, corruption)))
    {
        let (_kept, directory) = written(&[]);
        let mut log = FileLog::open(&directory).unwrap();
        let synced = log.path.join("synced");
        let [stamp, _] = ["first", "second"].map(|value| {
            log.append(ONE, &[Record::new(5, 0, value)]).unwrap();
            log.sync().unwrap();
            fs::read(&synced).unwrap()
        });
        edit(&log.path.join("wal-0"), "second", corruption);
        if is_torn {
            fs::write(synced, stamp).unwrap();
        }
        assert_eq!(FileLog::open(&directory).unwrap().extent(ONE).offsets, 0..1);
        assert_eq!(has_reported_loss(&directory), !is_torn);
    }
}

#[test]
fn conformance_finds_a_log_that_reports_no_loss() {
    let (_kept, other) = written(&[]);
    let result = conformance::check(
        TempDir::new().unwrap(),
        |_| FileLog::open(&other),
        |_| "x".into(),
    );
    assert!(result.unwrap_err().contains("report_loss"));
}

#[test]
fn corrupt_or_missing_segment_fails_only_its_shard() {
    let (_kept, directory) = written(&["first", "second"]);
    let mut log = FileLog::open(&directory).unwrap();
    let path = log.shards[&ONE].segments[0].path(&log.path, ONE);
    edit(&path, "second", |rest| rest[0] ^= 1);
    assert_eq!(log.read(ONE, 0, 100).unwrap().len(), 1);
    assert_eq!(
        log.read(ONE, 1, 100).unwrap_err().kind(),
        ErrorKind::InvalidData
    );
    drop(log);
    fs::remove_file(path).unwrap();
    edit(&directory.path().join("logs/manifest"), "", |all| {
        all[3] ^= 1
    });
    let mut log = FileLog::open(&directory).unwrap();
    assert!(log.extent(ONE).damage.is_some() && !has_reported_loss(&directory));
    assert_eq!(log.read(OTHER, 0, 100).unwrap().len(), 2);
}

#[test]
fn segments_without_a_manifest_are_kept() {
    let (_kept, directory) = written(&["first"]);
    let path = FileLog::open(&directory).unwrap().path.clone();
    fs::remove_file(path.join("manifest")).unwrap();
    assert!(FileLog::open(&directory).is_err());
    assert_eq!(segment::list(&path).unwrap().len(), 2);
}

#[test]
fn expired_segment_is_deleted_once_it_is_committed() {
    let (_kept, directory) = written(&["first", "second"]);
    let mut log = FileLog::open(&directory).unwrap();
    for (keep_from, oldest_ms, files) in [(1, 9, 2), (2, 1, 2), (2, 2, 1)] {
        log.expire(ONE, Retention::older_than(oldest_ms, keep_from))
            .unwrap();
        log.sync().unwrap();
        log.deleter.wait();
        assert_eq!(segment::list(&log.path).unwrap().len(), files);
    }
    drop(log);
    assert_eq!(
        FileLog::open(&directory).unwrap().extent(ONE),
        Extent::new(2..2, 0)
    );
}

fn values(log: &mut FileLog, offset: u64) -> Vec<bytes::Bytes> {
    let records = log.read(ONE, offset, 1_000).unwrap();
    records.into_iter().map(|record| record.value).collect()
}

#[test]
fn any_flipped_byte_and_any_cut_of_a_segment_is_repaired() {
    let (_kept, directory) = written(&["first", "", "third"]);
    let mut log = FileLog::open(&directory).unwrap();
    let path = log.shards[&ONE].segments[0].path(&log.path, ONE);
    let records = log.read(ONE, 0, 1_000).unwrap();
    let intact = fs::read(&path).unwrap();
    for index in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[index] ^= 1;
        for corrupted in [&flipped, &intact[..index]] {
            fs::write(&path, corrupted).unwrap();
            assert!((0..3).rev().any(|offset| log.read(ONE, offset, 1).is_err()));
            let range = log.damaged_ranges(ONE).remove(0);
            log.repair(
                ONE,
                range.start,
                &records[range.start as usize..range.end as usize],
            )
            .unwrap();
            assert_eq!(log.extent(ONE).damage, None);
            assert_eq!(log.read(ONE, 0, 1_000).unwrap(), records);
        }
    }
}

#[test]
fn commit_offset_survives_restarts_but_not_a_truncation() {
    let (_kept, directory) = written(&["first", "second"]);
    let mut log = FileLog::open(&directory).unwrap();
    log.commit(ONE, 2);
    log.sync().unwrap();
    // The first restart reads the commit offset from the write-ahead log, and the second from the manifest.
    for _ in 0..2 {
        log = FileLog::open(&directory).unwrap();
        assert_eq!([ONE, OTHER].map(|shard| log.stored_commit(shard)), [2, 0]);
        assert_eq!(log.shards().len(), 2);
    }
    log.truncate(ONE, 1).unwrap();
    log.append(ONE, &[Record::new(6, 0, "uncommitted")])
        .unwrap();
    log.sync().unwrap();
    assert_eq!(FileLog::open(&directory).unwrap().stored_commit(ONE), 1);
}

#[test]
fn record_from_the_future_expires_with_a_later_one() {
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    let records = [1, 9_000, 2, 9_000, 50].map(|time_ms| Record::new(5, time_ms, ""));
    log.append(ONE, &records).unwrap();
    let retention = Retention {
        newest_ms: 100,
        ..Retention::older_than(10, 5)
    };
    log.expire(ONE, retention).unwrap();
    assert_eq!(log.extent(ONE).offsets, 3..5);
}

#[test]
fn first_offset_of_a_leader_may_lie_within_a_segment() {
    let (_kept, directory) = written(&["first", "second"]);
    let mut log = FileLog::open(&directory).unwrap();
    log.expire(ONE, Retention::older_than(Retention::END_OF_TIME_MS, 1))
        .unwrap();
    log.append(ONE, &[Record::new(5, 9, "third")]).unwrap();
    log.sync().unwrap();
    let mut log = FileLog::open(&directory).unwrap();
    assert_eq!(log.extent(ONE).offsets, 1..3);
    assert_eq!(
        [1, 2].map(|offset| values(&mut log, offset)),
        [["second"], ["third"]]
    );
}

#[test]
fn records_behind_a_corrupt_batch_stay_on_disk() {
    let (_kept, directory) = written(&["first", "second", "third"]);
    let logs = directory.path().join(SUBDIRECTORY);
    edit(&logs.join("wal-0"), "second", |rest| rest[0] ^= 1);
    let corrupted = fs::read(logs.join("wal-0")).unwrap();
    let mut log = FileLog::open(&directory).unwrap();
    log.append(ONE, &[Record::new(6, 0, "later")]).unwrap();
    log.sync().unwrap();
    edit(&logs.join("wal-0"), "later", |rest| rest[0] ^= 1);
    FileLog::open(&directory).unwrap();
    let mut files = logs.read_dir().unwrap().flatten();
    assert!(files.any(|file| fs::read(file.path()).unwrap() == corrupted));
}

#[test]
fn manifest_survives_the_loss_of_any_block() {
    let (_kept, directory) = written(&["first"]);
    let path = directory.path().join("logs/manifest");
    for block in 0..2 {
        edit(&path, "", |all| {
            all.chunks_mut(4_096).nth(block).unwrap().fill(0)
        });
        assert_eq!(
            values(&mut FileLog::open(&directory).unwrap(), 0),
            ["first"]
        );
    }
}

#[test]
fn lost_batch_becomes_a_range_that_can_be_repaired() {
    let texts = ["first", "second", "third", "fourth"];
    let records = Vec::from_iter(
        [5, 5, 6, 6]
            .into_iter()
            .zip(texts)
            .map(|(epoch, text)| Record::new(epoch, 1, text)),
    );
    for (offset, text) in (0..3).zip(texts) {
        let (_kept, directory) = written(&[]);
        let mut log = FileLog::open(&directory).unwrap();
        for batch in records.chunks(1) {
            log.append(ONE, batch).unwrap();
            log.sync().unwrap();
        }
        edit(&log.path.join("wal-0"), text, |rest| rest[0] ^= 1);
        log = FileLog::open(&directory).unwrap();
        assert!(has_reported_loss(&directory));
        assert_eq!(log.damaged_ranges(ONE).pop(), Some(offset..offset + 1));
        log.repair(ONE, offset, &records[offset as usize..][..1])
            .unwrap();
        for _ in 0..2 {
            for (offset, record) in (0..).zip(&records) {
                assert_eq!(log.read(ONE, offset, 1).unwrap()[0], *record);
                assert_eq!(log.epoch_at(ONE, offset).unwrap(), record.epoch);
            }
            log = FileLog::open(&directory).unwrap();
        }
    }
}

#[test]
fn log_is_not_continued_behind_a_lost_truncation() {
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    for (end, epoch, value) in [
        (0, 4, "common"),
        (1, 5, "stale"),
        (1, 6, "lost"),
        (2, 7, "later"),
        (3, 7, "last"),
    ] {
        log.truncate(ONE, end).unwrap();
        log.append(ONE, &[Record::new(epoch, 0, value)]).unwrap();
        log.sync().unwrap();
    }
    edit(&log.path.join("wal-0"), "lost", |rest| rest[0] ^= 1);
    assert_eq!(FileLog::open(&directory).unwrap().extent(ONE).offsets, 0..2);
}

#[test]
fn segment_of_another_shard_is_not_served() {
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    let own = ["own 1", "own 2"].map(|value| Record::new(5, 1, value));
    log.append(ONE, &own).unwrap();
    log.append(OTHER, &vec![Record::new(5, 1, "other"); 2])
        .unwrap();
    log.sync().unwrap();
    let mut log = FileLog::open(&directory).unwrap();
    let path = |shard| log.shards[&shard].segments[0].path(&log.path, shard);
    fs::copy(path(OTHER), path(ONE)).unwrap();
    for (offset, records) in (0..).zip(own.chunks(1)) {
        assert_eq!(
            log.read(ONE, 1, 1).unwrap_err().kind(),
            ErrorKind::InvalidData
        );
        log.repair(ONE, offset, records).unwrap();
    }
    assert_eq!(log.read(ONE, 0, 1_000).unwrap(), own);
}

/// Batches of ten offsets from one producer.
fn batches(texts: &[&str]) -> Vec<Record> {
    let batch = |(offset, text)| {
        let batch = NewBatch::opaque(text, 10).sequence(Sequence::new(7, offset));
        batch.into_record(5, 1, Appended { offset, time_ms: 1 })
    };
    (0..).step_by(10).zip(texts).map(batch).collect()
}

#[test]
fn repair_of_a_lost_write_completes_the_table_of_producers() {
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    let records = batches(&["first", "second", "third"]);
    for batch in records.chunks(1) {
        log.append(ONE, batch).unwrap();
        log.sync().unwrap();
    }
    let complete = log.producers(ONE);
    edit(&log.path.join("wal-0"), "second", |rest| rest[0] ^= 1);
    log = FileLog::open(&directory).unwrap();
    assert_eq!(log.damaged_ranges(ONE).pop(), Some(10..20));
    assert_eq!(log.producers(ONE).unwrap().missing, 10);
    log.repair(ONE, 10, &records[1..2]).unwrap();
    log.sync().unwrap();
    assert_eq!(FileLog::open(&directory).unwrap().producers(ONE), complete);
}

#[test]
fn batch_is_repaired_whichever_of_its_bytes_is_wrong() {
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    let records = batches(&["first", "second", "third"]);
    log.append(ONE, &records).unwrap();
    log.sync().unwrap();
    log = FileLog::open(&directory).unwrap();
    let path = log.shards[&ONE].segments[0].path(&log.path, ONE);
    for position in bytes_of(&records[..1])..bytes_of(&records[..2]) {
        edit(&path, "", |all| all[position as usize] ^= 0x82);
        assert_eq!(
            log.read(ONE, 15, 1).unwrap_err().kind(),
            ErrorKind::InvalidData
        );
        log.repair(ONE, 10, &records[1..2]).unwrap();
        assert_eq!(log.read(ONE, 0, 1_000).unwrap(), records);
        assert_eq!(log.damaged_ranges(ONE), []);
    }
}

#[test]
fn damage_that_begins_in_expired_records_is_repaired() {
    let texts = ["first", "", "third", "fourth", "fifth"];
    let plain = Vec::from_iter(texts.map(|text| Record::new(5, 1, text)));
    for records in [plain, batches(&texts)] {
        let disk = disk::Image::default().mount();
        let mut log = FileLog::open(&disk.directory).unwrap();
        log.append(ONE, &records).unwrap();
        log.sync().unwrap();
        log = FileLog::open(&disk.directory).unwrap();
        let span = records[0].span();
        log.expire(
            ONE,
            Retention::older_than(Retention::END_OF_TIME_MS, 2 * span),
        )
        .unwrap();
        log.sync().unwrap();
        let path = log.shards[&ONE].segments[0].path(&log.path, ONE);
        let intact = fs::read(&path).unwrap();
        let first_kept = bytes_of(&records[..2]) as usize;
        for index in 0..intact.len() {
            let mut flipped = intact.clone();
            // Both the last expired record and the first kept one have a wrong checksum too.
            for position in [index, first_kept - records[1].bytes() as usize, first_kept] {
                flipped[position] = !intact[position];
            }
            for corrupted in [&flipped, &intact[..index.min(first_kept)]] {
                fs::write(&path, corrupted).unwrap();
                assert!(log.read(ONE, 2 * span, 1).is_err());
                for _ in &records {
                    if let Some(range) = log.damaged_ranges(ONE).first() {
                        let patch = &records[(range.start / span) as usize..];
                        let patch = &patch[..(range.end - range.start).div_ceil(span) as usize];
                        log.repair(ONE, range.start, patch).unwrap();
                    }
                }
                log = FileLog::open(&disk.directory).unwrap();
                disk.state.lock().images.clear();
                assert_eq!(log.extent(ONE).damage, None);
                assert_eq!(log.read(ONE, 2 * span, 1_000).unwrap(), records[2..]);
            }
        }
    }
}

#[test]
fn file_that_may_not_be_read_is_damage_and_is_kept_beside_its_repair() {
    let (_kept, directory) = written(&["first", "second"]);
    let mut log = FileLog::open(&directory).unwrap();
    let records = log.read(ONE, 0, 1_000).unwrap();
    let path = log.shards[&ONE].segments[0].path(&log.path, ONE);
    // No permission would stop root.
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    assert_eq!(
        log.read(ONE, 0, 1).unwrap_err().kind(),
        ErrorKind::InvalidData
    );
    assert!(log.extent(ONE).damage.is_some() && path.is_dir());
    log.repair(ONE, 0, &records).unwrap();
    assert_eq!(log.read(ONE, 0, 1_000).unwrap(), records);
    assert!(path.with_extension("damaged").is_dir());
}

#[test]
fn file_that_may_be_read_again_needs_no_restart() {
    let (_kept, directory) = written(&["first", "second"]);
    let mut log = FileLog::open(&directory).unwrap();
    let records = log.read(ONE, 0, 1_000).unwrap();
    let path = log.shards[&ONE].segments[0].path(&log.path, ONE);
    let aside = path.with_extension("aside");
    fs::rename(&path, &aside).unwrap();
    fs::create_dir(&path).unwrap();
    log.read(ONE, 0, 1).unwrap_err();
    fs::remove_dir(&path).unwrap();
    fs::rename(aside, path).unwrap();
    assert_eq!(log.start_read(ONE, 0, 1_000).unwrap()().unwrap(), records);
    log.finish_jobs();
    assert_eq!(log.extent(ONE).damage, None);
    assert_eq!(log.read(ONE, 0, 1_000).unwrap(), records);
}

#[test]
fn filler_is_not_served_if_a_crash_undoes_the_expiry_of_its_offset() {
    let (_kept, directory) = written(&["first", "second", "third"]);
    let mut log = FileLog::open(&directory).unwrap();
    log.expire(ONE, Retention::older_than(Retention::END_OF_TIME_MS, 2))
        .unwrap();
    let records = log.read(ONE, 2, 1).unwrap();
    fs::remove_file(log.shards[&ONE].segments[0].path(&log.path, ONE)).unwrap();
    log.read(ONE, 2, 1).unwrap_err();
    log.repair(ONE, 2, &records).unwrap();
    log = FileLog::open(&directory).unwrap();
    assert_eq!(log.damaged_ranges(ONE).pop(), Some(0..2));
    assert_eq!(values(&mut log, 2), ["third"]);
}

#[test]
fn seek_ends_near_the_first_late_record_although_times_decrease() {
    const RECORDS: u64 = 4_000;
    let time_at = |offset: u64| 10 * offset + offset * 7_919 % 500;
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    for offset in 0..RECORDS {
        log.append(ONE, &[Record::new(5, time_at(offset), vec![0; 1_000])])
            .unwrap();
    }
    log.sync().unwrap();
    log = FileLog::open(&directory).unwrap();
    log.read(ONE, RECORDS - 1, 1).unwrap();
    for time_ms in (0..11 * RECORDS).step_by(97) {
        let first = (0..RECORDS)
            .find(|offset| time_at(*offset) >= time_ms)
            .unwrap_or(RECORDS);
        assert!((first.saturating_sub(64)..=first).contains(&log.seek(ONE, 0, time_ms).unwrap()));
    }
}

mod slow {
    use super::*;

    #[test]
    fn conforms_with_rare_and_with_constant_checkpoints() {
        for checkpoint_bytes in [CHECKPOINT_BYTES, 500] {
            let open = |directory: &Directory| {
                let existed = directory.path().join(SUBDIRECTORY).exists();
                directory.set_clean_shutdown(7)?;
                let mut log = FileLog::open(directory)?;
                assert_eq!(has_reported_loss(directory), !existed);
                log.checkpoint_bytes = checkpoint_bytes;
                Ok(log)
            };
            let value = |number: u64| number.to_string().repeat(number as usize % 7).into();
            assert_eq!(
                conformance::check(TempDir::new().unwrap(), open, value),
                Ok(())
            );
        }
    }
}
