//! Validation shared by all snapshot readers: the chunks are in order, an end chunk is present, and its totals match.

use super::Applied;
use super::chunk::{self, Chunk};
use crate::{Error, Result};
use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

/// A record: column family index (into the head's names), key and value.
pub(super) type Entry = (u8, Bytes, Bytes);

/// The content of a validated chunk.
pub(super) enum Content {
    /// The first chunk, with the column family names.
    Head(Vec<String>),
    /// Records.
    Records(Vec<Entry>),
    /// The last chunk.
    End,
}

/// Validates the chunks of one snapshot as they are read.
#[derive(Default)]
pub struct SnapshotSequence {
    applied: Option<Applied>,
    number: u32,
    records: u64,
    hash: Xxh3,
    ended: bool,
}

fn bad(what: &str) -> Error {
    Error::BadSnapshot(what.to_owned())
}

impl SnapshotSequence {
    /// Checks the next chunk.
    ///
    /// # Errors
    /// [`Error::BadSnapshot`]; the rest of the snapshot is then unusable.
    pub fn check(&mut self, bytes: &[u8]) -> Result<()> {
        self.take(bytes).map(drop)
    }

    /// Returns the snapshot's applied position.
    ///
    /// # Errors
    /// [`Error::BadSnapshot`] if the last chunk has not arrived.
    pub fn finish(&self) -> Result<Applied> {
        match self.applied {
            Some(applied) if self.ended => Ok(applied),
            _ => Err(bad("it ends early")),
        }
    }

    /// Builds the end chunk that matches the chunks so far.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(super) fn end(&self) -> Bytes {
        chunk::end(self.number, self.records, self.hash.digest())
    }

    pub(super) fn take(&mut self, bytes: &[u8]) -> Result<Content> {
        if self.ended {
            return Err(bad("data after the last chunk"));
        }
        let parsed = chunk::parse(bytes, self.number)?;
        let next = self.number.checked_add(1);
        self.number = next.ok_or_else(|| bad("too many chunks"))?;
        match (parsed, self.applied) {
            (Chunk::Head { applied, families }, None) => {
                self.applied = Some(applied);
                Ok(Content::Head(families))
            }
            (Chunk::Records(body), Some(_)) => self.records(body).map(Content::Records),
            (Chunk::End { records, hash }, Some(_)) => {
                if (records, hash) != (self.records, self.hash.digest()) {
                    return Err(bad("record count or hash does not match the last chunk"));
                }
                self.ended = true;
                Ok(Content::End)
            }
            _ => Err(bad("chunk out of order")),
        }
    }

    fn records(&mut self, mut body: Bytes) -> Result<Vec<Entry>> {
        self.hash.update(&body);
        let mut records = Vec::new();
        while let Some(record) = chunk::take_record(&mut body)? {
            records.push(record);
        }
        self.records += records.len() as u64;
        Ok(records)
    }
}
