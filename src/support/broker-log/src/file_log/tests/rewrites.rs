//! Rewrites on real files: the space and the segments that they leave, and corrupt records beside them.

use std::fs;
use std::time::Duration;

use super::{ONE, edit, has_reported_loss, written};
use crate::compaction::gap;
use crate::file_log::{FileLog, SUBDIRECTORY, segment};
use crate::{CompactionMarks, Directory, Log, Record, Retention, ShardId};

const VALUES: [&str; 6] = ["alpha", "bravo", "charlie", "delta", "echo", "foxtrot"];

fn record(offset: u64) -> Record {
    Record::new(5, offset, VALUES[offset as usize])
}

fn rewrite(log: &mut FileLog, offset: u64, records: &[Record]) {
    let marks = CompactionMarks {
        basis: 6,
        ..CompactionMarks::default()
    };
    log.set_compaction(ONE, marks, None).unwrap();
    log.start_rewrite(ONE, offset, records.into()).unwrap()().unwrap();
    log.finish_rewrite(ONE).unwrap();
    log.sync().unwrap();
    log.deleter.wait();
}

fn own_files(log: &FileLog) -> Vec<std::path::PathBuf> {
    let mut files = segment::list(&log.path).unwrap();
    files.retain(|path| segment::SegmentFile::at(path).unwrap().shard == ONE);
    files
}

fn stored_format(directory: &Directory) -> u32 {
    let path = directory.path().join(SUBDIRECTORY).join("manifest");
    crate::file_log::Manifest::read_file(&path).unwrap().format
}

#[test]
fn rewrite_merges_segments_and_frees_their_files() {
    let (_kept, directory) = written(&[]);
    for offset in 0..6 {
        let mut log = FileLog::open(&directory).unwrap();
        log.shards
            .values_mut()
            .for_each(|shard| shard.close_segment());
        log.append(ONE, &[record(offset)]).unwrap();
        log.sync().unwrap();
        log.shards
            .values_mut()
            .for_each(|shard| shard.close_segment());
        log.is_checkpoint_wanted = true;
        log.sync().unwrap();
    }
    let mut log = FileLog::open(&directory).unwrap();
    assert_eq!(own_files(&log).len(), 6);
    let records = [record(0), gap(1..5, 5, 4), record(5)];
    rewrite(&mut log, 0, &records);
    let [file] = &own_files(&log)[..] else {
        panic!("{:?}", own_files(&log));
    };
    assert_eq!(file.metadata().unwrap().len(), log.extent(ONE).bytes);
    assert_eq!(log.read(ONE, 0, 1_000).unwrap(), records);
}

#[test]
fn rewrites_of_many_shards_share_one_checkpoint() {
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    let shards = Vec::from_iter((0..20).map(|number| ShardId { group: 1, number }));
    let generation = log.wal.generation;
    for &shard in &shards {
        log.append(shard, &[record(0), record(1)]).unwrap();
        assert_eq!(log.rewritable_end(shard, 2), 0);
    }
    log.sync().unwrap();
    let running = log.checkpoint.as_ref().unwrap();
    running.checkpoint.wait_for(f64::INFINITY);
    log.poll_checkpoint();
    // The test may be slower than the rest after that checkpoint.
    log.rest_end = log.rest_end.map(|end| end + Duration::from_hours(1));
    for &shard in &shards {
        assert_eq!(log.rewritable_end(shard, 2), 2);
        log.append(shard, &[record(2)]).unwrap();
        log.start_rewrite(shard, 0, [gap(0..1, 5, 0)].into())
            .unwrap()()
        .unwrap();
        log.finish_rewrite(shard).unwrap();
        log.sync().unwrap();
    }
    assert_eq!(log.wal.generation, generation + 1);

    // An idle log asks for the sync that lists the new segments.
    assert!(!log.wants_sync());
    log.rest_end = None;
    assert!(log.wants_sync());
    log.sync().unwrap();
    assert!(log.wal.generation == generation + 2 && !log.wants_sync());
}

#[test]
fn recent_records_are_found_by_their_times_and_their_size_after_a_restart() {
    let (_kept, directory) = written(&VALUES[..4]);
    let mut log = FileLog::open(&directory).unwrap();
    log.append(ONE, &[record(4), record(5)]).unwrap();
    let mut start = |oldest_ms, bytes_max| {
        let recent = log.recent(ONE, oldest_ms, bytes_max).unwrap();
        recent.offsets.start
    };
    // One segment has the first four records.
    assert_eq!([3, 4, 5, 6].map(|ms| start(ms, u64::MAX)), [0, 4, 5, 6]);
    let last_bytes = record(5).bytes();
    assert_eq!([start(0, last_bytes), start(0, last_bytes - 1)], [5, 6]);
}

#[test]
fn merged_records_still_expire_by_their_age() {
    let (_kept, directory) = written(&[]);
    let mut log = FileLog::open(&directory).unwrap();
    let records = Vec::from_iter((0..100).map(|time_ms| Record::new(5, time_ms, "x")));
    log.append(ONE, &records).unwrap();
    log.sync().unwrap();
    drop(log);
    let mut log = FileLog::open(&directory).unwrap();
    log.expire(ONE, Retention::older_than(60, 0)).unwrap();
    rewrite(&mut log, 0, &records);
    log.expire(ONE, Retention::older_than(60, 100)).unwrap();
    assert!((50..=60).contains(&log.extent(ONE).offsets.start));
}

#[test]
fn patch_of_another_size_leaves_other_corrupt_records_to_later_ones() {
    let (_kept, directory) = written(&VALUES);
    let mut log = FileLog::open(&directory).unwrap();
    for value in ["bravo", "charlie", "echo"] {
        edit(&own_files(&log)[0], value, |rest| rest[0] ^= 1);
    }
    log.read(ONE, 1, 1).unwrap_err();
    assert_eq!(log.damaged_ranges(ONE), [1..3, 4..5]);
    rewrite(&mut log, 1, &[gap(1..2, 5, 1)]);
    assert_eq!(log.damaged_ranges(ONE), [2..3, 4..5]);
    drop(log);

    let mut log = FileLog::open(&directory).unwrap();
    assert_eq!(log.damaged_ranges(ONE), [2..3, 4..5]);
    rewrite(&mut log, 2, &[record(2)]);
    log.repair(ONE, 4, &[record(4)]).unwrap();
    assert_eq!(log.damaged_ranges(ONE), []);
    for offset in [0, 2, 3, 4, 5] {
        assert_eq!(log.read(ONE, offset, 1).unwrap(), [record(offset)]);
    }
}

#[test]
fn read_that_has_failed_before_a_patch_is_repeated() {
    let (_kept, directory) = written(&VALUES);
    let mut log = FileLog::open(&directory).unwrap();
    edit(&own_files(&log)[0], "bravo", |rest| rest[0] ^= 1);
    log.start_read(ONE, 1, 1).unwrap()().unwrap_err();
    log.finish_jobs();
    rewrite(&mut log, 1, &[record(1)]);
    assert_eq!(
        log.read(ONE, 1, 1).unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
    assert_eq!(log.start_read(ONE, 1, 1).unwrap()().unwrap(), [record(1)]);
}

#[test]
fn rewrite_soon_outlasts_the_write_ahead_log() {
    let (_kept, directory) = written(&VALUES);
    let mut log = FileLog::open(&directory).unwrap();
    rewrite(&mut log, 1, &[gap(1..3, 5, 2)]);
    let path = log.path.clone();
    drop(log);
    for name in ["wal-0", "wal-1"] {
        fs::remove_file(path.join(name)).unwrap();
    }
    assert_eq!(
        FileLog::open(&directory).unwrap().read(ONE, 0, 1).unwrap(),
        [record(0)]
    );
}

#[test]
fn rewrite_that_is_not_finished_leaves_no_file() {
    let (_kept, directory) = written(&VALUES);
    let mut log = FileLog::open(&directory).unwrap();
    let before = own_files(&log);
    log.start_rewrite(ONE, 1, [gap(1..3, 5, 2)].into()).unwrap()().unwrap();
    log.truncate(ONE, 5).unwrap();
    log.finish_rewrite(ONE).unwrap_err();
    log.deleter.wait();
    assert_eq!(own_files(&log), before);
}

#[test]
fn format_is_raised_only_while_a_shard_is_compacted() {
    let (_kept, directory) = written(&VALUES);
    rewrite(
        &mut FileLog::open(&directory).unwrap(),
        1,
        &[gap(1..3, 5, 2)],
    );
    let mut log = FileLog::open(&directory).unwrap();
    assert_eq!(stored_format(&directory), 5);
    log.reset(ONE, 0).unwrap();
    log.sync().unwrap();
    drop(log);
    FileLog::open(&directory).unwrap();
    assert_eq!(stored_format(&directory), 3);
}

#[test]
fn marks_after_a_lost_rewrite_are_not_believed() {
    let (_kept, directory) = written(&VALUES);
    let mut log = FileLog::open(&directory).unwrap();
    log.deleter.close();
    log.append(ONE, &[Record::new(5, 6, "beside the rewrite")])
        .unwrap();
    log.start_rewrite(ONE, 1, [gap(1..3, 5, 2)].into()).unwrap()().unwrap();
    log.finish_rewrite(ONE).unwrap();
    log.is_checkpoint_wanted = false;
    log.sync().unwrap();
    let clean = CompactionMarks {
        basis: 6,
        clean: 5,
        ..CompactionMarks::default()
    };
    log.set_compaction(ONE, clean, None).unwrap();
    log.sync().unwrap();
    let wal = log.path.join("wal-0");
    drop(log);
    edit(&wal, "beside the rewrite", |rest| rest[0] ^= 1);

    let mut log = FileLog::open(&directory).unwrap();
    assert!(has_reported_loss(&directory));
    assert_eq!(log.read(ONE, 1, 1).unwrap(), [record(1)]);
    assert_eq!(log.compaction(ONE), Some(CompactionMarks::default()));
    let names = fs::read_dir(&log.path)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let kept = names.filter(|name| name.to_str().unwrap().starts_with("1-0-"));
    assert!(kept.count() > 1, "the files of the lost rewrite are kept");
}

#[test]
fn file_is_kept_when_a_gap_replaces_its_unreadable_records() {
    let (_kept, directory) = written(&VALUES);
    let mut log = FileLog::open(&directory).unwrap();
    let path = own_files(&log).remove(0);
    // The zeros cover the length of the next record, which hides the rest.
    edit(&path, "bravo", |rest| rest[..20].fill(0));
    let bytes = fs::read(&path).unwrap();
    log.read(ONE, 1, 1).unwrap_err();
    assert_eq!(log.damaged_ranges(ONE).first(), Some(&(1..6)));
    rewrite(&mut log, 1, &[gap(1..6, 5, 1)]);
    assert_eq!(log.damaged_ranges(ONE), []);
    assert_eq!(fs::read(path.with_extension("damaged")).unwrap(), bytes);
}
