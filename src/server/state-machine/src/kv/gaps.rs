//! Lets a scan skip the deleted keys at the start of its range. The engine steps over each of them until it has
//! compacted them away, and a queue leaves them exactly there.
//!
//! A scan that starts at `start` and first finds `end` proves that `start..end` is empty at its revision. At any other
//! revision, that gap can hold only keys that were created or deleted in between, and [`CreateDeleteLog`] knows the
//! lowest.

use super::CURRENT;
use super::create_delete_log::CreateDeleteLog;
use super::key::Span;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::{Cursor, Order, Read, Result};

/// Memory limit of one generation. Tiny in tests, to force eviction.
const GENERATION_BYTES_MAX: usize = if cfg!(test) { 512 } else { 128 << 10 };
/// Estimated overhead per gap.
const GAP_BYTES: usize = 96;

/// The gaps found by recent scans, by start key. They affect only cost, never results.
#[derive(Debug, Default)]
pub(super) struct Gaps(Mutex<Generations>);

/// New gaps go to the young generation, which replaces the old one when full.
#[derive(Debug, Default)]
struct Generations {
    young: BTreeMap<Box<[u8]>, Gap>,
    old: BTreeMap<Box<[u8]>, Gap>,
    young_bytes: usize,
}

/// A range without a live key at `revision`.
#[derive(Clone, Debug)]
struct Gap {
    /// Exclusive; `None` is unbounded.
    end: Option<Arc<[u8]>>,
    revision: i64,
}

impl Gap {
    fn bytes(&self, start: &[u8]) -> usize {
        GAP_BYTES + start.len() + self.end.as_deref().map_or(0, <[u8]>::len)
    }

    /// The part of this gap that is also empty at `revision`; `None` if that is unknown.
    fn at(self, start: &[u8], revision: i64, create_delete_log: &CreateDeleteLog) -> Option<Gap> {
        let end = self.end.as_deref();
        let (from, to) = (self.revision.min(revision), self.revision.max(revision));
        let difference = create_delete_log.between(Span::Range { start, end }, from, to)?;
        let end = difference.lowest.map(Arc::from).or(self.end);
        Some(Gap { end, revision })
    }
}

impl Gaps {
    /// Scans the live keys in `start..end`. `reader` must hold all of `revision` and nothing later. The cursor may be
    /// unable to seek below its first key.
    pub(super) fn scan<'r, R: Read>(
        &self,
        reader: &'r R,
        revision: i64,
        create_delete_log: &CreateDeleteLog,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> Result<Cursor<'r>> {
        let known = self.get(start);
        let is_outdated = known.as_ref().is_none_or(|gap| gap.revision < revision);
        let gap = known.and_then(|gap| gap.at(start, revision, create_delete_log));
        let (from, to) = match gap.as_ref().map(|gap| gap.end.as_deref()) {
            None => (start, end),
            Some(Some(gap_end)) => (gap_end, end),
            // No key exists from `start` on.
            Some(None) => (start, Some(start)),
        };
        let cursor = reader.scan(CURRENT, from, to, Order::Forward)?;
        let first = cursor.entry().map(|(key, _)| key).or(end);
        let is_longer = |gap: &Gap| {
            let known_end = gap.end.as_deref();
            known_end.is_some_and(|known_end| first.is_none_or(|first| first > known_end))
        };
        match gap {
            Some(gap) if !is_longer(&gap) && is_outdated => self.insert(start, gap),
            Some(gap) if !is_longer(&gap) => {}
            _ if first.is_none_or(|first| first > start) => {
                let end = first.map(Arc::from);
                self.insert(start, Gap { end, revision });
            }
            _ => {}
        }
        Ok(cursor)
    }

    fn get(&self, start: &[u8]) -> Option<Gap> {
        let gaps = self.0.lock();
        let found = gaps.young.get(start).or_else(|| gaps.old.get(start));
        found.cloned()
    }

    fn insert(&self, start: &[u8], gap: Gap) {
        if gap.bytes(start) > GENERATION_BYTES_MAX {
            return;
        }
        let gaps = &mut *self.0.lock();
        gaps.young_bytes += gap.bytes(start);
        if let Some(replaced) = gaps.young.insert(start.into(), gap) {
            gaps.young_bytes -= replaced.bytes(start);
        }
        if gaps.young_bytes > GENERATION_BYTES_MAX {
            gaps.old = std::mem::take(&mut gaps.young);
            gaps.young_bytes = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_bounded_and_a_gap_in_use_is_kept() {
        let gaps = Gaps::default();
        for revision in 0..1000 {
            let end = Some(Arc::from(vec![b'z'; revision as usize % 20]));
            gaps.insert(b"queue", Gap { end, revision });
            let end = None;
            gaps.insert(&vec![b'a'; revision as usize], Gap { end, revision });
            assert_eq!(gaps.get(b"queue").map(|gap| gap.revision), Some(revision));
            let held = gaps.0.lock();
            let all = held.young.iter().chain(&held.old);
            let bytes: usize = all.map(|(start, gap)| gap.bytes(start)).sum();
            assert!(bytes <= 3 * GENERATION_BYTES_MAX, "{bytes}");
        }
    }
}
