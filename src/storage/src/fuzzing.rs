//! Entry points for the fuzz targets in `fuzz/`, covering this crate's decoders. Also compiled for tests, which replay
//! the corpus; not part of the product.
//!
//! A fuzzer cannot guess checksums, so they are corrected here in order to reach the code behind them.

use crate::data_dir::fuzz_identity;
use crate::state::fuzz_chunks;

/// A decoder, and the name of its corpus.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets.
pub const TARGETS: &[Target] = &[("snapshots", snapshots)];

/// Decodes the input as an identity slot or as length-prefixed snapshot chunks, depending on its first byte.
pub fn snapshots(bytes: &[u8]) {
    match bytes.split_first() {
        Some((0, rest)) => fuzz_identity(rest),
        Some((_, rest)) => fuzz_chunks(pieces(rest)),
        None => {}
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn fuzz_corpus_does_not_panic() {
        for (name, decode) in TARGETS {
            let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
            let inputs = std::fs::read_dir(corpus.join(name)).expect("every target has a corpus");
            let inputs = inputs.map(|input| std::fs::read(input.unwrap().path()).unwrap());
            assert!(inputs.inspect(|input| decode(input)).count() > 0, "{name}");
        }
    }
}
