//! The last offset of each key, in a bounded amount of memory. It holds whole keys, so two keys with one hash stay
//! apart.

use std::hash::{BuildHasher, RandomState};

use bytes::{Buf, BufMut};
use hashbrown::HashTable;

/// The map counts as full at this size.
const BYTES_MAX: usize = if cfg!(test) { 900 } else { 64 << 20 };
/// The most that a key takes in the table, which is between 44 and 88 percent full.
const SLOT_BYTES: usize = 12;
const OFFSET_BYTES: usize = size_of::<u64>();

#[derive(Default)]
pub(super) struct KeyMap<S = RandomState> {
    /// `(offset: u64, length: u32, key)*`, which takes far less than an allocation for each key.
    entries: Vec<u8>,
    /// The position of each entry.
    table: HashTable<u32>,
    hasher: S,
}

fn key_at(entries: &[u8], position: u32) -> &[u8] {
    let mut entry = &entries[position as usize + OFFSET_BYTES..];
    let length = entry.get_u32() as usize;
    &entry[..length]
}

impl<S: BuildHasher> KeyMap<S> {
    pub(super) fn is_full(&self) -> bool {
        self.entries.len() + SLOT_BYTES * self.table.len() >= BYTES_MAX
    }

    /// The size of the keys with their offsets.
    pub(super) fn bytes(&self) -> u64 {
        self.entries.len() as u64
    }

    fn find(&self, hash: u64, key: &[u8]) -> Option<usize> {
        let is_own = |position: &u32| key_at(&self.entries, *position) == key;
        self.table.find(hash, is_own).map(|found| *found as usize)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<u64> {
        let position = self.find(self.hasher.hash_one(key), key)?;
        Some((&self.entries[position..]).get_u64())
    }

    /// The offsets of all keys, in no order.
    pub(super) fn offsets(&self) -> impl Iterator<Item = u64> {
        let positions = self.table.iter().map(|position| *position as usize);
        positions.map(|position| (&self.entries[position..]).get_u64())
    }

    /// All keys in their order, each with its offset.
    pub(super) fn sorted(&self) -> impl Iterator<Item = (&[u8], u64)> {
        let entries = &self.entries[..];
        let mut positions = Vec::from_iter(self.table.iter().copied());
        positions.sort_unstable_by_key(|position| key_at(entries, *position));
        positions.into_iter().map(move |position| {
            let offset = (&entries[position as usize..]).get_u64();
            (key_at(entries, position), offset)
        })
    }

    /// Sets the offset of a key, even if the map is full. Returns `None` if the entries would exceed 4 GiB.
    pub(super) fn insert(&mut self, key: &[u8], offset: u64) -> Option<()> {
        let hash = self.hasher.hash_one(key);
        if let Some(position) = self.find(hash, key) {
            (&mut self.entries[position..]).put_u64(offset);
            return Some(());
        }
        let position = u32::try_from(self.entries.len()).ok()?;
        let length = u32::try_from(key.len()).ok()?;
        // One allocation takes memory only as it is used, while a growing one would leave its earlier copies behind.
        if self.entries.is_empty() {
            self.entries.reserve(BYTES_MAX);
        }
        self.entries.put_u64(offset);
        self.entries.put_u32(length);
        self.entries.put_slice(key);
        let rehash = |position: &u32| self.hasher.hash_one(key_at(&self.entries, *position));
        self.table.insert_unique(hash, position, rehash);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasherDefault, Hasher};

    use super::*;

    #[derive(Default)]
    struct OneHash;

    impl Hasher for OneHash {
        fn write(&mut self, _: &[u8]) {}

        fn finish(&self) -> u64 {
            7
        }
    }

    #[test]
    fn keys_with_one_hash_stay_apart() {
        let mut map = KeyMap::<BuildHasherDefault<OneHash>>::default();
        for (offset, key) in (0..).zip(["a", "b", "", "ab", "a"]) {
            map.insert(key.as_bytes(), offset).unwrap();
        }
        let found = ["a", "b", "", "ab", "c"].map(|key| map.get(key.as_bytes()));
        assert_eq!(found, [Some(4), Some(1), Some(2), Some(3), None]);
    }
}
