//! What a replica knows about the end of its log after a restart in which it has forgotten that end.
//!
//! A report of a log end carries a bound in place of the end, marked by its four highest bits.

const OFFSET_BITS: u32 = 60;
const OFFSET_MAX: u64 = (1 << OFFSET_BITS) - 1;
const AT_LEAST: u64 = 0xe;
const AT_MOST: u64 = 0xf;

/// A limit on the offset at which a log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// A follower has every record before this offset of the epoch that it reports.
    AtLeast(u64),
    /// A leader has kept no record after this offset. It reports the epoch that follows its own.
    AtMost(u64),
}

impl Bound {
    /// The value that stands for this bound in a report.
    pub fn to_end(self) -> u64 {
        let (mark, offset) = match self {
            Bound::AtLeast(offset) => (AT_LEAST, offset),
            Bound::AtMost(offset) => (AT_MOST, offset),
        };
        mark << OFFSET_BITS | offset.min(OFFSET_MAX)
    }

    /// The bound in a report; `None` if the report has an exact end.
    pub fn of_end(end: u64) -> Option<Bound> {
        match end >> OFFSET_BITS {
            AT_LEAST => Some(Bound::AtLeast(end & OFFSET_MAX)),
            AT_MOST => Some(Bound::AtMost(end & OFFSET_MAX)),
            _ => None,
        }
    }
}
