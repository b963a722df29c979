//! Live-key counts per bucket of the key space, so that a range can be counted without a full scan. This module
//! maintains and splits the buckets; `counting` reads them.
//!
//! Several buckets share one row (a page), because a frequently rewritten row is expensive to read until the engine
//! drops its old versions. This is derived data: bucket boundaries may differ between members.

use super::error::Corruption;
use super::record::number;
use super::{COUNT, CURRENT, visited};
use bytes::{Buf, BufMut};
use prost::encoding::encode_varint;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::ControlFlow;
use storage::{ApplyBatch, Order, Read, Result};

// Tests use tiny buckets and pages, so that a few keys cover every case.

/// Housekeeping splits larger buckets. Kept small because a count scans up to one bucket at each edge.
const BUCKET_KEYS_MAX: u64 = if cfg!(test) { 4 } else { 64 };
/// Larger buckets are split inline by the write, so that counting stays fast when load starves housekeeping.
const BUCKET_KEYS_URGENT: u64 = if cfg!(test) { 8 } else { 256 };
/// Target bucket size after a split, leaving room to grow.
const BUCKET_KEYS_SPLIT: u64 = if cfg!(test) { 2 } else { 32 };
/// A larger page with several buckets is split. Creating a key rewrites one page.
const PAGE_BYTES_MAX: usize = if cfg!(test) { 32 } else { 1024 };

/// Maximum per-bucket overhead in a page: the length of its start key and its count.
const PAGE_ENTRY_BYTES: usize = 20;

/// First byte of a page; any other value is corruption.
const LAYOUT_V1: u8 = 1;

/// The writer's in-memory copy of all buckets, so that a write finds its bucket without reading the store.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// Bucket start key -> number of live keys. A bucket ends where the next starts.
    buckets: BTreeMap<Vec<u8>, u64>,
    /// Start keys of the buckets that begin a page.
    pages: BTreeSet<Vec<u8>>,
    /// Buckets larger than `BUCKET_KEYS_MAX`.
    oversized: BTreeSet<Vec<u8>>,
    /// Start keys of the buckets that have grown since the last [`Counts::flush`].
    unsaved: BTreeSet<Vec<u8>>,
}

impl Counts {
    pub(super) fn load<R: Read>(reader: &R) -> Result<Self> {
        let mut counts = Counts::default();
        let mut cursor = reader.scan(COUNT, &[], None, Order::Forward)?;
        while let Some((start, page)) = cursor.entry() {
            counts.pages.insert(start.to_vec());
            let _ = visit_page(start, page, &mut |start, keys| {
                counts.set_count(start.to_vec(), keys);
                Ok(ControlFlow::Continue(()))
            })?;
            cursor.advance()?;
        }
        Ok(counts)
    }

    #[cfg(test)]
    pub(super) fn buckets(&self) -> &BTreeMap<Vec<u8>, u64> {
        &self.buckets
    }

    /// Total number of live keys; `None` on overflow, which means the rows are corrupt.
    pub(super) fn total(&self) -> Option<u64> {
        let mut counted = self.buckets.values();
        counted.try_fold(0_u64, |sum, keys| sum.checked_add(*keys))
    }

    /// Counts a key that the batch just created. The batch holds the new count after [`Counts::flush`].
    pub(super) fn created(&mut self, batch: &mut ApplyBatch<'_>, key: &[u8]) -> Result<()> {
        let (start, keys) = self.bucket(key);
        let keys = keys + 1;
        self.set_count(start.clone(), keys);
        if keys > BUCKET_KEYS_URGENT {
            return self.split(batch, &start);
        }
        self.unsaved.insert(start);
        Ok(())
    }

    /// Writes the counts of the keys created since the last call, so that adjacent keys share one write of their page.
    pub(super) fn flush(&mut self, batch: &mut ApplyBatch<'_>) {
        while let Some(start) = self.unsaved.pop_first() {
            self.save(batch, &start);
        }
    }

    /// Subtracts keys that the batch just deleted. They must be in ascending order.
    pub(super) fn deleted<'k>(
        &mut self,
        batch: &mut ApplyBatch<'_>,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<()> {
        let mut keys = keys.peekable();
        while let Some(first) = keys.next() {
            let (start, count) = self.bucket(first);
            let end = self.end(&start);
            let mut removed = 1;
            while keys
                .next_if(|key| end.as_deref().is_none_or(|end| *key < end))
                .is_some()
            {
                removed += 1;
            }
            let remaining = count.checked_sub(removed).ok_or(Corruption {
                family: COUNT,
                reason: "a bucket held fewer keys than were deleted",
            })?;
            if remaining == 0 && !start.is_empty() {
                self.drop_bucket(batch, &start);
            } else {
                self.set_count(start.clone(), remaining);
                self.save(batch, &start);
            }
        }
        Ok(())
    }

    pub(super) fn needs_split(&self) -> bool {
        !self.oversized.is_empty()
    }

    /// Splits one oversized bucket; false when there is none.
    pub(super) fn split_one(&mut self, batch: &mut ApplyBatch<'_>) -> Result<bool> {
        match self.oversized.first().cloned() {
            Some(start) => self.split(batch, &start).map(|()| true),
            None => Ok(false),
        }
    }

    fn split(&mut self, batch: &mut ApplyBatch<'_>, start: &[u8]) -> Result<()> {
        let count = self.buckets.get(start).copied().unwrap_or(0);
        let pieces = (count / BUCKET_KEYS_SPLIT).max(2);
        let size = count.div_ceil(pieces).max(1);
        let mut starts = vec![(start.to_vec(), 0)];
        let end = self.end(start);
        let mut cursor = batch.scan(CURRENT, start, end.as_deref(), Order::Forward)?;
        while let Some((key, _)) = cursor.entry() {
            visited();
            if starts.last().is_some_and(|(_, keys)| *keys == size) {
                starts.push((key.to_vec(), 0));
            }
            if let Some((_, keys)) = starts.last_mut() {
                *keys += 1;
            }
            cursor.advance()?;
        }
        drop(cursor);
        if starts.iter().map(|(_, keys)| keys).sum::<u64>() != count {
            return Err(Corruption {
                family: COUNT,
                reason: "bucket count does not match its keys",
            }
            .into());
        }
        for (start, keys) in &starts {
            self.set_count(start.clone(), *keys);
        }
        self.save(batch, start);
        Ok(())
    }

    /// Removes an empty bucket, merging its key range into the previous one. The first bucket is never removed.
    fn drop_bucket(&mut self, batch: &mut ApplyBatch<'_>, start: &[u8]) {
        self.buckets.remove(start);
        self.oversized.remove(start);
        if self.pages.remove(start) {
            // The rest of the page merges into the previous page.
            batch.delete(COUNT, start);
        }
        self.save(batch, start);
    }

    /// Writes the page containing `key`, splitting it as needed.
    fn save(&mut self, batch: &mut ApplyBatch<'_>, key: &[u8]) {
        visited();
        let start = last_up_to(&self.pages, key).cloned().unwrap_or_default();
        self.pages.insert(start.clone());
        let mut out = Vec::with_capacity(PAGE_BYTES_MAX * 2);
        let mut page = start.clone();
        let next = self
            .pages
            .range::<[u8], _>((Excluded(&start[..]), Unbounded))
            .next()
            .cloned();
        let end = next.as_deref().map_or(Unbounded, Excluded);
        for (bucket, keys) in self.buckets.range::<[u8], _>((Included(&start[..]), end)) {
            let bytes = bucket.len() + PAGE_ENTRY_BYTES;
            if !out.is_empty() && out.len() + bytes > PAGE_BYTES_MAX {
                batch.put(COUNT, &page, &out);
                self.pages.insert(bucket.clone());
                page.clone_from(bucket);
                out.clear();
            }
            if out.is_empty() {
                out.put_u8(LAYOUT_V1);
            } else {
                encode_varint(bucket.len() as u64, &mut out);
                out.put_slice(bucket);
            }
            encode_varint(*keys, &mut out);
        }
        batch.put(COUNT, &page, &out);
    }

    /// Start key and count of the bucket containing `key`. The first bucket is created with the first key.
    fn bucket(&self, key: &[u8]) -> (Vec<u8>, u64) {
        let found = self
            .buckets
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back();
        found.map_or((Vec::new(), 0), |(start, keys)| (start.clone(), *keys))
    }

    fn end(&self, start: &[u8]) -> Option<Vec<u8>> {
        self.buckets
            .range::<[u8], _>((Excluded(start), Unbounded))
            .next()
            .map(|(next, _)| next.clone())
    }

    fn set_count(&mut self, start: Vec<u8>, keys: u64) {
        if keys > BUCKET_KEYS_MAX {
            self.oversized.insert(start.clone());
        } else {
            self.oversized.remove(&start);
        }
        self.buckets.insert(start, keys);
    }
}

fn last_up_to<'s>(starts: &'s BTreeSet<Vec<u8>>, key: &[u8]) -> Option<&'s Vec<u8>> {
    starts
        .range::<[u8], _>((Unbounded, Included(key)))
        .next_back()
}

/// Bucket visitor, called with the start key and the count.
pub(super) trait Visit: FnMut(&[u8], u64) -> Result<ControlFlow<()>> {}
impl<F: FnMut(&[u8], u64) -> Result<ControlFlow<()>>> Visit for F {}

/// Visits the buckets of one page. The first bucket starts at the page's key.
pub(super) fn visit_page(
    start: &[u8],
    page: &[u8],
    visit: &mut impl Visit,
) -> Result<ControlFlow<()>> {
    let corrupt = |reason| Corruption {
        family: COUNT,
        reason,
    };
    visited();
    let mut rest = page;
    if rest.try_get_u8() != Ok(LAYOUT_V1) {
        return Err(corrupt("unknown record layout").into());
    }
    let mut start = start;
    loop {
        let keys = number(COUNT, &mut rest)?.unsigned_abs();
        if visit(start, keys)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
        if rest.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        let length = number(COUNT, &mut rest)?;
        let split = usize::try_from(length)
            .ok()
            .and_then(|length| rest.split_at_checked(length));
        (start, rest) = split.ok_or_else(|| corrupt("truncated bucket start key"))?;
    }
}
