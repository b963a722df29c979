use super::*;
use crate::engine::{Change, Durability, Profile, block_cache};
use crate::error::EngineError;
use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use test_random::Random;

const VALUE_BYTES: usize = 64 << 10;
const MIB: u64 = 1 << 20;

fn open(dir: &Path) -> RocksEngine {
    let profile = Profile::State {
        write_buffer_bytes: 64 << 20,
    };
    RocksEngine::open(dir, &profile, &[FAMILY], &block_cache(1 << 20)).unwrap()
}

/// An incompressible value.
fn value(number: u8) -> Vec<u8> {
    Random::new(number.into()).bytes(VALUE_BYTES)
}

/// Writes one table file and compacts it, without a step of the collection.
fn write(engine: &RocksEngine, puts: impl Iterator<Item = u8>, deletes: impl Iterator<Item = u8>) {
    let puts = puts.map(|number| Change::Put {
        family: FAMILY,
        key: vec![number].into(),
        value: value(number).into(),
    });
    let deletes = deletes.map(|number| Change::Delete {
        family: FAMILY,
        key: vec![number].into(),
    });
    engine
        .write(&puts.chain(deletes).collect(), Durability::Flushed)
        .unwrap();
    engine.rewrite(FAMILY, None, None).unwrap();
}

fn assert_holds(engine: &RocksEngine, numbers: impl Iterator<Item = u8>) {
    let found = |number| Some(engine.latest().get(FAMILY, &[number]).unwrap()?.to_vec());
    assert!((0..=u8::MAX).filter_map(found).eq(numbers.map(value)));
}

fn blob_files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|kind| kind == "blob"))
        .collect()
}

#[test]
fn tolerated_garbage_is_a_quarter_of_a_large_store() {
    for (live_mib, tolerated_mib) in [(0, 4), (10, 40), (100, 153), (8000, 2128)] {
        let with = |garbage_bytes| Blobs {
            files: 1,
            live_bytes: live_mib * MIB,
            garbage_bytes,
        };
        assert!(!with(tolerated_mib * MIB).is_wasteful(), "{live_mib}");
        assert!(with(tolerated_mib * MIB + 1).is_wasteful(), "{live_mib}");
    }
}

#[test]
fn long_lived_values_do_not_keep_their_files() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    write(&engine, 0..200, 0..0);
    write(&engine, 0..0, (0..200).filter(|number| number % 50 != 0));
    assert!(engine.blobs().unwrap().garbage_bytes > 10 * MIB);
    engine.flush().unwrap();
    assert_eq!(engine.blobs().unwrap().garbage_bytes, 0);
    assert_holds(&engine, (0..200).step_by(50));

    // The collection is off again, so a little garbage causes no copy until it is asked for.
    write(&engine, 200..201, 0..1);
    engine.flush().unwrap();
    assert!(engine.blobs().unwrap().garbage_bytes > 0);
    engine.reclaim(&|| true).unwrap();
    assert_eq!(engine.blobs().unwrap().garbage_bytes, 0);
    assert_holds(&engine, (50..=200).step_by(50));
}

#[test]
fn values_are_copied_only_if_the_disk_has_room() {
    let dir = tempfile::tempdir().unwrap();
    let mut engine = open(dir.path());
    write(&engine, 0..40, 0..0);
    write(&engine, 0..0, 0..20);
    engine.free_disk_bytes = |_| 8 * MIB;
    assert_matches!(engine.reclaim(&|| true), Err(EngineError::NoSpace(_)));
    assert!(engine.blobs().unwrap().garbage_bytes > 0);
    engine.free_disk_bytes = |_| 16 * MIB;
    engine.reclaim(&|| true).unwrap();
    assert_eq!(engine.blobs().unwrap().garbage_bytes, 0);
    assert_holds(&engine, 20..40);
}

#[test]
fn tables_are_not_rewritten_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut engine = open(dir.path());
    write(&engine, 10..20, 0..0);
    engine.free_disk_bytes = |_| 0;
    assert_matches!(engine.reclaim(&|| true), Err(EngineError::NoSpace(_)));
    assert!(!engine.rewrite(FAMILY, None, None).unwrap());
    for (key, is_in_a_table) in [(9, false), (10, true), (19, true), (20, false)] {
        let key = Some(&vec![key]);
        assert_eq!(engine.rewrite(FAMILY, key, key).unwrap(), !is_in_a_table);
    }
}

#[test]
fn idle_store_uncaches_only_deleted_values() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let cached_when_idle = || {
        engine.flush().unwrap();
        engine.flush().unwrap();
        engine.cache.blocks.get_usage() / VALUE_BYTES
    };
    // The second round shows that the cache fills again.
    for _ in 0..2 {
        write(&engine, 0..4, 0..0);
        assert_holds(&engine, 0..4);
        assert!(cached_when_idle() >= 4);
        write(&engine, 0..0, 0..4);
        assert_eq!(cached_when_idle(), 0);
    }
}

#[test]
fn small_flushes_do_not_pile_up_blob_files() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    for number in 0..50 {
        write(&engine, number..=number, 0..0);
        engine.flush().unwrap();
    }
    let files = engine.blobs().unwrap().files;
    assert!((1..=35).contains(&files), "{files} files");
    assert_holds(&engine, 0..50);
}

#[test]
fn blob_files_stay_within_the_limit_on_open_files() {
    const LIMIT: usize = 60;
    let open_files = |limit| {
        let dir = tempfile::tempdir().unwrap();
        let profile = Profile::State {
            write_buffer_bytes: 64 << 20,
        };
        let cache = block_cache(1 << 20).with_open_files_max(limit);
        let engine = RocksEngine::open(dir.path(), &profile, &[FAMILY], &cache).unwrap();
        let one_value_per_file = [("blob_file_size", "1")];
        engine
            .db
            .set_options_cf(engine.family(FAMILY), &one_value_per_file)
            .unwrap();
        write(&engine, 0..100, 0..0);
        assert_holds(&engine, 0..100);
        let root = dir.path().canonicalize().unwrap();
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
        descriptors
            .filter_map(|entry| fs::read_link(entry.path()).ok())
            .filter(|path| path.starts_with(&root))
            .count()
    };
    assert!(open_files(None) > LIMIT);
    assert!(open_files(Some(LIMIT)) <= LIMIT);
}

#[test]
fn values_in_table_files_move_to_blob_files() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let inline = [
        ("enable_blob_files", "false"),
        ("target_file_size_base", "524288"),
    ];
    engine
        .db
        .set_options_cf(engine.family(FAMILY), &inline)
        .unwrap();
    write(&engine, 0..100, 0..0);
    engine.rewrite(FAMILY, None, None).unwrap();
    drop(engine);

    let engine = open(dir.path());
    let moved = || engine.blobs().unwrap().live_bytes as usize / VALUE_BYTES;
    engine.flush().unwrap();
    assert!((1..100).contains(&moved()), "one step moved {}", moved());
    (0..5).for_each(|_| engine.flush().unwrap());
    assert_eq!(moved(), 100);
    assert_holds(&engine, 0..100);
}

#[test]
fn damaged_or_missing_blob_file_is_corruption() {
    let dir = tempfile::tempdir().unwrap();
    write(&open(dir.path()), 0..1, 0..0);
    let file = blob_files(dir.path()).pop().unwrap();
    let whole = fs::read(&file).unwrap();
    let is_detected = |damage: &str| {
        let engine = open(dir.path());
        match engine.latest().get(FAMILY, &[0]) {
            Ok(found) => assert!(found.unwrap() == value(0), "{damage}"),
            Err(error) => assert!(error.is_corruption(), "{damage}: {error:?}"),
        }
        engine.corruption().is_some()
    };
    // The file's header has no checksum, so each of its bytes gets a turn.
    const HEADER_BYTES: usize = 30;
    for at in (0..HEADER_BYTES).chain([HEADER_BYTES, whole.len() / 2, whole.len() - 1]) {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x14;
        fs::write(&file, damaged).unwrap();
        assert!(
            is_detected(&format!("byte {at}")) || at < HEADER_BYTES,
            "byte {at}"
        );
    }
    fs::write(&file, &whole[..whole.len() / 2]).unwrap();
    assert!(is_detected("truncated"));
    fs::remove_file(&file).unwrap();
    assert!(is_detected("missing"));
}
