//! Large batches that are written once, with the shipped sizes.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use tempfile::TempDir;

use super::disk::{Disk, Image, Target};
use super::{ONE, OTHER, edit, has_reported_loss};
use crate::file_log::checkpoint::{Running, STALL_TIME};
use crate::file_log::write_once::LARGE_BYTES;
use crate::file_log::{CHECKPOINT_BYTES, FileLog, WriteOnce, deleter, wal};
use crate::storage::bytes_of;
use crate::{Appended, Directory, Log, NewBatch, Record, Retention, Sequence, conformance};

fn open(directory: &Directory) -> FileLog {
    directory.set_clean_shutdown(7).unwrap();
    FileLog::opener(WriteOnce::IfNew)(directory).unwrap()
}

fn new_log() -> (TempDir, Directory, FileLog) {
    let temporary = TempDir::new().unwrap();
    let directory = Directory::open(temporary.path()).unwrap();
    let log = open(&directory);
    (temporary, directory, log)
}

/// A large batch of ten offsets, whose producer is named after the offset.
fn large(offset: u64, text: &str) -> Record {
    let value = text.repeat(LARGE_BYTES as usize / text.len() + 1);
    let batch = NewBatch::opaque(value, 10).sequence(Sequence::new(offset.into(), 0));
    batch.into_record(5, 1, Appended { offset, time_ms: 1 })
}

/// Appends and syncs one large batch for each text, and returns the batches.
fn write(log: &mut FileLog, texts: &[&str]) -> Vec<Record> {
    let append = |text: &&str| {
        let record = large(log.extent(ONE).offsets.end, text);
        log.append(ONE, std::slice::from_ref(&record)).unwrap();
        log.sync().unwrap();
        record
    };
    texts.iter().map(append).collect()
}

fn is_in_wal(log: &FileLog, text: &str) -> bool {
    ["wal-0", "wal-1"].iter().any(|name| {
        let bytes = fs::read(log.path.join(name)).unwrap();
        memchr::memmem::find(&bytes, text.as_bytes()).is_some()
    })
}

/// Flips a bit in the batch of the write-ahead log that has this `index`.
fn corrupt_wal_batch(log: &FileLog, index: usize) {
    let mark = (log.wal.salt ^ log.wal.generation).to_be_bytes();
    edit(&log.path.join("wal-0"), "", |all| {
        let start = memchr::memmem::find_iter(all, &mark).nth(index).unwrap();
        all[start + 20] ^= 1;
    });
}

#[test]
fn only_small_appends_go_through_the_write_ahead_log() {
    let (_kept, directory, mut log) = new_log();
    log.append(OTHER, &[Record::new(5, 1, "small")]).unwrap();
    let records = write(&mut log, &["large"]);
    assert!(is_in_wal(&log, "small") && !is_in_wal(&log, "large"));
    let producers = log.producers(ONE);
    log = open(&directory);
    assert_eq!(log.read(ONE, 0, 1).unwrap(), records);
    assert_eq!(log.producers(ONE), producers);
    assert_eq!(log.extent(ONE).bytes, bytes_of(&records));
}

#[test]
fn rare_large_batch_does_not_wait_for_many_small_appends() {
    let (_kept, _directory, mut log) = new_log();
    for _ in 0..1_000 {
        log.append(ONE, &[Record::new(5, 1, vec![0; 1_000])])
            .unwrap();
        if log.extent(ONE).offsets.end.is_multiple_of(50) {
            log.sync().unwrap();
        }
    }
    write(&mut log, &["rare"]);
    assert!(is_in_wal(&log, "rare") && log.shards[&ONE].segments.is_empty());
    write(&mut log, &["frequent"; 10]);
    write(&mut log, &["usual"]);
    assert!(!is_in_wal(&log, "usual"));
}

#[test]
fn recent_large_batches_expire_one_by_one() {
    let (_kept, _directory, mut log) = new_log();
    let records = write(&mut log, &["large"; 6]);
    let retention = Retention {
        bytes_max: bytes_of(&records[..2]),
        ..Retention::older_than(0, 60)
    };
    for _ in 0..2 {
        log.expire(ONE, retention).unwrap();
        assert_eq!(log.extent(ONE).offsets, 40..60);
    }
}

#[test]
fn scrubber_reads_the_last_large_batch_from_its_segment() {
    let (_kept, _directory, mut log) = new_log();
    write(&mut log, &["large"]);
    let segment = log.shards[&ONE].segments[0].path(&log.path, ONE);
    edit(&segment, "large", |rest| rest[0] ^= 1);
    let job = log.start_scrub(ONE, 0, 1).unwrap();
    assert_eq!(job().unwrap_err().kind(), ErrorKind::InvalidData);
}

#[test]
fn existing_directory_keeps_its_layout_until_it_is_told_otherwise() {
    let temporary = TempDir::new().unwrap();
    let directory = Directory::open(temporary.path()).unwrap();
    for (text, mode, is_written_once) in [
        ("first", "never", false),
        ("second", "if-new", false),
        ("third", "always", true),
        ("fourth", "if-new", true),
        ("fifth", "never", false),
        ("sixth", "if-new", false),
    ] {
        let mut log = FileLog::opener(mode.parse().unwrap())(&directory).unwrap();
        write(&mut log, &[text]);
        assert_eq!(is_in_wal(&log, text), !is_written_once, "{text}");
    }
    assert_eq!(open(&directory).read(ONE, 0, usize::MAX).unwrap().len(), 6);
}

#[test]
fn bad_large_batch_is_torn_only_if_nothing_shows_its_sync() {
    for (text, is_stamped, is_torn) in [
        ("second", false, true),
        ("second", true, false),
        ("first", false, false),
    ] {
        let (_kept, directory, mut log) = new_log();
        let empty_stamp = fs::read(log.path.join("synced")).unwrap();
        let records = write(&mut log, &["first", "second"]);
        let segment = log.shards[&ONE].segments[0].path(&log.path, ONE);
        edit(&segment, text, |rest| rest[0] ^= 1);
        if !is_stamped {
            fs::write(log.path.join("synced"), empty_stamp).unwrap();
        }
        log = open(&directory);
        assert!(!has_reported_loss(&directory));
        assert_eq!(log.extent(ONE).offsets.end, if is_torn { 10 } else { 20 });
        if !is_torn {
            let index = usize::from(text == "second");
            let offset = 10 * index as u64;
            assert_eq!(
                log.read(ONE, offset, 1).unwrap_err().kind(),
                ErrorKind::InvalidData
            );
            log.repair(ONE, offset, &records[index..=index]).unwrap();
            assert_eq!(log.read(ONE, 0, usize::MAX).unwrap(), records);
        }
    }
}

/// A disk whose last batch has a large batch of one shard and a small record of the other, but no stamp.
fn with_unstamped_batch() -> (Disk, PathBuf) {
    let disk = Image::default().mount();
    let mut log = open(&disk.directory);
    write(&mut log, &["first"]);
    let stamp = fs::read(log.path.join("synced")).unwrap();
    log.append(OTHER, &[Record::new(5, 1, "small")]).unwrap();
    write(&mut log, &["second"]);
    fs::write(log.path.join("synced"), stamp).unwrap();
    (disk, log.shards[&ONE].segments[0].path(&log.path, ONE))
}

#[test]
fn last_batch_stays_if_its_segment_cannot_be_synced_again() {
    let (disk, segment) = with_unstamped_batch();
    disk.state.lock().spoil(segment.file_name().unwrap());
    let mut log = open(&disk.directory);
    assert_eq!(log.read(ONE, 10, 1).unwrap(), [large(10, "second")]);
}

#[test]
fn other_shards_of_a_torn_batch_outlast_a_kill_on_a_full_disk() {
    let (disk, segment) = with_unstamped_batch();
    fs::remove_file(segment).unwrap();
    disk.state.lock().is_full = true;
    for _ in 0..2 {
        let log = open(&disk.directory);
        assert_eq!([ONE, OTHER].map(|id| log.extent(id).offsets.end), [10, 1]);
    }
}

#[test]
fn intact_records_of_an_earlier_write_do_not_pass_for_the_last_batch() {
    let (_kept, directory, mut log) = new_log();
    let (_other_kept, _, mut other) = new_log();
    write(&mut log, &["first"]);
    let stamp = fs::read(log.path.join("synced")).unwrap();
    write(&mut log, &["later"]);
    write(&mut other, &["first", "stale"]);
    let path = |log: &FileLog| log.shards[&ONE].segments[0].path(&log.path, ONE);
    fs::copy(path(&other), path(&log)).unwrap();
    fs::write(log.path.join("synced"), stamp).unwrap();
    assert_eq!(open(&directory).extent(ONE).offsets, 0..10);
}

#[test]
fn later_pointer_restores_a_lost_one() {
    let (_kept, directory, mut log) = new_log();
    let records = write(&mut log, &["first", "second", "third"]);
    let producers = log.producers(ONE);
    corrupt_wal_batch(&log, 1);
    log = open(&directory);
    assert!(has_reported_loss(&directory));
    assert_eq!(log.damaged_ranges(ONE), []);
    assert_eq!(log.read(ONE, 0, usize::MAX).unwrap(), records);
    assert_eq!(log.producers(ONE), producers);
}

#[test]
fn records_of_lost_pointers_stay_on_disk() {
    for lost in [0, 1] {
        let (_kept, directory, mut log) = new_log();
        let texts = &["first", "second"][..=lost];
        write(&mut log, texts);
        corrupt_wal_batch(&log, lost);
        log = open(&directory);
        assert!(has_reported_loss(&directory));
        write(&mut log, &["third"]);
        let mut files = log.path.read_dir().unwrap().flatten();
        let value = large(10 * lost as u64, texts[lost]).value;
        assert!(files.any(|file| fs::read(file.path()).unwrap().ends_with(&value)));
    }
}

#[test]
fn segment_that_fails_costs_no_sync() {
    let disk = Image::default().mount();
    let mut log = open(&disk.directory);
    disk.state.lock().failing = Some(Target::LargeBatch);
    let records = write(&mut log, &["first"]);
    assert!(is_in_wal(&log, "first"));
    fs::remove_file(log.shards[&ONE].segments[0].path(&log.path, ONE)).unwrap();
    assert_eq!(open(&disk.directory).read(ONE, 0, 1).unwrap(), records);
}

#[test]
fn records_after_the_loss_of_a_segment_go_to_a_new_one() {
    let (_kept, directory, mut log) = new_log();
    write(&mut log, &["first"]);
    fs::remove_file(log.shards[&ONE].segments[0].path(&log.path, ONE)).unwrap();
    let records = write(&mut log, &["second", "third"]);
    assert!(!is_in_wal(&log, "third"));
    log = open(&directory);
    assert_eq!(log.damaged_ranges(ONE).pop(), Some(0..10));
    assert_eq!(log.read(ONE, 10, usize::MAX).unwrap(), records);
}

#[test]
fn lost_write_ahead_log_costs_no_more_than_a_checkpoint() {
    let (_kept, directory, mut log) = new_log();
    let count = (CHECKPOINT_BYTES / LARGE_BYTES) as usize;
    write(&mut log, &vec!["large"; count + 1]);
    let path = log.path.clone();
    drop(log);
    deleter::delete_now(wal::FILES.map(|name| path.join(name)));
    assert!(open(&directory).extent(ONE).bytes > CHECKPOINT_BYTES - 2 * LARGE_BYTES);
}

#[test]
fn appends_that_outrun_a_checkpoint_wait_for_room_and_not_in_their_sync() {
    const VALUE_BYTES: usize = 1_000;
    let (_temporary, _directory, mut log) = new_log();
    let append = |log: &mut FileLog| {
        log.append(ONE, &[Record::new(5, 1, vec![7; VALUE_BYTES])])
            .unwrap();
        log.sync().unwrap();
    };
    append(&mut log);
    let (opener, gate) = std::sync::mpsc::sync_channel(0);
    let began = tokio::time::Instant::now();
    log.checkpoint = Some(Running::start_after(
        log.plan_checkpoint().into(),
        Some(gate),
    ));
    assert!(log.has_room());
    log.checkpoint_bytes = 4 * VALUE_BYTES as u64;
    (0..10).for_each(|_| append(&mut log));
    assert!(!log.has_room() || began.elapsed() > STALL_TIME);
    drop(opener);
    log.checkpoint.as_ref().unwrap().checkpoint.wait_for(1.0);
    assert!(log.has_room());
}

mod slow {
    use super::*;

    #[test]
    fn conforms_when_most_records_are_written_once() {
        for checkpoint_bytes in [CHECKPOINT_BYTES, 500] {
            let open = |directory: &Directory| {
                let mut log = FileLog::opener(WriteOnce::IfNew)(directory)?;
                log.checkpoint_bytes = checkpoint_bytes;
                log.large.as_mut().unwrap().large_bytes = 20;
                Ok(log)
            };
            let value = |number: u64| number.to_string().repeat(number as usize % 7).into();
            assert_eq!(
                conformance::check(TempDir::new().unwrap(), open, value),
                Ok(())
            );
        }
    }

    #[test]
    fn large_batches_wait_for_no_checkpoint_and_take_bounded_memory() {
        let (_kept, directory, mut log) = new_log();
        // The checkpoint hangs when it opens this pipe, after it has written the small record to the shard's segment.
        let pipe = log.path.join("manifest.new");
        assert!(
            std::process::Command::new("mkfifo")
                .arg(&pipe)
                .status()
                .unwrap()
                .success()
        );
        log.checkpoint_bytes = 1;
        log.append(ONE, &[Record::new(5, 1, "small")]).unwrap();
        log.sync().unwrap();
        log.checkpoint_bytes = CHECKPOINT_BYTES;
        let count = 5 * CHECKPOINT_BYTES / LARGE_BYTES;
        write(&mut log, &vec!["large"; count as usize]);
        let is_running = !log.checkpoint.as_ref().unwrap().has_ended();
        let _releasing = fs::File::options()
            .read(true)
            .write(true)
            .open(&pipe)
            .unwrap();
        assert!(is_running);
        assert!(log.shards[&ONE].memory_start() > 10 * count / 2);
        drop(log);
        fs::remove_file(pipe).unwrap();
        log = open(&directory);
        assert_eq!(log.extent(ONE).offsets, 0..1 + 10 * count);
        assert_eq!(log.read(ONE, 0, 1).unwrap()[0].value, "small");
    }
}
