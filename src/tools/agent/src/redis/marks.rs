//! Ties sizes of the append-only file to replication offsets, which that file does not record. After a power loss, the
//! size that is left then bounds the offset. No I/O.
//!
//! The replication stream has every byte of the file, and also pings and messages. Between two marks, the offset
//! therefore grows by at least as much as the file.

use conventions::bound::Bound;
use serde::{Deserialize, Serialize};
use std::time::SystemTime;

/// At one mark a second, they reach further back than a kernel holds unwritten data.
const MARKS_MAX: usize = 64;
/// The `SELECT` that begins each part of the file, and is not in the stream.
const PREAMBLE_BYTES: u64 = 24;

/// The part of the append-only file that receives writes.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Part {
    pub(super) sequence: u64,
    /// Tells the part from that of an earlier file with the same name.
    pub(super) created: Option<SystemTime>,
}

/// The history within which offsets are comparable.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct History {
    pub(super) part: Part,
    pub(super) replication_id: String,
    pub(super) epoch: u64,
    pub(super) is_primary: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Marks {
    history: Option<History>,
    /// Sizes of the part, in ascending order, each with its offset.
    marks: Vec<(u64, u64)>,
}

impl Marks {
    /// Notes that the part had these `bytes` at `offset`. In case of doubt, a primary must understate the bytes, and a
    /// replica overstate them.
    pub(super) fn add(&mut self, history: History, bytes: u64, offset: u64) {
        if self.history.as_ref() != Some(&history) {
            self.history = Some(history);
            self.marks.clear();
        }
        if self.marks.last().is_none_or(|(last, _)| *last < bytes) {
            self.marks.push((bytes, offset));
        }
        if self.marks.len() > MARKS_MAX {
            // The first mark stays, so that every size of the part lies between two.
            self.marks.remove(1);
        }
    }

    /// The epoch that a server reports if it loads this part with these `bytes`, and the bound of its offset.
    pub(super) fn bound(&self, part: &Part, bytes: u64) -> Option<(u64, Bound)> {
        let history = self
            .history
            .as_ref()
            .filter(|history| history.part == *part)?;
        if !history.is_primary {
            let (marked, offset) = self.marks.iter().rfind(|(marked, _)| *marked <= bytes)?;
            let further = bytes.saturating_sub(PREAMBLE_BYTES.max(*marked));
            return Some((history.epoch, Bound::AtLeast(offset + further)));
        }
        let index = self.marks.iter().position(|(marked, _)| *marked >= bytes)?;
        let (marked, offset) = self.marks[index];
        // Before the first mark, the primary may have had no backlog, and then has counted no bytes.
        let lost = match index {
            0 => 0,
            _ => marked.saturating_sub(PREAMBLE_BYTES.max(bytes)),
        };
        Some((
            history.epoch + 1,
            Bound::AtMost(offset.saturating_sub(lost)),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(sequence: u64) -> Part {
        Part {
            sequence,
            created: None,
        }
    }

    fn marked(is_primary: bool, points: impl IntoIterator<Item = (u64, u64)>) -> Marks {
        let mut marks = Marks::default();
        for (bytes, offset) in points {
            let history = History {
                part: part(1),
                replication_id: "a".to_owned(),
                epoch: 5,
                is_primary,
            };
            marks.add(history, bytes, offset);
        }
        marks
    }

    #[test]
    fn size_bounds_the_offset_on_the_safe_side() {
        let points = [(100, 1_000), (100, 1_014), (300, 1_250)];
        let (primary, replica) = (marked(true, points), marked(false, points));
        for (bytes, at_most, at_least) in [
            (50, Some(1_000), None),
            (100, Some(1_000), Some(1_000)),
            (200, Some(1_150), Some(1_100)),
            (400, None, Some(1_350)),
        ] {
            let at_most = at_most.map(|offset| (6, Bound::AtMost(offset)));
            assert_eq!(primary.bound(&part(1), bytes), at_most);
            let at_least = at_least.map(|offset| (5, Bound::AtLeast(offset)));
            assert_eq!(replica.bound(&part(1), bytes), at_least);
        }
        assert_eq!(primary.bound(&part(2), 100), None);
    }

    #[test]
    fn size_of_long_ago_keeps_a_bound() {
        let replica = marked(false, (0..1_000).map(|step| (step * 100, step * 150)));
        assert_eq!(replica.marks.len(), MARKS_MAX);
        assert_eq!(replica.bound(&part(1), 124), Some((5, Bound::AtLeast(100))));
    }
}
