use std::path::Path;

use tempfile::TempDir;

use super::*;
use crate::conformance;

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

/// Changes a file from the first place at which it has `text`.
fn edit(path: &Path, text: &str, change: impl FnOnce(&mut [u8])) {
    let mut bytes = fs::read(path).unwrap();
    let start = memchr::memmem::find(&bytes, text.as_bytes()).unwrap();
    change(&mut bytes[start..]);
    fs::write(path, bytes).unwrap();
}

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
fn torn_tail_is_no_loss_but_damage_to_a_synced_batch_is() {
    let damages: [fn(&mut [u8]); 2] = [|rest| rest.fill(0), |rest| rest[0] ^= 1];
    for (is_torn, damage) in [true, false]
        .into_iter()
        .flat_map(|is_torn| damages.map(|damage| (is_torn, damage)))
    {
        let (_kept, directory) = written(&[]);
        let mut log = FileLog::open(&directory).unwrap();
        let synced = log.path.join("synced");
        let [stamp, _] = ["first", "second"].map(|value| {
            log.append(ONE, &[Record::new(5, 0, value)]).unwrap();
            log.sync().unwrap();
            fs::read(&synced).unwrap()
        });
        edit(&log.path.join("wal-0"), "second", damage);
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
        log.expire(
            ONE,
            Retention {
                keep_from,
                oldest_ms,
                bytes_max: u64::MAX,
            },
        )
        .unwrap();
        log.sync().unwrap();
        assert_eq!(segment::list(&log.path).unwrap().len(), files);
    }
    drop(log);
    assert_eq!(
        FileLog::open(&directory).unwrap().extent(ONE),
        Extent::new(2..2, 0)
    );
}
