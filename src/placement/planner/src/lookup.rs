//! Maps a key to a shard of its group. Clients compute this themselves, so the mapping must never change for a given
//! shard count. When shards are added, keys move only to the new ones.

use xxhash_rust::xxh3::xxh3_64;

/// The shard of a key, or `None` if `shards` is 0. Uses XXH3 (64 bits, no seed), then jump consistent hashing in
/// integer arithmetic.
pub fn shard_of(key: &[u8], shards: u32) -> Option<u32> {
    let mut state = xxh3_64(key);
    let mut shard = None;
    let mut next = 0_u64;
    while next < u64::from(shards) {
        shard = u32::try_from(next).ok();
        state = state
            .wrapping_mul(2_862_933_555_777_941_757)
            .wrapping_add(1);
        next = ((next + 1) << 31) / ((state >> 33) + 1);
    }
    shard
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(shards: u32) -> Vec<u32> {
        let key = |number: u32| shard_of(format!("key-{number}").as_bytes(), shards);
        (0..100_000).map(|number| key(number).unwrap()).collect()
    }

    #[test]
    fn keys_are_spread_evenly() {
        let mut counts = vec![0_u32; 100];
        for shard in all(100) {
            counts[shard as usize] += 1;
        }
        assert!(counts.iter().all(|count| (850..1150).contains(count)));
    }

    #[test]
    fn more_shards_move_keys_to_the_new_ones_only() {
        let moved: Vec<(u32, u32)> = all(100)
            .into_iter()
            .zip(all(110))
            .filter(|(before, after)| before != after)
            .collect();
        assert!(moved.iter().all(|(_, after)| *after >= 100));
        assert!((8500..9700).contains(&moved.len()), "{}", moved.len());
    }

    #[test]
    fn mapping_is_stable() {
        let results = ["", "a", "orders/42"].map(|key| shard_of(key.as_bytes(), 1000).unwrap());
        assert_eq!(results, [241, 350, 354]);
        assert_eq!(shard_of(b"a", 0), None);
        assert_eq!(shard_of(b"a", 1), Some(0));
    }
}
