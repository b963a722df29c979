//! The live keys of the small ranges that writes have scanned. A lock or an election scans its prefix in every
//! transaction, and the engine steps over each key that was deleted there until it has compacted them away. With the
//! live keys known, the scan becomes a lookup of each. This affects only cost, never results.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

/// A range with more live keys is not kept. Tiny in tests, like the next.
pub(super) const KEYS_MAX: usize = if cfg!(test) { 6 } else { 1024 };
/// Above this much memory, everything is dropped.
pub(super) const BYTES_MAX: usize = if cfg!(test) { 1024 } else { 2 << 20 };
/// Estimated overhead per range or key.
const ENTRY_BYTES: usize = 96;

/// Disjoint ranges by start key. Always consistent with the batch being applied.
#[derive(Debug, Default)]
pub(super) struct ScannedRanges {
    ranges: BTreeMap<Vec<u8>, Range>,
    bytes: usize,
}

#[derive(Debug)]
struct Range {
    end: Vec<u8>,
    live: BTreeSet<Bytes>,
    /// Keys deleted since the scan.
    deleted: usize,
}

/// How to read a range.
pub(super) enum Access {
    /// Look up these keys, which are all of its live ones.
    Keys(Vec<Bytes>),
    /// Scan it: it has too few deleted keys for lookups to be cheaper.
    Scan,
    /// Scan it, and pass its keys to [`ScannedRanges::insert`].
    Unknown,
}

impl ScannedRanges {
    /// The cheapest way to read `start..end`.
    pub(super) fn access(&mut self, start: &[u8], end: &[u8]) -> Access {
        match self.containing(start) {
            Some((_, range)) if *range.end < *end => Access::Unknown,
            Some((_, range)) if range.deleted < range.live.len() => Access::Scan,
            Some((_, range)) => {
                let keys = range
                    .live
                    .range::<[u8], _>((Included(start), Excluded(end)));
                Access::Keys(keys.cloned().collect())
            }
            None => Access::Unknown,
        }
    }

    /// The number of live keys in `start..end`, if it is known.
    pub(super) fn count(&mut self, start: &[u8], end: &[u8]) -> Option<u64> {
        let (_, range) = self.containing(start).filter(|(_, it)| *it.end >= *end)?;
        let keys = range
            .live
            .range::<[u8], _>((Included(start), Excluded(end)));
        Some(keys.count() as u64)
    }

    /// Whether `key` is known not to exist.
    pub(super) fn is_absent(&mut self, key: &[u8]) -> bool {
        let range = self.containing(key);
        range.is_some_and(|(_, range)| !range.live.contains(key))
    }

    /// Records all live keys of `start..end`, in place of the ranges that overlap it.
    pub(super) fn insert(&mut self, start: &[u8], end: &[u8], live: BTreeSet<Bytes>) {
        let below = self.ranges.range::<[u8], _>((Unbounded, Excluded(end)));
        let overlapping = below.rev().take_while(|(_, range)| *range.end > *start);
        let overlapping: Vec<_> = overlapping.map(|(start, _)| start.clone()).collect();
        for start in overlapping {
            self.remove(&start);
        }
        let range = Range {
            end: end.to_vec(),
            live,
            deleted: 0,
        };
        let bytes = range.bytes(start);
        self.ranges.insert(start.to_vec(), range);
        self.grow(bytes);
    }

    /// Records a key that the batch just created.
    pub(super) fn created(&mut self, key: &[u8]) {
        match self.containing(key) {
            Some((start, range)) if range.live.len() == KEYS_MAX => {
                let start = start.clone();
                self.remove(&start);
            }
            Some((_, range)) => {
                range.live.insert(Bytes::copy_from_slice(key));
                self.grow(ENTRY_BYTES + key.len());
            }
            None => {}
        }
    }

    /// Records a key that the batch just deleted.
    pub(super) fn deleted(&mut self, key: &[u8]) {
        if let Some((_, range)) = self.containing(key)
            && range.live.remove(key)
        {
            range.deleted += 1;
            self.bytes -= ENTRY_BYTES + key.len();
        }
    }

    fn containing(&mut self, key: &[u8]) -> Option<(&Vec<u8>, &mut Range)> {
        let mut below = self.ranges.range_mut::<[u8], _>((Unbounded, Included(key)));
        below.next_back().filter(|(_, range)| *key < *range.end)
    }

    fn remove(&mut self, start: &[u8]) {
        if let Some(range) = self.ranges.remove(start) {
            self.bytes -= range.bytes(start);
        }
    }

    fn grow(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes > BYTES_MAX {
            *self = ScannedRanges::default();
        }
    }

    /// Checks the ranges against all live keys, and their memory against the limit.
    #[cfg(test)]
    pub(super) fn check(&self, current: &BTreeMap<Vec<u8>, Vec<u8>>) {
        let mut bytes = 0;
        for (start, range) in &self.ranges {
            let stored = current.range(start.clone()..range.end.clone());
            assert!(stored.map(|(key, _)| key).eq(&range.live), "{range:?}");
            bytes += range.bytes(start);
        }
        assert!(bytes == self.bytes && bytes <= BYTES_MAX, "{self:?}");
    }
}

impl Range {
    fn bytes(&self, start: &[u8]) -> usize {
        let keys = self.live.iter().map(|key| ENTRY_BYTES + key.len());
        ENTRY_BYTES + start.len() + self.end.len() + keys.sum::<usize>()
    }
}
