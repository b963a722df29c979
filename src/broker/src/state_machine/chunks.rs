//! A snapshot in the log: `(length: u64, piece)*`, cut into chunks. The first piece has the remembered results.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;

use super::Snapshot;
use crate::batch::{Content, Header};
use crate::{NewBatch, Record};

const CHUNK_BYTES: usize = if cfg!(test) { 200 } else { 1 << 20 };

/// The value of one snapshot batch in the log.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Chunk {
    /// The snapshot covers the records before this offset.
    #[prost(uint64, tag = "1")]
    pub(super) end: u64,
    /// The chunk's position in the snapshot, which is the size of all earlier chunks.
    #[prost(uint64, tag = "2")]
    pub(super) position: u64,
    #[prost(bool, tag = "3")]
    pub(super) is_last: bool,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) bytes: Bytes,
    /// The shard's version at `end`.
    #[prost(uint32, tag = "5")]
    pub(super) version: u32,
}

/// A chunk that a leader has yet to append.
pub(crate) struct NewChunk {
    pub(crate) batch: NewBatch,
    pub(crate) part: Part,
}

/// Whether a chunk may be committed before its snapshot is complete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Ordinary,
    /// The log has no room for this chunk if its snapshot is abandoned.
    Held,
}

/// Cuts a snapshot into chunks.
pub(crate) struct Chunks {
    pieces: Snapshot,
    unsent: BytesMut,
    previous: Chunk,
    /// The chunks that end behind this position are held, except for the last.
    unheld_bytes: u64,
}

impl Chunks {
    pub(super) fn new(end: u64, version: u32, pieces: Snapshot, unheld_bytes: u64) -> Chunks {
        Chunks {
            pieces,
            unheld_bytes,
            unsent: BytesMut::new(),
            previous: Chunk {
                end,
                version,
                ..Chunk::default()
            },
        }
    }
}

impl Iterator for Chunks {
    type Item = NewChunk;

    fn next(&mut self) -> Option<NewChunk> {
        let chunk = Some(&mut self.previous).filter(|previous| !previous.is_last)?;
        while self.unsent.len() <= CHUNK_BYTES
            && let Some(piece) = self.pieces.next()
        {
            self.unsent.put_u64(piece.len() as u64);
            self.unsent.put_slice(&piece);
        }
        chunk.position += chunk.bytes.len() as u64;
        chunk.bytes = self
            .unsent
            .split_to(CHUNK_BYTES.min(self.unsent.len()))
            .freeze();
        chunk.is_last = self.unsent.is_empty();
        let is_held =
            !chunk.is_last && chunk.position + chunk.bytes.len() as u64 > self.unheld_bytes;
        Some(NewChunk {
            batch: NewBatch::of(Content::Snapshot, &chunk.encode_to_vec()),
            part: if is_held { Part::Held } else { Part::Ordinary },
        })
    }
}

/// Reassembles the last snapshot that has begun in the log. Two leaders may encode one state differently, so a snapshot
/// counts only if all its chunks are of one leader epoch.
#[derive(Default)]
pub(crate) struct Assembly {
    epoch: u64,
    end: u64,
    position: u64,
    pub(super) unparsed: BytesMut,
    pieces: u64,
}

impl Assembly {
    /// Decodes the next chunk from a snapshot batch. Returns `None` for a chunk of an abandoned snapshot.
    pub(super) fn accept(&mut self, record: &Record) -> io::Result<Option<Chunk>> {
        let chunk = Chunk::decode(record.value.slice(Header::BYTES + size_of::<u32>()..))?;
        if chunk.position == 0 {
            *self = Assembly {
                epoch: record.epoch,
                end: chunk.end,
                ..Assembly::default()
            };
        }
        if (record.epoch, chunk.end, chunk.position) != (self.epoch, self.end, self.position) {
            return Ok(None);
        }
        self.position += chunk.bytes.len() as u64;
        Ok(Some(chunk))
    }

    /// Takes the next record of a log that begins at `start`. Returns whether the log now has a whole snapshot that
    /// replaces the records before `start`.
    pub(crate) fn completes(&mut self, record: &Record, start: u64) -> bool {
        record
            .header()
            .is_some_and(|header| header.content == Content::Snapshot)
            && matches!(self.accept(record), Ok(Some(chunk)) if chunk.is_last && chunk.end >= start)
    }

    /// Whether the last chunk was the first of its snapshot.
    #[cfg(test)]
    pub(crate) fn has_only_first(&self) -> bool {
        self.position <= CHUNK_BYTES as u64
    }

    /// The next complete piece of the snapshot, with its index. The piece is a copy, so that a state machine that keeps
    /// it does not keep a whole chunk in memory.
    pub(super) fn next_piece(&mut self) -> Option<(u64, Bytes)> {
        let mut rest = &self.unparsed[..];
        let length = rest.try_get_u64().ok()? as usize;
        let piece = Bytes::copy_from_slice(rest.get(..length)?);
        self.unparsed.advance(size_of::<u64>() + length);
        self.pieces += 1;
        Some((self.pieces - 1, piece))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StoredBatch;
    use crate::batch::appended_at;

    /// Release 0.7.0 goes by the first byte of the header, and decodes chunks as this version does.
    #[test]
    fn versioned_command_is_stored_as_a_chunk_that_cannot_be_decoded() {
        let valid_chunk = Chunk::default().encode_to_vec();
        for command in [&valid_chunk[..], b"add ten"] {
            let batch = NewBatch::of(Content::Command, command).needing(3);
            let record = batch.into_record(1, 0, appended_at(7, 0));
            assert_eq!(record.value[0], Content::Snapshot as u8);
            assert!(Assembly::default().accept(&record).is_err());
            let header = record.header().unwrap();
            assert_eq!((header.content, header.version), (Content::Command, 3));
            assert_eq!(StoredBatch::of(7, record).values, [command]);
        }
    }
}
