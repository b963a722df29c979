//! Assigns owners to unreplicated keys, such as consumer group coordinators or sessions, by weighted rendezvous
//! hashing: a change to one owner moves only that owner's keys. Integer arithmetic only, so all members agree.

use super::run::mix;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum owners per key.
pub const OWNERS_MAX: u32 = 16;
/// Maximum number of partitions.
pub const PARTS_MAX: u32 = 4096;
/// How far an owner's partition count may exceed its share, in thousandths. With less slack, partitions would move
/// between unchanged owners whenever another joins or leaves.
const SLACK: u128 = 250;

/// A candidate owner of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// A stable id, unlike its index, which changes as other owners join and leave.
    pub id: u32,
    /// The owner's share relative to the others; 0 owns nothing.
    pub weight: u32,
    /// The owner's failure domain.
    pub rack: u32,
}

/// The indexes of the best `count` owners of a key, best first. Uses distinct racks as long as possible.
pub fn owners_of(key: &[u8], owners: &[Owner], count: usize) -> Vec<usize> {
    let key = xxh3_64(key);
    let able = (0..owners.len()).filter(|at| owners[*at].weight > 0);
    let mut ranked: Vec<usize> = able.collect();
    ranked.sort_by_cached_key(|at| (cost(key, &owners[*at]), owners[*at].id));
    let mut chosen: Vec<usize> = Vec::new();
    let mut others = Vec::new();
    for at in ranked {
        let rack = owners[at].rack;
        if chosen.iter().any(|earlier| owners[*earlier].rack == rack) {
            others.push(at);
        } else {
            chosen.push(at);
        }
        if chosen.len() == count {
            return chosen;
        }
    }
    chosen.extend(others);
    chosen.truncate(count);
    chosen
}

/// Yields the owner index of each partition in order. No owner gets more than 125% of its share; the excess goes to the
/// next best. Empty if no owner has weight.
#[derive(Clone, Debug)]
pub struct Parts<'a> {
    owners: &'a [Owner],
    /// Owner -> remaining capacity in partitions.
    room: Vec<u128>,
    next: u32,
    count: u32,
}

impl<'a> Parts<'a> {
    /// Assigns `count` partitions.
    pub fn new(count: u32, owners: &'a [Owner]) -> Parts<'a> {
        let weight: u128 = owners.iter().map(|owner| u128::from(owner.weight)).sum();
        let room = owners.iter().map(|owner| {
            let share = u128::from(count) * u128::from(owner.weight) * (1000 + SLACK);
            share.div_ceil((weight * 1000).max(1))
        });
        Parts {
            owners,
            room: room.collect(),
            next: 0,
            count,
        }
    }
}

impl Iterator for Parts<'_> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if self.next == self.count {
            return None;
        }
        let part = u64::from(self.next);
        let open = (0..self.owners.len()).filter(|at| self.room[*at] > 0);
        let best = open.min_by_key(|at| (cost(part, &self.owners[*at]), self.owners[*at].id))?;
        self.room[best] -= 1;
        self.next += 1;
        Some(best)
    }
}

/// Smaller is better. The logarithm makes each owner win a fraction of the keys equal to its fraction of the weights.
fn cost(key: u64, owner: &Owner) -> u64 {
    let hash = mix(key, u64::from(owner.id)) | 1;
    let distance = (64 << 32) - log2(hash);
    (distance << 24) / u64::from(owner.weight.max(1))
}

/// Table entries between two powers of two.
const STEPS: usize = 256;
const LOGARITHMS: [u64; STEPS + 1] = logarithms();

/// The base-2 logarithm in units of 2^-32, by table lookup and linear interpolation.
fn log2(value: u64) -> u64 {
    let zeros = value.leading_zeros();
    let mantissa = (value << zeros) << 1;
    let step = (mantissa >> 56) as usize;
    let (low, high) = (LOGARITHMS[step], LOGARITHMS[step + 1]);
    let between = (mantissa << 8) >> 32;
    (u64::from(63 - zeros) << 32) + low + (((high - low) * between) >> 32)
}

/// log2(1 + step / STEPS) in units of 2^-32: squaring a number doubles its logarithm, which yields one binary
/// digit after the other.
const fn logarithms() -> [u64; STEPS + 1] {
    let mut table = [0; STEPS + 1];
    let mut step = 0;
    while step < STEPS {
        let mut value = (1_u128 << 62) + ((step as u128) << 62) / STEPS as u128;
        let mut digit = 0;
        while digit < 32 {
            value = (value * value) >> 62;
            table[step] <<= 1;
            if value >= 2 << 62 {
                value >>= 1;
                table[step] |= 1;
            }
            digit += 1;
        }
        step += 1;
    }
    table[STEPS] = 1 << 32;
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fleet(weights: &[u32]) -> Vec<Owner> {
        let owner = |(at, weight): (u32, &u32)| Owner {
            id: at + 100,
            weight: *weight,
            rack: at % 3,
        };
        (0..).zip(weights).map(owner).collect()
    }

    /// The best owner of each of `keys` keys.
    fn best(keys: u32, owners: &[Owner]) -> Vec<usize> {
        let best = |key: u32| owners_of(key.to_string().as_bytes(), owners, 1)[0];
        (0..keys).map(best).collect()
    }

    fn assign(parts: u32, owners: &[Owner]) -> Vec<usize> {
        Parts::new(parts, owners).collect()
    }

    fn counts(owned: &[usize], owners: usize) -> Vec<usize> {
        let count = |owner| owned.iter().filter(|it| **it == owner).count();
        (0..owners).map(count).collect()
    }

    #[test]
    fn log2_is_accurate() {
        for value in [1, 2, 3, 5, 1000, u64::MAX / 3, u64::MAX] {
            let exact = (value as f64).log2();
            let found = log2(value) as f64 / (1_u64 << 32) as f64;
            assert!((exact - found).abs() < 1e-5, "{value}: {exact} {found}");
        }
    }

    #[test]
    fn assignment_is_stable() {
        let owners = fleet(&[1, 2, 1, 4, 1]);
        let results = ["", "a", "orders/42"].map(|key| owners_of(key.as_bytes(), &owners, 3));
        assert_eq!(results, [[3, 1, 2], [1, 0, 2], [3, 2, 4]]);
        let parts = assign(12, &fleet(&[1, 2, 1]));
        assert_eq!(parts, [0, 1, 2, 1, 1, 1, 1, 2, 1, 1, 2, 2]);
    }

    #[test]
    fn keys_are_shared_by_weight() {
        let best = best(80_000, &fleet(&[1, 2, 1, 4, 0]));
        for (found, part) in counts(&best, 5).into_iter().zip([1, 2, 1, 4, 0]) {
            assert!(found.abs_diff(part * 10_000) < 400, "{found} for {part}");
        }
    }

    #[test]
    fn only_keys_of_the_changed_owner_move() {
        let before = best(10_000, &fleet(&[2; 5]));
        for (weights, source, receiver) in [
            ([2, 2, 2, 2, 2, 2], None, Some(5)),
            ([2, 2, 0, 2, 2, 0], Some(2), None),
            ([2, 2, 4, 2, 2, 0], None, Some(2)),
        ] {
            let after = best(10_000, &fleet(&weights));
            let moved = before.iter().zip(&after).filter(|(from, to)| from != to);
            let moved: Vec<(&usize, &usize)> = moved.collect();
            assert!((1100..2200).contains(&moved.len()), "{}", moved.len());
            let is_right = |(from, to): &(&usize, &usize)| {
                source.is_none_or(|source| **from == source)
                    && receiver.is_none_or(|receiver| **to == receiver)
            };
            assert!(moved.iter().all(is_right), "{weights:?}");
        }
    }

    #[test]
    fn no_owner_exceeds_its_share_by_more_than_a_quarter() {
        let counted = counts(&assign(50, &fleet(&[1; 10])), 10);
        assert!(counted.iter().all(|count| *count <= 7), "{counted:?}");
        let counted = counts(&assign(1000, &fleet(&[1, 3])), 2);
        assert!(counted[0] <= 313 && counted[1] <= 938, "{counted:?}");
    }

    #[test]
    fn a_new_owner_takes_parts_and_hardly_any_others_move() {
        let before = assign(4096, &fleet(&[1; 100]));
        let after = assign(4096, &fleet(&[1; 101]));
        let moved = before.iter().zip(&after).filter(|(from, to)| from != to);
        let taken = counts(&after, 101)[100];
        assert!((30..55).contains(&taken), "{taken}");
        assert!(moved.count() < taken + 20);
    }

    #[test]
    fn the_order_of_owners_does_not_matter() {
        let owners = fleet(&[1, 2, 3]);
        let mut turned = owners.clone();
        turned.reverse();
        let other = assign(100, &turned).into_iter().map(|at| 2 - at);
        assert_eq!(assign(100, &owners), other.collect::<Vec<_>>());
        let other = best(100, &turned).into_iter().map(|at| 2 - at);
        assert_eq!(best(100, &owners), other.collect::<Vec<_>>());
    }

    #[test]
    fn owners_are_in_different_racks_while_there_are_any() {
        let owners = fleet(&[1; 9]);
        for key in 0_u32..200 {
            let chosen = owners_of(&key.to_le_bytes(), &owners, 5);
            let mut racks: Vec<u32> = chosen[..3].iter().map(|at| owners[*at].rack).collect();
            racks.sort_unstable();
            assert_eq!((racks, chosen.len()), (vec![0, 1, 2], 5));
        }
    }

    #[test]
    fn no_usable_owner_gives_no_assignment() {
        assert!(assign(2, &[]).is_empty());
        assert!(assign(2, &fleet(&[0, 0])).is_empty());
        assert!(assign(0, &fleet(&[1])).is_empty());
        assert!(owners_of(b"a", &fleet(&[0]), 3).is_empty());
        assert_eq!(owners_of(b"a", &fleet(&[1, 1]), 3).len(), 2);
    }
}
