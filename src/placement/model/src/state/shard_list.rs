//! The shards of one group, by number. Only a group with gaps pays for storing the numbers.

use super::BrokerCounts;
use crate::entity::{BrokerId, Shard};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardList {
    pub(super) shards: Vec<Shard>,
    /// Empty while each shard's number is its index.
    numbers: Vec<u32>,
    pub(super) elastic: ElasticIndex,
}

/// Derived from the shards that have a lineage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ElasticIndex {
    /// The shards that are not sealed, by their first hash.
    pub(super) open: BTreeMap<u64, u32>,
    /// Sorted, by parent.
    pub(super) children: BTreeMap<u32, Vec<u32>>,
    /// Each broker's counts in these shards. Only replicas and leaders are counted.
    pub(super) loads: BTreeMap<BrokerId, BrokerCounts>,
}

impl ElasticIndex {
    /// Adds a shard or subtracts it. `other` is its version on the other side of the change.
    fn adjust(
        &mut self,
        number: u32,
        shard: Option<&Shard>,
        other: Option<&Shard>,
        sign: i32,
    ) -> Option<()> {
        let shard = shard?;
        let lineage = shard.lineage.as_ref()?;
        if !lineage.is_sealed() {
            self.open.remove(&lineage.range.first);
            self.open
                .extend((sign > 0).then_some((lineage.range.first, number)));
        }
        for slot in shard.slots() {
            let load = self.loads.entry(slot.node).or_default();
            load.replicas = load.replicas.saturating_add_signed(sign);
            load.leaders = load
                .leaders
                .saturating_add_signed(sign * i32::from(shard.is_led_by(slot.node)));
            if load.replicas == 0 {
                self.loads.remove(&slot.node);
            }
        }
        if other
            .and_then(|other| other.lineage.as_ref())
            .is_none_or(|other| other.parents != lineage.parents)
        {
            for parent in &lineage.parents {
                let children = self.children.entry(*parent).or_default();
                children.retain(|child| *child != number);
                children.extend((sign > 0).then_some(number));
                children.sort_unstable();
                if children.is_empty() {
                    self.children.remove(parent);
                }
            }
        }
        Some(())
    }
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
        let old = found.ok().map(|index| &self.shards[index]);
        self.elastic.adjust(number, old, shard.as_ref(), -1);
        self.elastic.adjust(number, shard.as_ref(), old, 1);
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
            elastic: ElasticIndex {
                open: BTreeMap::new(),
                children: BTreeMap::new(),
                loads: BTreeMap::new(),
            },
        };
        &EMPTY
    }
}
