//! Verifying and restoring intact and corrupt backups.

mod renewal;

use super::file::{FileError, Header, Reader, pieces};
use super::*;
use bytes::Bytes;
use consensus::{ApplyContext, StateMachine};
use protocol::etcdserverpb::PutRequest;
use sha2::{Digest, Sha256};
use state_machine::bump::Bump;
use state_machine::machine::{self, Machine};
use std::assert_matches;
use std::collections::BTreeMap;
use std::io::Cursor;
use std::num::NonZeroU8;
use storage::{Applied, DataDir, OpenOptions, Read, Stores};

const KEYS: u64 = 700;

fn open(path: &std::path::Path) -> (DataDir, Stores) {
    let options = OpenOptions {
        state_families: machine::FAMILIES,
        block_cache_bytes: 1 << 20,
        write_buffer_bytes: 1 << 20,
        open_files_max: None,
    };
    DataDir::open(path, &options).expect("a directory")
}

/// A backup of a store with some keys.
fn backup() -> Vec<u8> {
    let keys = (1..=KEYS).map(|number| {
        machine::encode_put(PutRequest {
            key: format!("key{number:04}").into(),
            value: vec![b'v'; 1000].into(),
            ..PutRequest::default()
        })
    });
    backup_of(keys)
}

/// A backup of an empty store after applying `commands`.
fn backup_of(commands: impl IntoIterator<Item = Bytes>) -> Vec<u8> {
    let directory = tempfile::tempdir().expect("a directory");
    let (_directory, mut stores) = open(directory.path());
    let (mut machine, _) = Machine::open(&stores.state).expect("an empty state");
    for (index, command) in (1..).zip(commands) {
        let mut batch = stores.writer.begin();
        let context = ApplyContext {
            index,
            term: 3,
            time_ms: 0,
        };
        machine
            .apply(context, command, &mut batch)
            .expect("a command");
        batch.set_conf_state(b"\x0a\x01\x07");
        let applied = Applied {
            index,
            term: 3,
            chain_hash: index,
        };
        batch.commit(applied).expect("a disk");
    }
    let snapshot = stores.state.snapshot().expect("a state");
    let header = Header::of(0xc1, &snapshot).expect("a store");
    let mut bytes = Vec::new();
    for piece in pieces(header, &snapshot) {
        bytes.extend_from_slice(&piece.expect("a disk"));
    }
    assert_eq!(bytes.len() % 512, 0);
    let digest = Sha256::digest(&bytes);
    bytes.extend_from_slice(&digest);
    bytes
}

fn plan(path: &std::path::Path) -> Plan {
    Plan {
        data_path: path.to_owned(),
        node_id: 2,
        cluster_name: "again".to_owned(),
        nodes: BTreeMap::from([(2, "127.0.0.1:1".to_owned()), (3, "127.0.0.1:2".to_owned())]),
        jump: state_machine::bump::Jump {
            attempt: NonZeroU8::MIN,
            time_ms: None,
        },
        bump: Bump {
            revisions: Some(0),
            mark_compacted: false,
        },
    }
}

fn verify(bytes: &[u8]) -> Result<file::Verified, FileError> {
    Reader::open(Cursor::new(bytes))?.finish()
}

#[test]
fn backup_verifies_and_restores_as_new_cluster() {
    let bytes = backup();
    let verified = verify(&bytes).expect("a whole backup");
    let expected = Header {
        format: 1,
        cluster_id: 0xc1,
        revision: KEYS as i64 + 1,
        keys: KEYS,
    };
    assert_eq!(verified.header, expected);
    assert_eq!(verified.length, bytes.len() as u64);
    let parent = tempfile::tempdir().expect("a directory");
    let target = parent.path().join("data");
    let mut bytes_read = 0;
    let restored = restore(Cursor::new(&bytes), &plan(&target), |read| {
        bytes_read = read
    });
    let restored = restored.expect("restored");
    assert_eq!(restored.backup, verified);
    assert!(bytes_read > 0 && bytes_read < bytes.len() as u64);
    let (directory, stores) = open(&target);
    let identity = directory.identity().expect("an owner");
    assert_eq!(
        (identity.node_id, identity.cluster_id),
        (2, restored.cluster_id)
    );
    assert_ne!(restored.cluster_id, 0xc1);
    let applied = stores.state.applied();
    assert_eq!((applied.index, applied.term), (KEYS + 1, 3));
    assert_eq!(stores.log.last_index(), KEYS + 1);
    let (_, published) = Machine::open(&stores.state).expect("a state");
    assert_eq!(published.kv.keys(), KEYS);
    assert_eq!(published.members.members().iter().count(), 0);
    // Another initial member derives the same cluster id.
    let other = parent.path().join("other");
    let plan = Plan {
        node_id: 3,
        ..plan(&other)
    };
    let other = restore(Cursor::new(&bytes), &plan, |_| {}).expect("restored");
    assert_eq!(other.cluster_id, restored.cluster_id);
}

#[test]
fn corrupt_backup_is_rejected_and_leaves_nothing() {
    let bytes = backup();
    let parent = tempfile::tempdir().expect("a directory");
    let target = parent.path().join("data");
    let step = bytes.len() / 40;
    for at in (0..bytes.len()).step_by(step).chain([bytes.len() - 1]) {
        let mut corrupt = bytes.clone();
        corrupt[at] ^= 1;
        assert!(verify(&corrupt).is_err(), "a changed byte at {at}");
        assert!(verify(&bytes[..at]).is_err(), "cut at {at}");
    }
    for at in [100, bytes.len() / 2, bytes.len() - 1] {
        let mut corrupt = bytes.clone();
        corrupt[at] ^= 1;
        let cut = restore(Cursor::new(&bytes[..at]), &plan(&target), |_| {});
        assert!(cut.is_err(), "restored although cut at {at}");
        let corrupt = restore(Cursor::new(&corrupt), &plan(&target), |_| {});
        assert!(corrupt.is_err(), "restored with a changed byte at {at}");
    }
    let longer = [&bytes[..], b"x"].concat();
    assert_matches!(verify(&longer), Err(FileError::Corrupt(_)));
    let left = std::fs::read_dir(parent.path()).expect("a directory");
    assert_eq!(left.count(), 0, "something was left behind");
}

#[test]
fn recognizes_other_file_types() {
    let mut etcds = vec![0; 4096];
    etcds[16..20].copy_from_slice(&0xED0C_DAED_u32.to_le_bytes());
    assert_matches!(verify(&etcds), Err(FileError::Etcd));
    assert_matches!(verify(&[7; 4096]), Err(FileError::Other));
    assert_matches!(verify(b""), Err(FileError::Truncated(_)));
    let mut newer = backup();
    newer[16] = 9;
    assert_matches!(verify(&newer), Err(FileError::Version(9)));
    let mut long = backup();
    long[44..48].copy_from_slice(&u32::MAX.to_le_bytes());
    assert_matches!(verify(&long), Err(FileError::Corrupt(_)));
}

#[test]
fn backup_of_a_newer_format_is_checked_by_its_hash_and_not_restored() {
    const NEWER: u32 = 300;
    let mut bytes = backup()[..44].to_vec();
    bytes[16..20].copy_from_slice(&NEWER.to_le_bytes());
    // No chunks of a known format, and more than one read.
    bytes.resize(5_000 * 512, 0xff);
    let digest = Sha256::digest(&bytes);
    bytes.extend_from_slice(&digest);
    let check = |bytes: &[u8]| super::check(bytes, bytes.len() as u64, |_| {});

    let intact = check(&bytes).expect("a whole backup");
    assert_eq!(
        (intact.header.format, intact.header.cluster_id),
        (NEWER, 0xc1)
    );
    assert_eq!(intact.digest[..], digest[..]);
    for at in [20, 100, 544, bytes.len() - 512, bytes.len() - 1] {
        let mut corrupt = bytes.clone();
        corrupt[at] ^= 1;
        assert!(check(&corrupt).is_err(), "a changed byte at {at}");
        assert!(check(&bytes[..at]).is_err(), "cut at {at}");
    }
    let parent = tempfile::tempdir().expect("a directory");
    let target = plan(&parent.path().join("data"));
    assert!(restore(Cursor::new(&bytes), &target, |_| {}).is_err());
}

#[test]
fn restore_never_overwrites() {
    let bytes = backup();
    let target = tempfile::tempdir().expect("a directory");
    std::fs::write(target.path().join("mine"), "x").expect("a file");
    let refused = restore(Cursor::new(&bytes), &plan(target.path()), |_| {});
    assert_matches!(refused, Err(RestoreError::Occupied(_)));
    let file = target.path().join("mine");
    assert!(restore(Cursor::new(&bytes), &plan(&file), |_| {}).is_err());
    assert_eq!(std::fs::read(&file).expect("a file"), b"x");
    let mut non_member = plan(&target.path().join("new"));
    non_member.node_id = 9;
    let refused = restore(Cursor::new(&bytes), &non_member, |_| {});
    assert_matches!(refused, Err(RestoreError::Plan(_)));
    // An empty directory, as created by a package or container, is accepted.
    let empty = target.path().join("empty");
    std::fs::create_dir(&empty).expect("a directory");
    restore(Cursor::new(&bytes), &plan(&empty), |_| {}).expect("restored");
    let (_directory, stores) = open(&empty);
    assert!(
        stores
            .state
            .view()
            .exists(storage::Family("kv_meta"), b"counters")
            .expect("a disk")
    );
}

#[test]
fn restore_follows_symlink_to_empty_directory() {
    let target = tempfile::tempdir().expect("a directory");
    let (disk, link) = (target.path().join("disk"), target.path().join("link"));
    std::fs::create_dir(&disk).expect("a directory");
    std::os::unix::fs::symlink(&disk, &link).expect("a link");
    restore(Cursor::new(backup()), &plan(&link), |_| {}).expect("restored");
    assert!(link.is_symlink());
    let (directory, _stores) = open(&disk);
    assert!(directory.identity().is_some());
}
