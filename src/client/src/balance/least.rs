//! Least-outstanding-requests selection. Pure.

use super::Load;

/// Picks the instance with the fewest requests per unit of weight, counting the new request. The search begins at
/// `start`; the first of equals wins.
pub(super) fn pick(instances: usize, start: u64, load: impl Fn(usize) -> Load) -> Option<usize> {
    let length = u64::try_from(instances).ok().filter(|length| *length > 0)?;
    let start = usize::try_from(start % length).ok()?;
    let mut best: Option<(usize, Load)> = None;
    for index in (start..instances).chain(0..start) {
        let load = load(index);
        if best.is_none_or(|(_, least)| is_less(load, least)) {
            best = Some((index, load));
        }
    }
    best.map(|(index, _)| index)
}

/// Whether `a` is less loaded than `b` after one more request. Uses integers so that ties are exact.
fn is_less(a: Load, b: Load) -> bool {
    (a.outstanding + 1) * u64::from(b.weight) < (b.outstanding + 1) * u64::from(a.weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn picks_least_loaded_by_weight() {
        let picked = |loads: &[(u64, u32)], start| {
            let load = |index: usize| Load {
                outstanding: loads[index].0,
                weight: loads[index].1,
            };
            pick(loads.len(), start, load)
        };
        assert_eq!(picked(&[(3, 1), (2, 1), (4, 1)], 0), Some(1));
        assert_eq!(picked(&[(2, 50), (3, 100)], 0), Some(1));
        for start in 0..6 {
            let first = usize::try_from(start % 3).ok();
            assert_eq!(picked(&[(0, 1), (0, 1), (0, 1)], start), first);
        }
        assert_eq!(picked(&[], 5), None);
    }
}
