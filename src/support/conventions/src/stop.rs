//! The rule by which the center's rolling restart and a broker's own safe stop decide whether a broker may go.

/// The first absent replica, if a shard needs an in-sync broker for its writes. `others` has an item for each of the
/// shard's other replicas: `None` if it stays in sync, or else why it is absent.
///
/// A shard that is short of replicas although none is absent needs no broker, since no wait would help it.
pub fn missing_replica<Absence>(
    min_isr: usize,
    others: impl IntoIterator<Item = Option<Absence>>,
) -> Option<Absence> {
    let (mut staying, mut first) = (0, None);
    for absence in others {
        staying += usize::from(absence.is_none());
        first = first.or(absence);
    }
    first.filter(|_| staying < min_isr)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_is_needed_only_while_an_absent_replica_could_take_its_place() {
        for (min_isr, others, expected) in [
            (2, vec![None, None], None),
            (2, vec![None, Some(3)], Some(3)),
            (2, vec![Some(2), Some(3)], Some(2)),
            (1, vec![None, Some(3)], None),
            (3, vec![None, None], None),
            (1, vec![], None),
        ] {
            assert_eq!(
                missing_replica(min_isr, others.clone()),
                expected,
                "{min_isr}: {others:?}"
            );
        }
    }
}
