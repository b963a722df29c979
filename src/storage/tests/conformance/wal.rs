//! Recovery of RocksDB's write-ahead log: a torn tail is dropped, corruption of synced writes is refused.

use super::node::Node;
use std::fs;
use std::path::{Path, PathBuf};
use storage::{LogWrite, Record, Result};

const RECORDS: u64 = 20;

fn payload(index: u64) -> String {
    format!("payload-{index:02}")
}

/// A killed node whose first `synced` records were synced one by one, and its `raft` directory.
fn killed(synced: u64) -> Result<(Node, PathBuf)> {
    let mut node = Node::rocks();
    let opened = node.open()?;
    for index in 1..=RECORDS {
        let payload = payload(index).into();
        let write = LogWrite {
            records: vec![Record { index, payload }],
            values: Vec::new(),
        };
        opened.1.log.write(&write, index <= synced)?;
    }
    node.crash(opened);
    let Node::Rocks { directory, .. } = &node else {
        unreachable!("the node was made on RocksDB")
    };
    let raft = directory.join("raft");
    Ok((node, raft))
}

/// Flips a bit of a record's payload in the WAL, and returns the file and the offset.
fn corrupt(raft: &Path, index: u64) -> (PathBuf, usize) {
    let mut files = fs::read_dir(raft).expect("the log exists");
    let found = files.find_map(|entry| {
        let path = entry.ok()?.path();
        let at = memchr::memmem::find(&fs::read(&path).ok()?, payload(index).as_bytes())?;
        Some((path, at))
    });
    let (path, at) = found.expect("the WAL holds the record");
    flip(&path, at);
    (path, at)
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("the file is readable");
    bytes[at] ^= 1;
    fs::write(path, bytes).expect("the file is writable");
}

/// A power failure may lose the marker, which is never synced.
fn lose_marker(raft: &Path) {
    fs::write(raft.join("SYNCED"), "").expect("the marker is writable");
}

fn is_refused(node: &Node) -> bool {
    node.open().is_err_and(|error| error.is_corruption())
}

#[test]
fn corrupt_synced_record_is_rejected_without_changing_files() -> Result<()> {
    for index in [1, 11, RECORDS] {
        let (node, raft) = killed(RECORDS)?;
        let (file, at) = corrupt(&raft, index);
        assert!(is_refused(&node) && is_refused(&node), "record {index}");
        flip(&file, at);
        assert_eq!(node.open()?.1.log.last_index(), RECORDS);
    }
    Ok(())
}

#[test]
fn any_later_write_reveals_corruption_after_a_power_failure() -> Result<()> {
    for synced in [RECORDS, RECORDS - 1] {
        let (node, raft) = killed(synced)?;
        lose_marker(&raft);
        corrupt(&raft, RECORDS - 1);
        assert!(is_refused(&node), "{synced} synced");
    }
    Ok(())
}

/// A disk may persist the pages of unsynced writes in any order, so intact writes may follow a torn one.
#[test]
fn a_torn_unsynced_write_is_dropped_with_all_that_follows() -> Result<()> {
    let (node, raft) = killed(10)?;
    corrupt(&raft, 11);
    for _ in 0..2 {
        assert_eq!(node.open()?.1.log.last_index(), 10);
    }
    Ok(())
}

#[test]
fn a_write_torn_during_its_sync_is_dropped() -> Result<()> {
    let (node, raft) = killed(RECORDS)?;
    lose_marker(&raft);
    corrupt(&raft, RECORDS);
    assert_eq!(node.open()?.1.log.last_index(), RECORDS - 1);
    Ok(())
}

#[test]
fn a_lost_wal_file_is_refused() -> Result<()> {
    let (node, raft) = killed(RECORDS)?;
    let (file, _) = corrupt(&raft, 1);
    fs::remove_file(file).expect("the file exists");
    assert!(is_refused(&node));
    Ok(())
}

#[test]
fn foreign_stamp_in_payload_is_ignored() -> Result<()> {
    let (_other, raft) = killed(RECORDS)?;
    let payload = fs::read(raft.join("SYNCED")).expect("a marker").into();
    let mut node = Node::rocks();
    let opened = node.open()?;
    let write = LogWrite {
        records: vec![Record { index: 1, payload }],
        values: Vec::new(),
    };
    opened.1.log.write(&write, true)?;
    node.crash(opened);
    assert_eq!(node.open()?.1.log.last_index(), 1);
    Ok(())
}

#[test]
fn no_missing_or_replaced_file_turns_the_check_off() -> Result<()> {
    for (identity, has_marker) in [(None, true), (None, false), (Some("another"), true)] {
        let (node, raft) = killed(RECORDS)?;
        let (file, at) = corrupt(&raft, RECORDS / 2);
        let path = raft.join("IDENTITY");
        identity
            .map_or_else(|| fs::remove_file(&path), |id| fs::write(&path, id))
            .unwrap();
        if !has_marker {
            lose_marker(&raft);
        }
        assert!(is_refused(&node), "{identity:?}, {has_marker}");
        flip(&file, at);
        assert_eq!(node.open()?.1.log.last_index(), RECORDS);
    }
    Ok(())
}
