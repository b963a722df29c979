//! The shards of one group, by number. Only a group with gaps pays for storing the numbers.

use crate::entity::Shard;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardList {
    pub(super) shards: Vec<Shard>,
    /// Empty while each shard's number is its index.
    numbers: Vec<u32>,
    /// Derived: the elastic shards that are not sealed, by their first hash.
    pub(super) open: BTreeMap<u64, u32>,
}

impl ShardList {
    #[inline]
    pub(super) fn number_at(&self, index: usize) -> u32 {
        self.numbers.get(index).copied().unwrap_or(index as u32)
    }

    /// Like a binary search.
    #[inline]
    pub(super) fn find(&self, number: u32) -> Result<usize, usize> {
        match number as usize {
            _ if !self.numbers.is_empty() => self.numbers.binary_search(&number),
            index if index < self.shards.len() => Ok(index),
            _ => Err(self.shards.len()),
        }
    }

    pub(super) fn iter_from(
        &self,
        index: usize,
    ) -> impl DoubleEndedIterator<Item = (u32, &Shard)> + Clone {
        self.shards
            .iter()
            .enumerate()
            .skip(index)
            .map(|(index, shard)| (self.number_at(index), shard))
    }

    /// Inserts a shard, or removes it with `None`. Returns the one that had the number.
    pub(super) fn set(&mut self, number: u32, shard: Option<Shard>) -> Option<Shard> {
        let found = self.find(number);
        let open_at = |shard: &Shard| {
            Some(
                shard
                    .lineage
                    .as_ref()
                    .filter(|lineage| !lineage.is_sealed())?
                    .range
                    .first,
            )
        };
        if let Some(first) = found.ok().and_then(|index| open_at(&self.shards[index])) {
            self.open.remove(&first);
        }
        self.open
            .extend(shard.as_ref().and_then(open_at).zip(Some(number)));
        let old = match (found, shard) {
            (Ok(index), Some(shard)) => {
                return Some(std::mem::replace(&mut self.shards[index], shard));
            }
            (Ok(index), None) => {
                self.explicit_numbers().remove(index);
                Some(self.shards.remove(index))
            }
            (Err(index), Some(shard)) => {
                if index != number as usize || !self.numbers.is_empty() {
                    self.explicit_numbers().insert(index, number);
                }
                self.shards.insert(index, shard);
                None
            }
            (Err(_), None) => None,
        };
        // Equal lists must compare equal.
        if self
            .numbers
            .last()
            .is_some_and(|last| *last as usize + 1 == self.shards.len())
        {
            self.numbers.clear();
        }
        old
    }

    fn explicit_numbers(&mut self) -> &mut Vec<u32> {
        self.numbers
            .extend(self.numbers.len() as u32..self.shards.len() as u32);
        &mut self.numbers
    }

    pub(super) fn empty() -> &'static ShardList {
        static EMPTY: ShardList = ShardList {
            shards: Vec::new(),
            numbers: Vec::new(),
            open: BTreeMap::new(),
        };
        &EMPTY
    }
}
