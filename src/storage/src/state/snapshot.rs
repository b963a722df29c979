//! Sending side: the whole state as of one applied position, in chunks.

use super::chunk::{self, CHUNK_BYTES, Chunk};
use super::view::OwnedView;
use super::{Applied, StateStore};
use crate::{Cursor, Error, Family, Order, Read, Result};
use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

/// A frozen view of the whole state. Pins deleted data until it is dropped.
pub struct Snapshot {
    view: OwnedView,
    families: Vec<Family>,
    applied: Applied,
    conf_state: Option<Bytes>,
    format: u8,
    bytes: u64,
}

impl Snapshot {
    pub(super) fn take(store: &StateStore) -> Result<Snapshot> {
        let engine = store.engine();
        let bytes = engine.disk_bytes()?;
        let view = OwnedView::bulk(engine);
        let (applied, conf_state) = super::position(view.borrow_dependent())?;
        let applied = applied.ok_or_else(|| {
            Error::BadSnapshot("cannot snapshot a state with no applied entries".to_owned())
        })?;
        let mut families = store.shared.families.clone();
        let large = Family::LARGE_VALUES;
        if families.contains(&large) {
            let rows = (view.borrow_dependent()).scan(large, &[], None, Order::Forward)?;
            families.retain(|family| *family != large || rows.entry().is_some());
        }
        Ok(Snapshot {
            format: super::stored_format(view.borrow_dependent())?,
            view,
            families,
            applied,
            conf_state,
            bytes,
        })
    }

    /// The applied position of the snapshot.
    pub fn applied(&self) -> Applied {
        self.applied
    }

    /// The membership as of that position.
    pub fn conf_state(&self) -> Option<&Bytes> {
        self.conf_state.as_ref()
    }

    /// The data format of its rows.
    pub fn format(&self) -> u8 {
        self.format
    }

    /// Estimated transfer size: the state's size on disk, which compression lowers and deleted records raise.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Iterates over all chunks. Reading them blocks on disk I/O.
    pub fn chunks(&self) -> SnapshotChunks<'_> {
        SnapshotChunks {
            snapshot: self,
            number: 0,
            family: 0,
            after: None,
            records: 0,
            hash: Xxh3::new(),
            ended: false,
        }
    }
}

impl Read for Snapshot {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.view.borrow_dependent().get(family, key)
    }

    fn exists(&self, family: Family, key: &[u8]) -> Result<bool> {
        self.view.borrow_dependent().exists(family, key)
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<Cursor<'_>> {
        self.view.borrow_dependent().scan(family, start, end, order)
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot")
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

/// Iterator over a snapshot's chunks. Holds one chunk in memory at a time.
pub struct SnapshotChunks<'a> {
    snapshot: &'a Snapshot,
    number: u32,
    family: usize,
    /// The last key sent from the current column family.
    after: Option<Vec<u8>>,
    records: u64,
    hash: Xxh3,
    ended: bool,
}

impl SnapshotChunks<'_> {
    fn next_chunk(&mut self) -> Result<Bytes> {
        let number = self.number;
        self.number += 1;
        if number == 0 {
            let names: Vec<&str> = self
                .snapshot
                .families
                .iter()
                .map(|family| family.0)
                .collect();
            let Snapshot {
                format, applied, ..
            } = *self.snapshot;
            return Ok(chunk::head(number, format, applied, &names));
        }
        let mut chunk = chunk::begin(number, &Chunk::Records(Bytes::new()));
        let empty = chunk.len();
        while chunk.len() < CHUNK_BYTES && self.family < self.snapshot.families.len() {
            self.fill(&mut chunk)?;
        }
        if chunk.len() == empty {
            self.ended = true;
            return Ok(chunk::end(number, self.records, self.hash.digest()));
        }
        self.hash.update(chunk::body(&chunk));
        Ok(chunk::finish(chunk))
    }

    /// Adds records of the current column family until the chunk is full, or moves on to the next column family.
    fn fill(&mut self, chunk: &mut bytes::BytesMut) -> Result<()> {
        let family = self.snapshot.families[self.family];
        let family_index = u8::try_from(self.family).expect("a state has few families");
        // The smallest key after the last one sent.
        let start = self.after.take().map(|mut key| {
            key.push(0);
            key
        });
        let view = self.snapshot.view.borrow_dependent();
        let start = start.unwrap_or_default();
        let mut cursor = view.scan(family, &start, None, Order::Forward)?;
        while let Some((key, value)) = cursor.entry() {
            chunk::put_record(chunk, family_index, key, value);
            self.records += 1;
            if chunk.len() >= CHUNK_BYTES {
                self.after = Some(key.to_vec());
                return Ok(());
            }
            cursor.advance()?;
        }
        self.family += 1;
        Ok(())
    }
}

impl Iterator for SnapshotChunks<'_> {
    type Item = Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let chunk = self.next_chunk();
        // Stop after an error: later chunks would be inconsistent.
        self.ended |= chunk.is_err();
        Some(chunk)
    }
}
