//! Logs that the state machine of version 0.3.0 applied give the same replies and the same rows. Their origin and
//! format are in tests/release/2cd13bd/README.md.

use super::*;
use placement_model::{Rejection, Reply};
use std::collections::BTreeSet;
use std::io::Read as _;
use xxhash_rust::xxh3::Xxh3;

const LOGS: &[u8] = include_bytes!("../../../../../../tests/release/2cd13bd/placement-logs.gz");

#[derive(serde::Deserialize)]
struct Log<'a> {
    #[serde(borrow)]
    entries: Vec<Logged<'a>>,
    rows_hash: u64,
}

#[derive(serde::Deserialize)]
struct Logged<'a> {
    index_step: u64,
    time_step: u64,
    command: &'a [u8],
    reply: &'a [u8],
}

/// Hashes the placement rows as the state hash does.
fn rows_hash(rig: &Rig) -> u64 {
    let view = rig.stores.state.view();
    let mut cursor = view.scan(PLACEMENT, &[], None, Order::Forward).unwrap();
    let mut hasher = Xxh3::new();
    while let Some((key, value)) = cursor.entry() {
        for part in [key, value] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
        cursor.advance().unwrap();
    }
    hasher.digest()
}

/// Version 0.3.0 writes a plural after a count of one. Replies are not stored, so their wording may differ.
fn with_singulars(reply: Reply) -> Reply {
    let Reply::Refused(rejection) = reply else {
        return reply;
    };
    Reply::Refused(match rejection {
        Rejection::Limit(text) => Rejection::Limit(text.replace("1 moves", "1 move")),
        Rejection::Invalid(text) => Rejection::Invalid(text.replace("1 replicas", "1 replica")),
        Rejection::ClusterNotEmpty(text) => {
            Rejection::ClusterNotEmpty(text.replace("1 groups", "1 group"))
        }
        other => other,
    })
}

fn replay(log: &Log<'_>) {
    let mut rig = Rig::new();
    let mut context = ApplyContext {
        index: 0,
        term: 1,
        time_ms: 0,
    };
    let mut batch = rig.stores.writer.begin();
    for entry in &log.entries {
        context.index = context.index.wrapping_add(entry.index_step);
        context.time_ms = context.time_ms.wrapping_add(entry.time_step);
        let command = decode_command(entry.command).unwrap();
        let written = encode_command(&command);
        // A group with the default options is written without them.
        let is_plain =
            matches!(&command, Command::CreateGroup(_)) && added_format(&command).is_none();
        assert!(written == entry.command || is_plain, "{command:?}");
        let reply = rig
            .store
            .apply(context, entry.command, &mut batch)
            .unwrap()
            .reply;
        assert_eq!(
            Some(reply),
            decode_peer_message(entry.reply).map(with_singulars),
            "{command:?} at {context:?}"
        );
    }
    batch
        .commit(Applied {
            index: 1,
            term: 1,
            chain_hash: 0,
        })
        .unwrap();
    assert_eq!(rows_hash(&rig), log.rows_hash, "{context:?}");
    assert_eq!(rig.stored(), rig.state());
}

#[test]
fn logs_of_version_0_3_replay_to_the_same_rows() {
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(LOGS)
        .read_to_end(&mut bytes)
        .unwrap();
    let mut rest = &bytes[..];
    let mut kinds = BTreeSet::new();
    let mut commands = 0;
    while !rest.is_empty() {
        let log: Log<'_>;
        (log, rest) = postcard::take_from_bytes(rest).unwrap();
        replay(&log);
        kinds.extend(log.entries.iter().map(|entry| entry.command[1]));
        commands += log.entries.len();
    }
    assert_eq!((commands, kinds.len()), (32_016, 48));
}
