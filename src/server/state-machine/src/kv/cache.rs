//! Cache of the latest versions of recently written keys. Rewriting a key, as is common for offsets and broker state,
//! then needs no store lookup for the version it replaces.
//!
//! Writes go to the young generation, which replaces the old one when full. The cache affects only cost, never results.

use super::record::OwnedRecord;
use std::collections::HashMap;

/// Memory limit of one generation. Tiny in tests, so that a few keys cover every case.
const GENERATION_BYTES_MAX: usize = if cfg!(test) { 512 } else { 8 << 20 };
/// Estimated overhead per entry.
const ENTRY_BYTES: usize = 96;

type Generation = HashMap<Box<[u8]>, OwnedRecord>;

/// Latest versions by key. Always consistent with the batch being applied.
#[derive(Debug, Default)]
pub(super) struct LatestVersionCache {
    young: Generation,
    old: Generation,
    young_bytes: usize,
}

impl LatestVersionCache {
    /// The latest version of `key`, if cached.
    pub(super) fn get(&self, key: &[u8]) -> Option<&OwnedRecord> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    /// Caches a version that was just written.
    pub(super) fn insert(&mut self, key: &[u8], version: OwnedRecord) {
        let bytes = version.encoded().len();
        if let Some(slot) = self.young.get_mut(key) {
            self.young_bytes = self.young_bytes + bytes - slot.encoded().len();
            *slot = version;
        } else {
            self.young_bytes += ENTRY_BYTES + key.len() + bytes;
            self.young.insert(key.into(), version);
        }
        if self.young_bytes > GENERATION_BYTES_MAX {
            self.old = std::mem::take(&mut self.young);
            self.young_bytes = 0;
        }
    }

    /// Evicts a key that was just deleted.
    pub(super) fn remove(&mut self, key: &[u8]) {
        self.old.remove(key);
        if let Some((key, version)) = self.young.remove_entry(key) {
            self.young_bytes -= ENTRY_BYTES + key.len() + version.encoded().len();
        }
    }

    /// All valid entries, young generation first.
    #[cfg(test)]
    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], &OwnedRecord)> {
        let old = self
            .old
            .iter()
            .filter(|(key, _)| !self.young.contains_key(*key));
        self.young
            .iter()
            .chain(old)
            .map(|(key, found)| (&**key, found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::record::{Record, Value};

    fn version(revision: i64, value: &[u8]) -> OwnedRecord {
        OwnedRecord::of(&Record {
            create_revision: 1,
            mod_revision: revision,
            sub: 0,
            version: revision,
            lease: 0,
            attributes: Default::default(),
            value: Value::Inline(value),
        })
    }

    fn revision(cache: &LatestVersionCache, key: &[u8]) -> Option<i64> {
        let found = cache.get(key)?;
        Some(found.record().expect("a record").mod_revision)
    }

    #[test]
    fn latest_version_wins_across_generations() {
        let mut cache = LatestVersionCache::default();
        cache.insert(b"key", version(2, b"first"));
        // Pushes the first version into the old generation.
        cache.insert(b"large", version(3, &[7; GENERATION_BYTES_MAX]));
        assert_eq!(revision(&cache, b"key"), Some(2));
        cache.insert(b"key", version(4, b"second"));
        assert_eq!(revision(&cache, b"key"), Some(4));
        cache.remove(b"key");
        assert_eq!(revision(&cache, b"key"), None, "neither generation has it");
    }

    #[test]
    fn memory_is_bounded() {
        let mut cache = LatestVersionCache::default();
        for number in 0..10_000_u32 {
            let key = (number % 100).to_be_bytes();
            cache.insert(&key, version(i64::from(number) + 1, b"value"));
            if number % 3 == 0 {
                cache.remove(&key);
            }
            let counted = |generation: &Generation| {
                let sizes = generation
                    .iter()
                    .map(|(key, version)| ENTRY_BYTES + key.len() + version.encoded().len());
                sizes.sum::<usize>()
            };
            assert_eq!(cache.young_bytes, counted(&cache.young));
            assert!(counted(&cache.young) <= GENERATION_BYTES_MAX);
            assert!(counted(&cache.old) <= GENERATION_BYTES_MAX + 256);
        }
    }
}
