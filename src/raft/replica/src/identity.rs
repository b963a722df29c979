//! The cluster id, which every initial member derives independently.

use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// Domain separator. Part of the definition; must never change.
const DOMAIN: &[u8] = b"placement-center cluster id v1";

/// The cluster id: xxh3-64 (seed 0) over [`DOMAIN`], the name, then each initial member as (id, peer address) in id
/// order. Strings are length-prefixed and numbers are 64-bit little-endian, so the input is unambiguous. Zero means "no
/// cluster" on the wire and is mapped to one.
pub fn cluster_id(cluster_name: &str, members: &BTreeMap<u64, String>) -> u64 {
    let mut input = DOMAIN.to_vec();
    let text = |input: &mut Vec<u8>, text: &str| {
        input.extend_from_slice(&(text.len() as u64).to_le_bytes());
        input.extend_from_slice(text.as_bytes());
    };
    text(&mut input, cluster_name);
    for (id, address) in members {
        input.extend_from_slice(&id.to_le_bytes());
        text(&mut input, address);
    }
    xxh3_64(&input).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(members: &[(u64, &str)]) -> BTreeMap<u64, String> {
        members
            .iter()
            .map(|(id, address)| (*id, (*address).to_owned()))
            .collect()
    }

    #[test]
    fn id_is_independent_of_member_order() {
        let one = members(&[(1, "a:1"), (2, "b:1")]);
        let other = members(&[(2, "b:1"), (1, "a:1")]);
        assert_eq!(cluster_id("prod", &one), cluster_id("prod", &other));
    }

    #[test]
    fn different_clusters_differ() {
        let base = cluster_id("prod", &members(&[(1, "a:1")]));
        assert_ne!(base, cluster_id("test", &members(&[(1, "a:1")])));
        assert_ne!(base, cluster_id("prod", &members(&[(2, "a:1")])));
        assert_ne!(base, cluster_id("prod", &members(&[(1, "a:2")])));
        assert_ne!(base, cluster_id("proda", &members(&[(1, ":1")])));
    }

    /// Computed once with the definition above.
    const PINNED: u64 = 9_502_015_764_940_599_365;

    #[test]
    fn id_is_stable() {
        // Data directories store this value: changing it locks every existing member out.
        assert_eq!(
            cluster_id("placement-center", &members(&[(1, "127.0.0.1:8872")])),
            PINNED
        );
    }
}
