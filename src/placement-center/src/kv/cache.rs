//! The newest versions of the keys that were written lately. A key that is written again, as offsets and
//! states of brokers are, needs no search of the store for the version it replaces.
//!
//! Two generations: writes go to the young one, and when it is full it takes the place of the old one. What is
//! here changes no answer, only what it costs.

use super::snapshot::Found;
use std::collections::HashMap;

/// Memory of one generation. Tests make do with a tiny one, so that few keys meet every case.
const GENERATION_BYTES_MAX: usize = if cfg!(test) { 512 } else { 8 << 20 };
/// What an entry takes beside its key and its version, roughly.
const ENTRY_BYTES: usize = 96;

type Generation = HashMap<Box<[u8]>, Found>;

/// Newest versions by key; it always agrees with the batch that is being applied.
#[derive(Debug, Default)]
pub(super) struct Warm {
    young: Generation,
    old: Generation,
    young_bytes: usize,
}

impl Warm {
    /// The newest version of `key`, if it is remembered.
    pub(super) fn get(&self, key: &[u8]) -> Option<&Found> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    /// Remembers a version that was just written.
    pub(super) fn written(&mut self, key: &[u8], version: Found) {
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

    /// Forgets a key that was just deleted.
    pub(super) fn deleted(&mut self, key: &[u8]) {
        self.old.remove(key);
        if let Some((key, version)) = self.young.remove_entry(key) {
            self.young_bytes -= ENTRY_BYTES + key.len() + version.encoded().len();
        }
    }

    /// Everything remembered, newer versions first.
    #[cfg(test)]
    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], &Found)> {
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
    use crate::kv::record::Record;

    fn version(revision: i64, value: &[u8]) -> Found {
        Found::of(&Record {
            create_revision: 1,
            mod_revision: revision,
            sub: 0,
            version: revision,
            lease: 0,
            value,
        })
    }

    fn revision(warm: &Warm, key: &[u8]) -> Option<i64> {
        let found = warm.get(key)?;
        Some(found.record().expect("a record").mod_revision)
    }

    #[test]
    fn the_newest_version_counts_in_whichever_generation_it_lies() {
        let mut warm = Warm::default();
        warm.written(b"key", version(2, b"first"));
        // Pushes the first version into the old generation.
        warm.written(b"large", version(3, &[7; GENERATION_BYTES_MAX]));
        assert_eq!(revision(&warm, b"key"), Some(2));
        warm.written(b"key", version(4, b"second"));
        assert_eq!(revision(&warm, b"key"), Some(4));
        warm.deleted(b"key");
        assert_eq!(revision(&warm, b"key"), None, "neither generation has it");
    }

    #[test]
    fn memory_is_bounded_however_many_keys_are_written() {
        let mut warm = Warm::default();
        for number in 0..10_000_u32 {
            let key = (number % 100).to_be_bytes();
            warm.written(&key, version(i64::from(number) + 1, b"value"));
            if number % 3 == 0 {
                warm.deleted(&key);
            }
            let counted = |generation: &Generation| {
                let sizes = generation
                    .iter()
                    .map(|(key, version)| ENTRY_BYTES + key.len() + version.encoded().len());
                sizes.sum::<usize>()
            };
            assert_eq!(warm.young_bytes, counted(&warm.young));
            assert!(counted(&warm.young) <= GENERATION_BYTES_MAX);
            assert!(counted(&warm.old) <= GENERATION_BYTES_MAX + 256);
        }
    }
}
