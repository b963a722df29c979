//! Kafka's rules for the [sequences](Sequence::kafka) of its producers. The table stores them like any others: each
//! epoch of a producer has an id of its own, and its numbers go on counting where Kafka's begin again.

use super::{Error, ProducerTable};
use crate::Sequence;
use crate::batch::Numbering;

/// Kafka's sequence numbers count modulo this.
pub(super) const PERIOD: u64 = 1 << 31;

impl ProducerTable {
    /// Replaces a number that wraps with the count that is nearest to the producer's next one.
    #[doc(hidden)]
    pub fn unwrapped(&self, sequence: Sequence) -> Sequence {
        if sequence.numbering != Numbering::Kafka || !self.knows(sequence.producer) {
            return sequence;
        }
        let expected = self.next_number(sequence.producer);
        let distance = sequence.number.wrapping_sub(expected) % PERIOD;
        let ahead = expected + distance;
        let behind = ahead.checked_sub(PERIOD).filter(|_| distance >= PERIOD / 2);
        Sequence {
            number: behind.unwrap_or(ahead),
            ..sequence
        }
    }

    /// Checks that no later epoch of a Kafka producer has written, and that a new epoch begins at 0.
    #[doc(hidden)]
    pub fn check_epoch(&self, sequence: Sequence) -> Result<(), Error> {
        if sequence.numbering != Numbering::Kafka {
            return Ok(());
        }
        let own = sequence.producer >> u64::BITS;
        match self.latest_epoch(sequence.producer as u64) {
            Some(latest) if latest > own => Err(Error::StaleEpoch),
            Some(latest) if latest < own && sequence.number > 0 => Err(Error::OutOfSequence(0)),
            _ => Ok(()),
        }
    }

    /// The highest epoch in which the table knows a producer. The search takes one step for each epoch in the table.
    fn latest_epoch(&self, id: u64) -> Option<u128> {
        let mut end = u128::from(u16::MAX) + 1;
        loop {
            let (last, _) = self.producers.range(..end << u64::BITS).next_back()?;
            end = last >> u64::BITS;
            if self.knows(end << u64::BITS | u128::from(id)) {
                return Some(end);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Appended, NewBatch};

    fn append(table: &mut ProducerTable, sequence: Sequence, span: u32) {
        let (offset, time_ms) = (table.end, 0);
        let batch = NewBatch::opaque("x", span).sequence(table.unwrapped(sequence));
        table.record(&batch.into_record(1, 0, Appended { offset, time_ms }), 0);
    }

    #[test]
    fn numbers_wrap_and_repeats_are_known_across_the_wrap() {
        const LAST: u32 = i32::MAX as u32;
        let mut table = ProducerTable::default();
        append(&mut table, Sequence::kafka(7, 0, LAST - 1), 3);
        let check = |table: &ProducerTable, number, span| {
            let checked = table.check(table.unwrapped(Sequence::kafka(7, 0, number)), span);
            checked.map(|first| first.map(|appended| appended.offset))
        };
        assert_eq!(check(&table, 1, 1), Ok(None));
        append(&mut table, Sequence::kafka(7, 0, 1), 1);
        assert_eq!(check(&table, LAST - 1, 3), Ok(Some(0)));
        assert_eq!(check(&table, 1, 1), Ok(Some(3)));
        for (number, span) in [(3, 1), (1, 2)] {
            assert_eq!(check(&table, number, span), Err(Error::OutOfSequence(2)));
        }
    }

    #[test]
    fn later_epoch_fences_only_its_own_producer() {
        let mut table = ProducerTable::default();
        for (id, epoch) in [(7, 0), (7, 2), (8, 0), (9, 5)] {
            append(&mut table, Sequence::kafka(id, epoch, 0), 1);
        }
        let check = |id, epoch, number| table.check_epoch(Sequence::kafka(id, epoch, number));
        assert_eq!(check(7, 0, 1), Err(Error::StaleEpoch));
        assert_eq!(check(7, 3, 1), Err(Error::OutOfSequence(0)));
        for (id, epoch, number) in [(7, 2, 1), (7, 3, 0), (8, 0, 1), (6, 1, 4)] {
            assert_eq!(check(id, epoch, number), Ok(()));
        }
    }
}
