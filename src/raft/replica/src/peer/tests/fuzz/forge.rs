//! Generates forgeries by mutating genuine messages or from scratch.

use super::{LIAR, VICTIM};
use test_random::Random;

/// Corrupts bytes at random.
fn corrupt(bytes: &mut Vec<u8>, rng: &mut Random) {
    for _ in 0..=rng.below(3) {
        if bytes.is_empty() {
            return;
        }
        let at = rng.index(bytes.len());
        match rng.below(6) {
            0 | 1 => bytes[at] ^= 1 << rng.below(8),
            2 => bytes[at] = rng.bits() as u8,
            3 => drop(bytes.remove(at)),
            4 => bytes.insert(at, rng.bits() as u8),
            _ => bytes.truncate(at),
        }
    }
}

fn varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Appends a varint field. For a repeated field, the last value wins.
fn field(bytes: &mut Vec<u8>, tag: u64, number: u64) {
    varint(bytes, tag << 3);
    varint(bytes, number);
}

/// Fields of a Raft message on the wire.
const KIND: u64 = 1;
const TO: u64 = 2;
const FROM: u64 = 3;
const TERM: u64 = 4;
/// Previous term, index, commit, rejection, hint, wanted snapshot, context's number, commit term and priority.
const NUMBERS: [u64; 9] = [5, 6, 8, 10, 11, 13, 14, 15, 16];

/// A message from the liar to the victim. It may not decode.
pub(super) fn forge(seen: &[Vec<u8>], term: u64, last_index: u64, rng: &mut Random) -> Vec<u8> {
    let mut bytes = match rng.below(8) {
        0 => Vec::new(),
        1 => (0..rng.below(60)).map(|_| rng.bits() as u8).collect(),
        _ => seen[rng.index(seen.len())].clone(),
    };
    if rng.below(3) > 0 {
        corrupt(&mut bytes, rng);
    }
    let small = |rng: &mut Random| match rng.below(10) {
        0 => rng.bits(),
        1 => u64::MAX >> rng.below(64),
        _ => rng.below(last_index + 4),
    };
    for _ in 0..rng.below(4) {
        let tag = NUMBERS[rng.index(NUMBERS.len())];
        let number = small(rng);
        field(&mut bytes, tag, number);
    }
    if rng.below(2) == 0 {
        field(&mut bytes, KIND, rng.below(21));
    }
    if rng.below(8) > 0 {
        field(&mut bytes, TERM, term.saturating_sub(rng.below(3)));
    }
    field(&mut bytes, FROM, LIAR);
    field(&mut bytes, TO, VICTIM);
    bytes
}
