//! A bounded in-memory log of recent key creations and deletions. Overwrites are left out, because they do not change
//! which keys exist. It tells a reader how the keys of a range differ between two revisions.
//!
//! The writer appends before its batch commits, so the log is normally ahead of every view. A query names the revisions
//! it wants, and is refused if the log does not hold all of them.

use super::key::Span;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

/// Memory limit of the log: about 65,000 entries with 40-byte keys. Tiny in tests, to force eviction.
pub(super) const BYTES_MAX: usize = if cfg!(test) { 400 } else { 4 << 20 };
/// Size at which a segment is sealed. A query scans at most three segments and searches the others.
const SEGMENT_BYTES: usize = if cfg!(test) { 75 } else { 32 << 10 };
/// [`CreateDeleteLog::deleted_between`] gives up beyond this many segments or keys, which cost more than a page.
const LISTED_SEGMENTS_MAX: usize = 8;
const LISTED_KEYS_MAX: usize = if cfg!(test) { 4 } else { 256 };
/// Memory per entry, besides its key.
const ENTRY_BYTES: usize = size_of::<Entry>() + size_of::<Ranked>();

/// How the keys of a range differ between two revisions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Difference {
    /// Creations minus deletions.
    pub(super) growth: i64,
    /// The lowest key that was created or deleted.
    pub(super) lowest: Option<Vec<u8>>,
}

impl Difference {
    fn add(&mut self, key: &[u8], growth: i32) {
        self.growth += i64::from(growth);
        if self.lowest.as_deref().is_none_or(|lowest| key < lowest) {
            self.lowest = Some(key.to_vec());
        }
    }
}

/// The log. One writer, any number of readers.
#[derive(Debug)]
pub(super) struct CreateDeleteLog {
    segments: Mutex<Segments>,
    /// The last revision whose entries have all been appended.
    complete: AtomicI64,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Segments {
    /// Entries up to this revision may be missing.
    floor: i64,
    /// Oldest first.
    sealed: VecDeque<Arc<Segment>>,
    sealed_bytes: usize,
    open: Segment,
}

impl CreateDeleteLog {
    /// An empty log for a store at `revision`.
    pub(super) fn new(revision: i64, bytes_max: usize) -> Self {
        CreateDeleteLog {
            segments: Mutex::new(Segments {
                floor: revision,
                ..Segments::default()
            }),
            complete: AtomicI64::new(revision),
            bytes_max,
        }
    }

    /// Records that `revision` creates `key`.
    pub(super) fn created(&self, key: &[u8], revision: i64) {
        self.append(key, revision, 1);
    }

    /// Records that `revision` deletes `key`.
    pub(super) fn deleted(&self, key: &[u8], revision: i64) {
        self.append(key, revision, -1);
    }

    /// Declares that everything up to `revision` has been recorded.
    pub(super) fn reach(&self, revision: i64) {
        self.complete.store(revision, Ordering::Release);
    }

    fn append(&self, key: &[u8], revision: i64, growth: i32) {
        let segments = &mut *self.segments.lock();
        segments.open.push(key, revision, growth);
        if segments.open.bytes() < SEGMENT_BYTES {
            return;
        }
        let mut full = std::mem::take(&mut segments.open);
        full.keys.shrink_to_fit();
        full.entries.shrink_to_fit();
        segments.sealed_bytes += full.bytes();
        segments.sealed.push_back(Arc::new(full));
        while segments.sealed_bytes > self.bytes_max
            && let Some(oldest) = segments.sealed.pop_front()
        {
            segments.sealed_bytes -= oldest.bytes();
            segments.floor = oldest.last_revision();
        }
    }

    /// The lowest revision from which [`CreateDeleteLog::between`] can currently start.
    pub(super) fn floor(&self) -> i64 {
        self.segments.lock().floor
    }

    /// What the revisions after `from`, up to and including `to`, did to `span`. `None` if the log lacks any of them.
    pub(super) fn between(&self, span: Span<'_>, from: i64, to: i64) -> Option<Difference> {
        let mut difference = Difference::default();
        if from == to {
            return Some(difference);
        }
        if to > self.complete.load(Ordering::Acquire) {
            return None;
        }
        let segments = self.segments.lock();
        if from < segments.floor {
            return None;
        }
        segments.open.scan(span, from, to, &mut difference);
        let newest_first = segments.sealed.iter().rev();
        let sealed = newest_first.take_while(|segment| segment.last_revision() > from);
        let sealed: Vec<_> = sealed.cloned().collect();
        // Sorting and searching must not delay the writer.
        drop(segments);
        for segment in sealed {
            match span {
                Span::Range { start, end }
                    if segment.within(from, to).len() == segment.entries.len() =>
                {
                    segment.search(start, end, &mut difference);
                }
                _ => segment.scan(span, from, to, &mut difference),
            }
        }
        Some(difference)
    }

    /// The keys of `span` that the revisions after `from`, up to and including `to`, have deleted. `None` if the log
    /// lacks any of those revisions, or they have changed too much.
    pub(super) fn deleted_between(
        &self,
        span: Span<'_>,
        from: i64,
        to: i64,
    ) -> Option<BTreeSet<Vec<u8>>> {
        if to > self.complete.load(Ordering::Acquire) {
            return None;
        }
        let mut keys = BTreeSet::new();
        let mut list = |segment: &Segment| {
            for entry in segment.within(from, to) {
                if segment.entries[entry].growth < 0 && span.contains(segment.key(entry)) {
                    keys.insert(segment.key(entry).to_vec());
                    (keys.len() <= LISTED_KEYS_MAX).then_some(())?;
                }
            }
            Some(())
        };
        let segments = self.segments.lock();
        let newest_first = segments.sealed.iter().rev();
        let sealed = newest_first.take_while(|segment| segment.last_revision() > from);
        let sealed = Vec::from_iter(sealed.take(LISTED_SEGMENTS_MAX + 1).cloned());
        if from < segments.floor || sealed.len() > LISTED_SEGMENTS_MAX {
            return None;
        }
        list(&segments.open)?;
        drop(segments);
        sealed.iter().try_for_each(|segment| list(segment))?;
        Some(keys)
    }
}

/// Consecutive entries, in revision order.
#[derive(Debug, Default)]
struct Segment {
    /// All keys, concatenated.
    keys: Vec<u8>,
    entries: Vec<Entry>,
    /// The entries in key order. Built by the first reader that needs it, once the segment is sealed.
    by_key: OnceLock<Vec<Ranked>>,
}

#[derive(Debug)]
struct Entry {
    revision: i64,
    /// Where the key ends in `Segment::keys`.
    key_end: u32,
    /// 1 for a creation, -1 for a deletion.
    growth: i32,
}

#[derive(Debug)]
struct Ranked {
    entry: u32,
    /// Total growth of this entry and all before it in key order.
    total: i32,
}

impl Segment {
    fn push(&mut self, key: &[u8], revision: i64, growth: i32) {
        self.keys.extend_from_slice(key);
        self.entries.push(Entry {
            revision,
            key_end: u32::try_from(self.keys.len()).expect("a key is far smaller than 4 GiB"),
            growth,
        });
    }

    fn bytes(&self) -> usize {
        self.keys.len() + self.entries.len() * ENTRY_BYTES
    }

    fn last_revision(&self) -> i64 {
        let last = self.entries.last();
        last.expect("a sealed segment is not empty").revision
    }

    fn key(&self, entry: usize) -> &[u8] {
        let previous = entry.checked_sub(1);
        let start = previous.map_or(0, |previous| self.entries[previous].key_end);
        &self.keys[start as usize..self.entries[entry].key_end as usize]
    }

    /// The entries after revision `from`, up to and including `to`.
    fn within(&self, from: i64, to: i64) -> Range<usize> {
        let after = |revision| self.entries.partition_point(|e| e.revision <= revision);
        after(from)..after(to)
    }

    fn scan(&self, span: Span<'_>, from: i64, to: i64, difference: &mut Difference) {
        for entry in self.within(from, to) {
            let key = self.key(entry);
            if span.contains(key) {
                difference.add(key, self.entries[entry].growth);
            }
        }
    }

    /// Adds all entries in `start..end`, in logarithmic time.
    fn search(&self, start: &[u8], end: Option<&[u8]>, difference: &mut Difference) {
        let ranked = self.by_key.get_or_init(|| self.rank());
        let key = |ranked: &Ranked| self.key(ranked.entry as usize);
        let below = |bound: &[u8]| ranked.partition_point(|ranked| key(ranked) < bound);
        let (first, after) = (below(start), end.map_or(ranked.len(), below));
        if first < after {
            let before = ranked[..first].last().map_or(0, |ranked| ranked.total);
            difference.add(key(&ranked[first]), ranked[after - 1].total - before);
        }
    }

    fn rank(&self) -> Vec<Ranked> {
        let mut order: Vec<usize> = (0..self.entries.len()).collect();
        order.sort_unstable_by_key(|entry| self.key(*entry));
        let mut total = 0;
        let rank = |entry: &usize| {
            total += self.entries[*entry].growth;
            Ranked {
                entry: *entry as u32,
                total,
            }
        };
        order.iter().map(rank).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicted_and_incomplete_revisions_are_refused() {
        let all = Span::new(b"\0", b"\0");
        let log = CreateDeleteLog::new(1, BYTES_MAX);
        for revision in 2..=100 {
            // Two entries per revision, so that eviction also cuts through a revision.
            log.created(&[b'a', revision as u8], revision);
            log.created(&[b'b', revision as u8], revision);
            assert_eq!(log.between(all, revision - 1, revision), None);
            log.reach(revision);
            let floor = log.floor();
            let difference = log.between(all, floor, revision).expect("retained");
            assert_eq!(difference.growth, 2 * (revision - floor));
            assert_eq!(difference.lowest, Some(vec![b'a', floor as u8 + 1]));
            assert_eq!(log.between(all, floor - 1, revision), None);
            let segments = log.segments.lock();
            let held: usize = segments.sealed.iter().map(|sealed| sealed.bytes()).sum();
            assert!(held <= BYTES_MAX && segments.open.bytes() < SEGMENT_BYTES);
        }
    }
}
