//! The batches that a producer has in flight to one shard, and what it does after an error. It does no I/O.

use std::collections::VecDeque;

use crate::core::mistake;
use crate::{BATCHES_IN_FLIGHT_MAX, Error, Sequence};

pub(crate) struct Window<T> {
    /// `None` if the protocol would drop it.
    next: Option<Sequence>,
    pub(crate) batches: VecDeque<Sent<T>>,
}

pub(crate) struct Sent<T> {
    pub(crate) sequence: Option<Sequence>,
    pub(crate) records: Vec<T>,
    /// An attempt may have been committed.
    pub(crate) is_in_doubt: bool,
    /// Its last attempt may have overtaken an earlier batch.
    was_early: bool,
}

/// What follows the failure of the first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Send all batches again.
    RepeatNow,
    RepeatLater,
    /// [Close](Window::close) the window, and go on under a new producer id, perhaps in another shard.
    Close,
    /// The same, but the first batch would fail again.
    Drop,
}

/// The records of a closed window, in order.
pub(crate) struct Remains<T> {
    pub(crate) unknown: Vec<T>,
    pub(crate) not_applied: Vec<T>,
}

impl<T> Window<T> {
    pub(crate) fn new(producer: Option<u128>) -> Window<T> {
        Window {
            next: producer.map(|producer| Sequence::new(producer, 0)),
            batches: VecDeque::new(),
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.batches.len() < self.next.map_or(1, |_| BATCHES_IN_FLIGHT_MAX)
    }

    pub(crate) fn push(&mut self, records: Vec<T>) {
        let sequence = self.next;
        self.next =
            sequence.map(|own| Sequence::new(own.producer, own.number + records.len() as u64));
        let was_early = !self.batches.is_empty();
        self.batches.push_back(Sent {
            sequence,
            records,
            is_in_doubt: false,
            was_early,
        });
    }

    /// Takes the first batch's error, and the results of the later ones. `is_open` is whether the shard still has keys.
    pub(crate) fn fail<R>(
        &mut self,
        error: &Error,
        later: &[Result<R, Error>],
        is_open: bool,
    ) -> Remedy {
        for (batch, result) in self.batches.iter_mut().skip(1).zip(later) {
            batch.is_in_doubt |= matches!(result, Ok(_) | Err(Error::OutcomeUnknown(_)));
        }
        let first = &mut self.batches[0];
        first.is_in_doubt |= matches!(error, Error::OutcomeUnknown(_));
        if *error == Error::Sealed || !is_open && mistake!(RetriesInChild) {
            first.is_in_doubt = false;
            return Remedy::Close;
        }
        match error {
            _ if std::mem::take(&mut first.was_early) => Remedy::RepeatNow,
            Error::OutcomeUnknown(_) if first.sequence.is_some() => Remedy::RepeatLater,
            Error::OutOfSequence(_) | Error::Forgotten if first.sequence.is_some() => Remedy::Close,
            // A sealed shard that is deleted can no longer tell.
            Error::NotFound(_) if !is_open => Remedy::Close,
            _ if error.may_retry() && (is_open || first.is_in_doubt) => Remedy::RepeatLater,
            _ if error.may_retry() || first.is_in_doubt => Remedy::Close,
            _ => Remedy::Drop,
        }
    }

    /// No batch can be committed behind one that never is.
    pub(crate) fn close(mut self) -> Remains<T> {
        let doubtful = self
            .batches
            .iter()
            .take_while(|batch| batch.is_in_doubt)
            .count();
        Remains {
            unknown: self
                .batches
                .drain(..doubtful)
                .flat_map(|batch| batch.records)
                .collect(),
            not_applied: self
                .batches
                .into_iter()
                .flat_map(|batch| batch.records)
                .collect(),
        }
    }
}
