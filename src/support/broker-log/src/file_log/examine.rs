//! Finds the corrupt ranges of a segment.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::{fs, io};

use super::sectors::is_denied;
use super::segment::CORRUPT_EXTENSION;
use super::segment::{CorruptRange, Segment, find_corrupt_ranges};

/// The corrupt ranges among some offsets of a segment.
pub(super) struct Examined {
    pub(super) offsets: Range<u64>,
    pub(super) ranges: Vec<CorruptRange>,
    /// The position at which the last intact record ends.
    pub(super) intact_bytes: u64,
}

/// Finds the corrupt ranges of a segment, from the record at `offset` and `position` to the segment's end.
pub(super) fn examine(
    path: &Path,
    segment: &Segment,
    offset: u64,
    position: u64,
) -> io::Result<Examined> {
    // Move another segment's file away. Its later records would pass for intact once the first was repaired.
    if File::open(path).is_ok_and(|file| segment.is_foreign(&file, path)) {
        fs::rename(path, path.with_extension(CORRUPT_EXTENSION))?;
    }
    let offsets = offset..segment.end;
    let (ranges, intact_bytes) = if is_denied(path) {
        let offsets = offsets.clone();
        (vec![CorruptRange { offsets, position }], 0)
    } else {
        find_corrupt_ranges(path, offsets.clone(), position)?
    };
    Ok(Examined {
        offsets,
        ranges,
        intact_bytes,
    })
}

impl Examined {
    pub(super) fn is_corrupt_at(&self, offset: u64) -> bool {
        self.ranges
            .iter()
            .any(|range| range.offsets.contains(&offset))
    }
}
