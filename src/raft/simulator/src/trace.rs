//! The ordered trace of a run: always hashed, and kept as text on request. Two runs of one seed produce identical
//! traces.

use crate::queue::Micros;
use std::fmt::{Display, Write};
use xxhash_rust::xxh3::Xxh3;

/// Bytes buffered before hashing.
const CHUNK_BYTES: usize = 4096;

/// The trace of one run.
pub(crate) struct Trace {
    hasher: Xxh3,
    /// Bytes not yet hashed. Hashing one large chunk is faster than many small ones.
    pending: Vec<u8>,
    text: Option<String>,
}

impl Trace {
    pub(crate) fn new(keep_text: bool) -> Self {
        Trace {
            hasher: Xxh3::new(),
            pending: Vec::with_capacity(2 * CHUNK_BYTES),
            text: keep_text.then(String::new),
        }
    }

    /// Records an event. `kind` and `numbers` enter the hash.
    pub(crate) fn event(&mut self, now: Micros, kind: &'static str, numbers: &[u64]) {
        self.pending.extend_from_slice(&now.to_le_bytes());
        self.pending.extend_from_slice(kind.as_bytes());
        for number in numbers {
            self.pending.extend_from_slice(&number.to_le_bytes());
        }
        if self.pending.len() >= CHUNK_BYTES {
            self.hasher.update(&self.pending);
            self.pending.clear();
        }
        if let Some(text) = &mut self.text {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{now:>10} {kind} {numbers:?}");
        }
    }

    /// Adds a remark to the text only; it does not affect the hash.
    pub(crate) fn remark(&mut self, now: Micros, remark: impl Display) {
        if let Some(text) = &mut self.text {
            let _ = writeln!(text, "{now:>10}   {remark}");
        }
    }

    pub(crate) fn keeps_text(&self) -> bool {
        self.text.is_some()
    }

    pub(crate) fn hash(&self) -> u64 {
        let mut hasher = self.hasher.clone();
        hasher.update(&self.pending);
        hasher.digest()
    }

    pub(crate) fn into_text(self) -> Option<String> {
        self.text
    }
}

/// A 64-bit hash of `bytes`.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(bytes)
}
