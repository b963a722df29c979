//! Entry points for the fuzz targets in `fuzz/`, covering this crate's decoders. Also compiled for tests, which replay
//! the corpus; not part of the product.

use crate::core::{Bounds, Core, CoreConfig, Message};
use crate::log::codec;
use crate::payload::Decoder;
use bytes::Bytes;
use raft::eraftpb::ConfState;
use raft_prost::Message as _;
use std::collections::BTreeMap;
use storage::{Applied, LogStore, LogWrite, Record};

/// A decoder, and the name of its corpus.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets.
pub const TARGETS: &[Target] = &[("log", log), ("messages", messages)];

/// The fuzzed member; its peers are 2 and 3.
const VICTIM: u64 = 1;
/// Rounds of effects that one message may cause.
const ROUNDS_MAX: u32 = 100;

/// Splits the input into pieces with a two-byte length prefix. The last piece may be cut short.
fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk::<2>()?;
        let length = usize::from(u16::from_le_bytes(*length)).min(rest.len());
        let (piece, rest) = rest.split_at(length);
        bytes = rest;
        Some(piece)
    })
}

fn config(conf_state: Option<Bytes>) -> CoreConfig {
    CoreConfig {
        node_id: VICTIM,
        incarnation: 1,
        seed: 7,
        election_ticks: 10,
        snapshot_ticks_max: 100,
        uncommitted_bytes_max: 1 << 20,
        bounds: Bounds::default(),
        applied: Applied::default(),
        conf_state,
    }
}

/// Opens a core on a log whose hard state, membership and entries come from the input.
pub fn log(bytes: &[u8]) {
    let log = storage::memory_stores(&[]).log;
    let mut found = pieces(bytes).map(Bytes::copy_from_slice);
    let (hard_state, members) = (found.next(), found.next());
    let records = (1..)
        .zip(found)
        .map(|(index, payload)| Record { index, payload });
    let records: Vec<Record> = records.collect();
    for record in &records {
        // raft-rs panics on an undecodable entry, which correctly stops the member.
        let Ok(entry) = codec::decode_entry(record) else {
            return;
        };
        if let Ok(decoder) = Decoder::new(entry.data.into()) {
            decoder.for_each(drop);
        }
    }
    let values = [(codec::HARD_STATE, hard_state), (codec::FOUNDERS, members)];
    let values = values
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    let write = LogWrite {
        records,
        values: values.collect(),
    };
    log.write(&write, true).expect("the memory log writes");
    if let Ok(mut core) = Core::open(config(None), log.clone()) {
        settle(&mut core, &log);
    }
}

/// Steps the input as peer messages. An empty piece is a tick.
pub fn messages(bytes: &[u8]) {
    let log = storage::memory_stores(&[]).log;
    let members = ConfState {
        voters: vec![VICTIM, 2, 3],
        ..ConfState::default()
    };
    let members = Bytes::from(members.encode_to_vec());
    let mut core = Core::open(config(Some(members)), log.clone()).expect("an empty log opens");
    settle(&mut core, &log);
    for message in pieces(bytes) {
        if message.is_empty() {
            core.tick();
        } else if let Ok(message) = Message::decode(message) {
            let _ = core.step(message);
        }
        settle(&mut core, &log);
    }
}

/// Performs the core's effects, like the driver, until there are none left.
fn settle(core: &mut Core, log: &LogStore) {
    let mut held = BTreeMap::new();
    for _ in 0..ROUNDS_MAX {
        let effects = core.take_effects();
        if effects.is_empty() {
            return;
        }
        for persist in effects.persist {
            let write = LogWrite {
                records: persist.records,
                values: (persist.hard_state.into_iter())
                    .map(|state| (codec::HARD_STATE, state))
                    .collect(),
            };
            log.write(&write, true).expect("the memory log writes");
            if let Some(number) = persist.number {
                core.persisted(number);
            }
        }
        for committed in effects.apply {
            let (index, term) = (committed.position.index, committed.position.term);
            assert!(held.insert(index, term).is_none(), "entry {index} twice");
            core.applied(index);
        }
        for node_id in effects.snapshots {
            core.snapshot_not_taken(node_id);
        }
    }
    panic!("{ROUNDS_MAX} rounds of effects");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn fuzz_corpus_does_not_panic() {
        for (name, decode) in TARGETS {
            let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../fuzz/corpus");
            let inputs = std::fs::read_dir(corpus.join(name)).expect("every target has a corpus");
            let inputs = inputs.map(|input| std::fs::read(input.unwrap().path()).unwrap());
            assert!(inputs.inspect(|input| decode(input)).count() > 0, "{name}");
        }
    }
}
