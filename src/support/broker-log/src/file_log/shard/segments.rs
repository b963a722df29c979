//! The list of a shard's segments. It keeps their total size and what has changed since the manifest's base was
//! written, so that neither takes a pass over all of them.

use std::collections::VecDeque;
use std::ops::{Deref, Range};

use crate::file_log::segment::Segment;

/// Segments in the order of their offsets.
#[derive(Default)]
pub(in crate::file_log) struct Segments {
    list: VecDeque<Segment>,
    bytes: u64,
    /// The first segments are equal to those at these indexes in the shard's entry in the base.
    based: Range<usize>,
}

impl Deref for Segments {
    type Target = VecDeque<Segment>;

    fn deref(&self) -> &VecDeque<Segment> {
        &self.list
    }
}

fn bytes_of(segments: &[Segment]) -> u64 {
    segments.iter().map(|segment| segment.bytes).sum()
}

impl Segments {
    pub(super) fn new(list: Vec<Segment>) -> Segments {
        Segments {
            bytes: bytes_of(&list),
            list: list.into(),
            based: 0..0,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many segments end at or before `offset`, which is also the index of the one that has it.
    pub(super) fn before(&self, offset: u64) -> usize {
        self.list.partition_point(|segment| segment.end <= offset)
    }

    /// Where `segment` is listed, perhaps with another end.
    pub(in crate::file_log) fn index_of(&self, segment: &Segment) -> Option<usize> {
        let index = self.before(segment.start);
        (self.list.get(index)?.number == segment.number).then_some(index)
    }

    pub(in crate::file_log) fn push(&mut self, segment: Segment) {
        self.bytes += segment.bytes;
        self.list.push_back(segment);
    }

    /// Changes the segment at `index`, if there is one.
    pub(super) fn update(&mut self, index: usize, change: impl FnOnce(&mut Segment)) {
        let Some(segment) = self.list.get_mut(index) else {
            return;
        };
        let before = segment.clone();
        change(segment);
        if *segment != before {
            self.bytes = self.bytes - before.bytes + segment.bytes;
            self.unbase_from(index);
        }
    }

    pub(super) fn update_last(&mut self, change: impl FnOnce(&mut Segment)) {
        self.update(self.list.len().saturating_sub(1), change);
    }

    /// Removes and returns the segments from `index` on.
    pub(in crate::file_log) fn remove_from(&mut self, index: usize) -> Vec<Segment> {
        let removed = Vec::from_iter(self.list.drain(index..));
        self.bytes -= bytes_of(&removed);
        self.unbase_from(index);
        removed
    }

    /// Removes and returns the first `count` segments.
    pub(super) fn remove_first(&mut self, count: usize) -> Vec<Segment> {
        let removed = Vec::from_iter(self.list.drain(..count));
        self.bytes -= bytes_of(&removed);
        self.based.start = self.based.end.min(self.based.start + count);
        removed
    }

    /// Puts `segments` in place of those at the indexes `replaced`, and returns those.
    pub(super) fn splice(
        &mut self,
        replaced: Range<usize>,
        segments: Vec<Segment>,
    ) -> Vec<Segment> {
        let mut later = self.list.split_off(replaced.end);
        let removed = self.remove_from(replaced.start);
        segments.into_iter().for_each(|segment| self.push(segment));
        self.list.append(&mut later);
        removed
    }

    fn unbase_from(&mut self, index: usize) {
        self.based.end = self.based.end.min(self.based.start + index);
    }

    /// The indexes in the base of the first segments.
    pub(in crate::file_log) fn based(&self) -> Range<usize> {
        self.based.clone()
    }

    /// Returns the first `count` segments, for a new base.
    pub(in crate::file_log) fn rebase(&mut self, count: usize) -> Vec<Segment> {
        self.based = 0..count;
        self.list.range(..count).cloned().collect()
    }
}
