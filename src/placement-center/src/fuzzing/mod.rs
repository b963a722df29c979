//! Entry points for the fuzz targets in `fuzz/`. Also compiled for the tests, which replay the corpus; not part of the
//! product.

mod dns;
mod grpc;
mod http;

use admin_service::logging::fuzz_document;
use backup::fuzz_file;
use bytes::Bytes;
use config::settings::fuzz_settings;
use consensus::{ApplyContext, StateMachine};
pub use dns::dns;
use frontend::server::gateway::fuzz_gateway;
use grpc::{fuzz_answers, fuzz_headers};
use http::fuzz_request;
use protocol::etcdserverpb::RangeRequest;
use state_machine::machine::{self, Machine, decode_reply, encode_reply};
use state_machine::{kv, watch};
use storage::{Applied, Family, Stores, memory_stores};

/// A decoder, and the name of its corpus.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: &[Target] = &[
    ("backups", backups),
    ("commands", commands),
    ("config", config),
    ("dns", dns),
    ("gateway", gateway),
    ("replies", replies),
    ("requests", requests),
    ("state", state),
];

/// Splits the input into pieces, each with a two-byte length prefix. The last may be cut short.
pub(crate) fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk::<2>()?;
        let length = usize::from(u16::from_le_bytes(*length)).min(rest.len());
        let (piece, rest) = rest.split_at(length);
        bytes = rest;
        Some(piece)
    })
}

/// Applies log commands until one is rejected, then checks that the state can be reopened.
pub fn commands(bytes: &[u8]) {
    let Stores {
        state, mut writer, ..
    } = memory_stores(machine::FAMILIES);
    let (mut machine, published) = Machine::open(&state).expect("an empty state");
    let mut applied = Applied::default();
    for command in pieces(bytes) {
        applied.index += 1;
        applied.term = 1 + applied.index / 8;
        let context = ApplyContext {
            index: applied.index,
            term: applied.term,
            time_ms: 1_790_000_000_000 + 1000 * applied.index,
        };
        let mut batch = writer.begin();
        let command = Bytes::from([&[1], command].concat());
        if machine.apply(context, command, &mut batch).is_err() {
            // The member would stop here, and the batch is discarded.
            break;
        }
        batch.commit(applied).expect("the memory takes it");
        machine.committed(applied);
    }
    if state.applied().index == 0 {
        return;
    }
    let mut batch = writer.begin();
    let cleaned = machine.housekeep(&mut batch);
    cleaned.expect("what was applied can be tidied");
    batch.commit_housekeeping().expect("the memory takes it");
    let reopened = Machine::open(&state);
    let (_, again) = reopened.expect("what was applied can be opened");
    if state.applied().index == applied.index {
        assert_eq!(again.kv.revision(), published.kv.revision());
    }
}

/// Decodes forwarded replies and other messages between members.
pub fn replies(bytes: &[u8]) {
    let Some((kind, rest)) = bytes.split_first() else {
        return;
    };
    let rest = Bytes::copy_from_slice(rest);
    if *kind != 0 {
        return fuzz_answers(*kind, rest);
    }
    if let Ok(reply) = decode_reply(rest) {
        let expected = format!("{reply:?}");
        let again = decode_reply(encode_reply(reply)).expect("our own reply");
        assert_eq!(format!("{again:?}"), expected);
    }
}

/// Reads a backup file.
pub fn backups(bytes: &[u8]) {
    fuzz_file(bytes, |rest| pieces(rest).collect());
}

/// Parses a configuration file or, after a leading `-`, a logging configuration.
pub fn config(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    match text.strip_prefix('-') {
        Some(document) => fuzz_document(document),
        None => fuzz_settings(text),
    }
}

/// Bodies of the JSON gateway.
pub fn gateway(bytes: &[u8]) {
    fuzz_gateway(bytes);
}

/// Parses client requests: paths, queries, bodies, and the user, session and deadline headers.
pub fn requests(bytes: &[u8]) {
    match bytes.split_first() {
        Some((0..=127, rest)) => fuzz_request(rest),
        Some((_, rest)) => fuzz_headers(rest),
        None => {}
    }
}

/// Opens and reads all state machines on arbitrary rows. Each row is a column family index and key, then a value.
pub fn state(bytes: &[u8]) {
    let Stores {
        state, mut writer, ..
    } = memory_stores(machine::FAMILIES);
    let mut batch = writer.begin();
    let mut pieces = pieces(bytes);
    while let (Some(key), Some(value)) = (pieces.next(), pieces.next()) {
        let Some((family, key)) = key.split_first() else {
            continue;
        };
        let family: Family = machine::FAMILIES[usize::from(*family) % machine::FAMILIES.len()];
        batch.put(family, key, value);
    }
    let applied = Applied {
        index: 1,
        term: 1,
        chain_hash: 0,
    };
    batch.commit(applied).expect("the memory takes it");
    let view = state.view();
    let all = RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..RangeRequest::default()
    };
    drop(kv::range(&view, &all, usize::MAX));
    drop(kv::history_hash(&view, 0, || true));
    let request = kv::ReplayRequest {
        from: 0,
        revisions_max: 100,
        revision_bytes_max: usize::MAX,
        rows_max: 100,
        bytes_max: 100_000,
    };
    drop(kv::replay(&view, &request, |_, _, _| {
        kv::Interest::WithPrevious
    }));
    let tuning = watch::Tuning::default();
    if let Ok((mut machine, _)) = Machine::open_tuned(&state, &tuning) {
        let mut batch = writer.begin();
        drop(machine.housekeep(&mut batch));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn corpus_does_not_panic() {
        for (name, decode) in TARGETS {
            let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
            let inputs = std::fs::read_dir(corpus.join(name)).expect("every target has a corpus");
            let inputs = inputs.map(|input| std::fs::read(input.unwrap().path()).unwrap());
            assert!(inputs.inspect(|input| decode(input)).count() > 0, "{name}");
        }
    }
}
