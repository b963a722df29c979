//! What survives reopening, crashes and checkpoints.

use super::node::{FAMILIES, KEYS, Node, OTHER, commit, copy, on_both};
use super::reads::entries;
use std::assert_matches;
use storage::{
    DataDir, Error, Identity, LogWrite, OpenOptions, Order, Read, Record, Result, Watermark,
};
use test_random::Random;

fn record(index: u64) -> Record {
    Record {
        index,
        payload: format!("record {index}").into(),
    }
}

fn check_reopen(node: &mut Node) -> Result<()> {
    let (mut directory, mut stores) = node.open()?;
    assert_eq!(directory.identity(), None);
    let identity = Identity {
        cluster_id: 11,
        node_id: 1,
        incarnation: 2,
        instance: 9,
        watermark: Watermark {
            index: 3,
            term: 4,
            vote: 1,
        },
    };
    directory.save_identity(&identity)?;
    let write = LogWrite {
        records: (1..=3).map(record).collect(),
        values: vec![("hard_state", "term 4".into())],
    };
    stores.log.write(&write, true)?;
    commit(&mut stores, |batch| batch.put(KEYS, b"a", b"1"))?;
    stores.state.flush()?;
    drop((directory, stores));

    let (directory, stores) = node.open()?;
    assert_eq!(directory.identity(), Some(&identity));
    assert_eq!(stores.log.read(1..4, usize::MAX)?, write.records);
    assert_eq!(
        stores.log.value("hard_state")?.as_deref(),
        Some(&b"term 4"[..])
    );
    assert_eq!(
        entries(&stores.state.view(), "", None, Order::Forward)?,
        ["a=1"]
    );
    Ok(())
}

#[test]
fn writes_survive_reopen() {
    on_both(check_reopen);
}

fn check_crash(node: &mut Node) -> Result<()> {
    let (directory, mut stores) = node.open()?;
    let write = LogWrite {
        records: vec![record(1), record(2)],
        values: Vec::new(),
    };
    stores.log.write(&write, true)?;
    commit(&mut stores, |batch| batch.put(KEYS, b"a", b"1"))?;
    stores.state.flush()?;
    commit(&mut stores, |batch| {
        batch.put(KEYS, b"a", b"2");
        batch.put(OTHER, b"b", b"2");
    })?;
    assert_eq!(stores.state.flushed_index()?, 1);
    node.crash((directory, stores));

    let (_directory, stores) = node.open()?;
    assert_eq!(stores.log.last_index(), 2, "synced records survive");
    assert_eq!(
        stores.state.applied().index,
        1,
        "unflushed state is replayed"
    );
    let view = stores.state.view();
    assert_eq!(view.get(KEYS, b"a")?.as_deref(), Some(&b"1"[..]));
    assert_eq!(view.get(OTHER, b"b")?, None);
    Ok(())
}

#[test]
fn crash_keeps_synced_log_and_flushed_state() {
    on_both(check_crash);
}

fn check_checkpoint(node: &mut Node) -> Result<()> {
    let (directory, mut stores) = node.open()?;
    commit(&mut stores, |batch| {
        batch.put(KEYS, b"a", b"1");
        batch.put(OTHER, b"b", b"1");
    })?;
    let path = node.checkpoint_path();
    stores.state.checkpoint(&path)?;
    let again = stores.state.checkpoint(&path);
    assert_matches!(again, Err(Error::Checkpoint { .. }));
    commit(&mut stores, |batch| batch.put(KEYS, b"a", b"2"))?;
    assert_eq!(stores.state.applied().index, 2);
    stores.state.flush()?;
    drop((directory, stores));

    node.restore(&path);
    let (_directory, stores) = node.open()?;
    assert_eq!(stores.state.applied().index, 1);
    let view = stores.state.view();
    assert_eq!(entries(&view, "", None, Order::Forward)?, ["a=1"]);
    assert_eq!(view.get(OTHER, b"b")?.as_deref(), Some(&b"1"[..]));
    Ok(())
}

#[test]
fn checkpoint_keeps_point_in_time_content() {
    on_both(check_checkpoint);
}

fn check_disk_bytes(node: &mut Node) -> Result<()> {
    let (_directory, mut stores) = node.open()?;
    let before = stores.state.disk_bytes()?;
    // Alternating bits, so that compression cannot make it vanish.
    let value: Vec<u8> = (0..100_000_u32)
        .flat_map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes())
        .collect();
    commit(&mut stores, |batch| batch.put(KEYS, b"a", &value))?;
    stores.state.flush()?;
    assert!(stores.state.disk_bytes()? > before + 300_000);
    Ok(())
}

#[test]
fn disk_bytes_follow_the_data() {
    on_both(check_disk_bytes);
}

/// Every commit rewrites one row in each of two column families, and only one of them ever fills its write buffer. If
/// RocksDB flushed them separately, a crash image would hold a position that does not match its data.
#[test]
fn background_flush_is_atomic_across_column_families() -> Result<()> {
    let root = tempfile::tempdir().expect("the temporary directory is writable");
    let options = OpenOptions {
        state_families: FAMILIES,
        block_cache_bytes: 1 << 20,
        write_buffer_bytes: 64 << 10,
        open_files_max: None,
    };
    let live = root.path().join("live");
    let (_directory, mut stores) = DataDir::open(&live, &options)?;
    let mut checked = 0;
    for step in 1..=600_u64 {
        commit(&mut stores, |batch| {
            batch.put(KEYS, b"step", &step.to_be_bytes());
            batch.put(KEYS, &step.to_be_bytes(), &[7; 1024]);
            batch.put(OTHER, b"step", &step.to_be_bytes());
        })?;
        if step % 60 != 0 {
            continue;
        }
        let image = root.path().join(format!("image-{step}"));
        copy(&live, &image);
        // Unlike a power failure, a slow copy may miss a table that its manifest names. Such a copy does not open; skip
        // it.
        let Ok((_image_directory, copied)) = DataDir::open(&image, &options) else {
            continue;
        };
        let index = copied.state.applied().index;
        checked += u64::from(index > 0);
        let view = copied.state.view();
        for family in [KEYS, OTHER] {
            let stored = view.get(family, b"step")?.unwrap_or_default();
            let expected = if index == 0 {
                vec![]
            } else {
                index.to_be_bytes().to_vec()
            };
            assert_eq!(stored, expected, "family {} at {index}", family.0);
        }
    }
    assert!(checked > 0, "no image held a background flush");
    Ok(())
}

fn check_reclaim(node: &mut Node) -> Result<()> {
    let (_directory, mut stores) = node.open()?;
    let keys: Vec<String> = (0..64).map(|number| format!("{number:03}")).collect();
    // Noise, so that compression does not make it small.
    let mut noise = Random::new(1);
    for key in &keys {
        let value = noise.bytes(64 << 10);
        commit(&mut stores, |batch| batch.put(KEYS, key.as_bytes(), &value))?;
    }
    stores.state.flush()?;
    for key in &keys {
        commit(&mut stores, |batch| batch.delete(KEYS, key.as_bytes()))?;
    }
    stores.state.flush()?;
    let before = stores.state.disk_bytes()?;
    stores.state.reclaim(|| false)?;
    let untouched = stores.state.disk_bytes()?;
    assert_eq!(untouched, before, "it went on after it was told to stop");
    stores.state.reclaim(|| true)?;
    let after = stores.state.disk_bytes()?;
    // The in-memory engine has nothing to reclaim.
    let held = (keys.len() as u64) << 16;
    assert!(
        before < held || after + held / 10 * 9 < before,
        "{before} bytes became {after}"
    );
    assert!(entries(&stores.state.view(), "", None, Order::Forward)?.is_empty());
    Ok(())
}

#[test]
fn reclaim_frees_deleted_space() {
    on_both(check_reclaim);
}
