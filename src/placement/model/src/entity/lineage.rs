//! The key range, the parents and the phase of a shard in an elastic group.

use super::Millis;

/// A part of the 64-bit key hash, including both bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The lowest hash.
    pub first: u64,
    /// The highest hash.
    pub last: u64,
}

/// The keys and ancestry of a shard of an elastic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    pub range: KeyRange,
    /// The shard's nearest ancestors that are not deleted. They have lower numbers.
    pub parents: Vec<u32>,
    /// The range that was split to get this one.
    pub split_from: Option<KeyRange>,
    /// When it was created.
    pub created: Millis,
    /// Why it was created.
    pub reason: String,
    /// Whether it takes records.
    pub phase: Phase,
    /// The offset after its last record, once its leader has reported that.
    pub end: Option<u64>,
    /// Why it is not split, while its load asks for that.
    pub obstacle: Option<String>,
}

/// Whether a shard takes records. The shards that are not sealed cover each hash exactly once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The shard takes records.
    Open,
    /// Since this time its leader refuses appends, and is to report the end.
    Sealing(Millis, Box<Reshard>),
    /// Since this time its children have its keys.
    Sealed(Millis),
}

/// Some adjacent shards become new ones: a split, a merge or a roll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reshard {
    /// Their numbers.
    pub parents: Vec<u32>,
    /// How many shards share their keys evenly afterwards.
    pub children: u32,
    /// The human-readable reason for the change.
    pub reason: String,
}

impl KeyRange {
    /// Every key.
    pub const ALL: KeyRange = KeyRange {
        first: 0,
        last: u64::MAX,
    };

    /// The number of hashes.
    pub fn width(self) -> u128 {
        u128::from(self.last - self.first) + 1
    }

    /// The number of hashes in both ranges.
    pub fn overlap(self, other: KeyRange) -> u128 {
        (u128::from(self.last.min(other.last)) + 1)
            .saturating_sub(self.first.max(other.first).into())
    }

    /// Divides it evenly. `count` must not exceed the width.
    pub fn parts(self, count: u32) -> impl Iterator<Item = KeyRange> {
        let bound = move |part: u32| {
            u128::from(self.first) + self.width() * u128::from(part) / u128::from(count)
        };
        (0..count).map(move |part| KeyRange {
            first: bound(part) as u64,
            last: (bound(part + 1) - 1) as u64,
        })
    }
}

impl Lineage {
    /// An open shard without parents.
    pub(crate) fn new(range: KeyRange, created: Millis, reason: &str) -> Lineage {
        Lineage {
            range,
            parents: Vec::new(),
            split_from: None,
            created,
            reason: reason.to_owned(),
            phase: Phase::Open,
            end: None,
            obstacle: None,
        }
    }

    /// Whether its children have its keys.
    pub fn is_sealed(&self) -> bool {
        matches!(self.phase, Phase::Sealed(_))
    }

    /// The offset at which the shard ends, once that is final.
    pub fn sealed_end(&self) -> Option<u64> {
        self.end.filter(|_| self.is_sealed())
    }

    /// The change for which it is sealing.
    pub fn pending(&self) -> Option<&Reshard> {
        match &self.phase {
            Phase::Sealing(_, change) => Some(change),
            _ => None,
        }
    }

    pub(crate) fn reopen(&mut self) {
        if !self.is_sealed() {
            self.phase = Phase::Open;
            self.end = None;
        }
    }

    pub(crate) fn seal(&mut self, now: Millis) {
        self.phase = Phase::Sealed(now);
        self.obstacle = None;
    }
}
