//! The hash of a member's whole state, and the comparison of such hashes.

use crate::{kv, machine, members};
use serde::{Deserialize, Serialize};
use storage::{Family, Order, Read, Result};
use xxhash_rust::xxh3::Xxh3;

/// A hash of keys, history, leases, users, placement and registry; equal on all members at the same index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateHash {
    /// The applied log index that it was computed at.
    pub index: u64,
    /// 16 hexadecimal digits.
    pub hash: String,
}

/// Reads every row, which verifies the checksums of all blocks, and hashes those that depend on the log alone. `None`
/// if `should_continue` returned false. What is hashed is part of the peer protocol: members of different versions
/// compare it.
pub fn hash<R: Read>(state: &R, should_continue: impl Fn() -> bool) -> Result<Option<String>> {
    let rows = kv::ReplicatedRows::of(state)?;
    let mut hasher = Xxh3::new();
    hasher.update(&rows.counters());
    for family in machine::FAMILIES {
        // A member of data format 1 does not know this one.
        if *family != Family::LARGE_VALUES {
            hasher.update(family.0.as_bytes());
        }
        let mut cursor = state.scan(*family, &[], None, Order::Forward)?;
        while let Some((key, value)) = cursor.entry() {
            if !should_continue() {
                return Ok(None);
            }
            // A member's record may have fields that other versions drop.
            if *family != members::MEMBERS && rows.includes(state, *family, key)? {
                for part in [key, value] {
                    hasher.update(&(part.len() as u64).to_le_bytes());
                    hasher.update(part);
                }
            }
            cursor.advance()?;
        }
    }
    Ok(Some(format!("{:016x}", hasher.digest())))
}

/// The members whose hash differs from that of a majority of the voters among `hashes`; `[0]`, meaning all, if the
/// hashes differ and none has such a majority.
pub fn divergent(hashes: &[(u64, String)], voters: &[u64]) -> Vec<u64> {
    let votes = hashes.iter().filter(|(id, _)| voters.contains(id));
    let votes: Vec<&String> = votes.map(|(_, hash)| hash).collect();
    let has_majority = |hash: &&&String| {
        let same = votes.iter().filter(|other| other == hash).count();
        2 * same > votes.len()
    };
    match votes.iter().find(has_majority) {
        Some(majority) => {
            let others = hashes.iter().filter(|(_, hash)| hash != *majority);
            others.map(|(id, _)| *id).collect()
        }
        None if votes.is_empty() => Vec::new(),
        None => vec![0],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_majority_identifies_divergent_members() {
        let of = |hashes: &str| {
            let hashes: Vec<_> = (1..).zip(hashes.chars().map(String::from)).collect();
            divergent(&hashes, &[1, 2, 3])
        };
        assert!(of("").is_empty() && of("a").is_empty() && of("aaa").is_empty());
        assert_eq!(of("baa"), [1]);
        // Members 4 and 5 are learners.
        assert_eq!(of("aabbb"), [3, 4, 5]);
        assert_eq!(of("ab"), [0]);
        assert_eq!(of("abc"), [0]);
    }
}
