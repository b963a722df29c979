//! A bitmap set of shards. A broker failure adds a great many shards with neighboring ids.

use crate::entity::ShardId;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// No stored word is zero, so equal sets compare equal.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct ShardSet {
    /// Keyed by the shard of each word's lowest bit.
    words: BTreeMap<ShardId, u64>,
    len: usize,
}

impl ShardSet {
    /// Inserts or removes a shard.
    pub(crate) fn set(&mut self, id: ShardId, belongs: bool) {
        let (first, bit) = word_and_bit(id);
        if belongs {
            let word = self.words.entry(first).or_default();
            self.len += usize::from(*word & bit == 0);
            *word |= bit;
        } else if let Entry::Occupied(mut word) = self.words.entry(first) {
            self.len -= usize::from(word.get() & bit != 0);
            *word.get_mut() &= !bit;
            if *word.get() == 0 {
                word.remove();
            }
        }
    }

    pub(crate) fn contains(&self, id: ShardId) -> bool {
        let (first, bit) = word_and_bit(id);
        self.words.get(&first).is_some_and(|word| word & bit != 0)
    }

    /// Iterates in id order.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = ShardId> {
        let mut ids = self.words.iter().flat_map(|(first, word)| {
            let offsets = (0..u64::BITS).filter(move |offset| word >> offset & 1 == 1);
            offsets.map(|offset| ShardId {
                number: first.number + offset,
                ..*first
            })
        });
        (0..self.len).map(move |_| ids.next().expect("each bit was counted when it was set"))
    }
}

/// The key of a shard's word, and its bit mask.
fn word_and_bit(id: ShardId) -> (ShardId, u64) {
    let offset = id.number % u64::BITS;
    let number = id.number - offset;
    (ShardId { number, ..id }, 1 << offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entity::GroupId;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn id() -> impl Strategy<Value = ShardId> {
        let numbers = prop_oneof![0..2_u32, 62..66_u32, Just(u32::MAX)];
        ((0..2_u32).prop_map(GroupId), numbers)
            .prop_map(|(group, number)| ShardId { group, number })
    }

    proptest! {
        #[test]
        fn behaves_like_btree_set(steps in prop::collection::vec((id(), any::<bool>()), 0..60)) {
            let (mut set, mut model) = (ShardSet::default(), BTreeSet::new());
            for (id, belongs) in steps {
                let was_in = if belongs { !model.insert(id) } else { model.remove(&id) };
                prop_assert_eq!(set.contains(id), was_in);
                set.set(id, belongs);
                prop_assert!(set.iter().eq(model.iter().copied()));
                prop_assert!(set.iter().skip(2).eq(model.iter().copied().skip(2)));
            }
            for id in model {
                set.set(id, false);
            }
            prop_assert_eq!(set, ShardSet::default());
        }
    }
}
