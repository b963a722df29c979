//! Weighted round-robin schedule. Pure.

/// One round in which each instance appears in proportion to its weight, spaced as evenly as possible.
pub(super) fn round(weights: &[u32]) -> Vec<u32> {
    let divisor = weights
        .iter()
        .copied()
        .fold(0, greatest_common_divisor)
        .max(1);
    let mut turns = Vec::new();
    for (index, weight) in (0..).zip(weights) {
        let count = u64::from(weight / divisor);
        // The midpoint of each slot's part of the round, in fixed point.
        turns.extend((0..count).map(|cursor| (((2 * cursor + 1) << 32) / count, index)));
    }
    turns.sort_unstable();
    turns.into_iter().map(|(_, index)| index).collect()
}

fn greatest_common_divisor(a: u32, b: u32) -> u32 {
    match b {
        0 => a,
        _ => greatest_common_divisor(b, a % b),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_is_minimal_and_evenly_spaced() {
        assert_eq!(round(&[100, 100, 100]), [0, 1, 2]);
        assert_eq!(round(&[50, 100]), [1, 0, 1]);
        assert_eq!(round(&[5, 1, 1]), [0, 0, 0, 1, 2, 0, 0]);
        assert!(round(&[]).is_empty());
        assert_eq!(round(&[7]), [0]);
    }
}
