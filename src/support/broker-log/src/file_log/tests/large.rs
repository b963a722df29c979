//! Logs with many segments: their deletion, and their manifest.

use std::fs;

use super::disk::{Disk, Image};
use super::{ONE, OTHER, values};
use crate::file_log::manifest::{Manifest, SPLIT_FORMAT, WHOLE_FORMAT};
use crate::file_log::segment::{self, Segment};
use crate::file_log::shard::{ShardLog, StoredShard};
use crate::file_log::{FileLog, SplitManifest, WriteOnce};
use crate::{Directory, Log, Record};

const SEGMENTS: usize = 10;

fn open(directory: &Directory, split: SplitManifest) -> FileLog {
    FileLog::opener_with(WriteOnce::Always, split)(directory).unwrap()
}

/// A disk on which the first shard has [`SEGMENTS`] segments of one record.
fn with_segments(split: SplitManifest) -> (Disk, FileLog) {
    let disk = Image::default().mount();
    let mut log = open(&disk.directory, split);
    for _ in 0..SEGMENTS {
        log.append(ONE, &[Record::new(5, 1, "value")]).unwrap();
        log.sync().unwrap();
        drop(log);
        log = open(&disk.directory, split);
        log.shards.get_mut(&ONE).unwrap().close_segment();
        log.checkpoint_bytes = 1;
    }
    (disk, log)
}

fn files(log: &FileLog) -> usize {
    log.deleter.wait();
    segment::list(&log.path).unwrap().len()
}

#[test]
fn start_ends_the_deletions_that_a_stop_has_left_even_on_a_full_disk() {
    for is_full in [false, true] {
        let (disk, mut log) = with_segments(SplitManifest::IfNew);
        log.checkpoint_bytes = u64::from(u32::MAX);
        log.deleter.close();
        log.reset(ONE, 0).unwrap();
        log.sync().unwrap();
        assert_eq!(files(&log), SEGMENTS);
        drop(log);
        disk.state.lock().is_full = is_full;
        let mut log = open(&disk.directory, SplitManifest::IfNew);
        log.sync().unwrap();
        assert_eq!(files(&log), 0);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn failed_unlink_is_tried_again() {
    let (_disk, mut log) = with_segments(SplitManifest::IfNew);
    let path = log.shards[&ONE].segments[0].path(&log.path, ONE);
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    log.reset(ONE, 0).unwrap();
    log.sync().unwrap();
    // The first file has had its turn once the later ones are gone.
    let began = tokio::time::Instant::now();
    while segment::list(&log.path).unwrap().len() > 1 {
        assert!(began.elapsed().as_secs() < 60);
        std::thread::yield_now();
    }
    let file = log.path.join("file");
    fs::write(&file, "").unwrap();
    let (cwd, exchange) = (rustix::fs::CWD, rustix::fs::RenameFlags::EXCHANGE);
    rustix::fs::renameat_with(cwd, &file, cwd, &path, exchange).unwrap();
    assert_eq!(files(&log), 0);
}

#[test]
fn pending_deletions_are_not_kept_after_a_loss() {
    let (disk, mut log) = with_segments(SplitManifest::IfNew);
    log.deleter.close();
    log.reset(ONE, 0).unwrap();
    log.sync().unwrap();
    let path = log.path.clone();
    drop(log);
    fs::remove_file(path.join("wal-0")).unwrap();
    open(&disk.directory, SplitManifest::IfNew);
    let names = path
        .read_dir()
        .unwrap()
        .flatten()
        .map(|file| file.file_name());
    let left = Vec::from_iter(names.filter(|name| name.as_encoded_bytes().starts_with(b"1-0-")));
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn file_whose_name_will_be_used_again_is_not_left_to_the_background() {
    let (disk, log) = with_segments(SplitManifest::Never);
    let next = Segment {
        number: log.last_segment + 1,
        ..Segment::default()
    };
    let mut log = log;
    log.checkpoint_bytes = u64::from(u32::MAX);
    log.append(OTHER, &[Record::new(5, 1, "new")]).unwrap();
    log.sync().unwrap();
    fs::write(
        next.path(&log.path, OTHER),
        "of a checkpoint that was cut short",
    )
    .unwrap();
    drop(log);
    let mut log = open(&disk.directory, SplitManifest::Never);
    assert_eq!(log.shards[&OTHER].segments[0].number, next.number);
    assert_eq!(files(&log), SEGMENTS + 1);
    assert_eq!(log.read(OTHER, 0, 1).unwrap()[0].value, "new");
}

#[test]
fn existing_directory_keeps_its_manifest_until_it_is_told_otherwise() {
    let (disk, log) = with_segments(SplitManifest::Never);
    let path = log.path.clone();
    drop(log);
    for (mode, is_split) in [
        ("if-new", false),
        ("always", true),
        ("if-new", true),
        ("never", false),
        ("if-new", false),
    ] {
        let mut log = open(&disk.directory, mode.parse().unwrap());
        let format = Manifest::read_file(&path.join("manifest")).unwrap().format;
        assert_eq!(format == SPLIT_FORMAT, is_split, "{mode}");
        let bases = ["manifest-0", "manifest-1"].map(|name| path.join(name).exists());
        assert_eq!(
            bases.map(usize::from).iter().sum::<usize>(),
            usize::from(is_split)
        );
        assert!((0..SEGMENTS as u64).all(|offset| values(&mut log, offset) == ["value"]));
    }
}

#[test]
fn split_manifest_remembers_that_batches_were_written_once() {
    let (disk, mut log) = with_segments(SplitManifest::Always);
    log.append(ONE, &[Record::new(5, 1, vec![7; 1 << 20])])
        .unwrap();
    log.sync().unwrap();
    let path = log.path.join("manifest");
    drop(log);
    open(&disk.directory, SplitManifest::Always);
    open(&disk.directory, SplitManifest::Never);
    assert_eq!(Manifest::read_file(&path).unwrap().format, WHOLE_FORMAT);
}

#[test]
fn first_copy_of_a_manifest_or_base_is_found_in_a_file_of_a_wrong_length() {
    let (disk, log) = with_segments(SplitManifest::Always);
    let path = log.path.clone();
    drop(log);
    for change in [-4_096, -1, 100] {
        let base = Manifest::read(&path).unwrap().unwrap().base.unwrap();
        for path in [path.join("manifest"), base.path(&path)] {
            let file = fs::File::options().write(true).open(path).unwrap();
            let length = file.metadata().unwrap().len();
            file.set_len(length.saturating_add_signed(change)).unwrap();
        }
        let mut log = open(&disk.directory, SplitManifest::Always);
        assert_eq!(values(&mut log, 0), ["value"]);
    }
}

#[test]
fn log_without_its_base_does_not_open_and_deletes_nothing() {
    let (disk, log) = with_segments(SplitManifest::Always);
    let path = log.path.clone();
    drop(log);
    let base = Manifest::read(&path).unwrap().unwrap().base.unwrap();
    fs::remove_file(base.path(&path)).unwrap();
    let error = FileLog::open(&disk.directory).err().unwrap().to_string();
    assert!(
        error.contains("manifest-") && error.contains("missing"),
        "{error}"
    );
    assert_eq!(segment::list(&path).unwrap().len(), SEGMENTS);
}

/// The bytes of manifests for each appended byte, beside 100,000 full segments whose files are not needed.
fn manifest_share(split: SplitManifest) -> f64 {
    const STORED: u64 = 100_000;
    const RECORD_BYTES: usize = 1 << 20;
    const CHECKPOINTS: usize = 4;
    let temporary = tempfile::TempDir::new().unwrap();
    let mut log = open(&Directory::open(temporary.path()).unwrap(), split);
    let segments = (0..STORED).map(|index| Segment {
        number: index + 1,
        start: index * 16_000,
        end: (index + 1) * 16_000,
        bytes: 16 << 20,
        first_ms: 1_800_000_000_000,
        last_ms: 1_800_000_000_000,
        first_checksum: Some(7),
        ..Segment::default()
    });
    let stored = StoredShard {
        id: OTHER,
        end: STORED * 16_000,
        segments: segments.collect(),
        ..StoredShard::default()
    };
    log.shards.insert(OTHER, ShardLog::load(stored).unwrap());
    log.last_segment = STORED;
    let mut appended = 0;
    // The bytes that each checkpoint writes. The first one stands for a start, which writes everything.
    let mut written = Vec::new();
    while written.len() <= CHECKPOINTS {
        log.append(ONE, &[Record::new(5, 1, vec![7; RECORD_BYTES])])
            .unwrap();
        appended += RECORD_BYTES * usize::from(!written.is_empty());
        log.sync().unwrap();
        if let Some(running) = &log.checkpoint {
            running.checkpoint.wait_for(f64::INFINITY);
            let names = ["manifest", "manifest-0", "manifest-1"];
            let files = names.iter().map(|name| log.path.join(name));
            let is_new = |path: &_| {
                Manifest::read_file(path).is_ok_and(|own| own.generation == log.wal.generation)
            };
            let new = files.filter(|path| is_new(path));
            written.push(new.map(|path| path.metadata().unwrap().len()).sum::<u64>());
        }
    }
    written[1..].iter().sum::<u64>() as f64 / appended as f64
}

#[test]
fn split_manifest_adds_little_to_the_appends_of_a_large_log() {
    assert!(manifest_share(SplitManifest::Never) > 0.7);
    let share = manifest_share(SplitManifest::Always);
    assert!(share > 0.0 && share < 0.01, "{share}");
}
