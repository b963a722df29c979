//! The batches that a producer has in flight to one shard, and the retry decision after an error. This module does no
//! I/O.

use std::collections::VecDeque;

use crate::{BATCHES_IN_FLIGHT_MAX, Error, Sequence};
use mutants::mutant;

/// The batches in flight under one producer id, oldest first.
pub(crate) struct Window<T> {
    /// The sequence of the next batch. `None` for a producer that is not idempotent, whose protocol would drop a
    /// sequence.
    next: Option<Sequence>,
    pub(crate) batches: VecDeque<Sent<T>>,
}

/// A batch in flight.
pub(crate) struct Sent<T> {
    pub(crate) sequence: Option<Sequence>,
    pub(crate) records: Vec<T>,
    /// Whether an attempt to append the batch may have been committed.
    pub(crate) is_in_doubt: bool,
    /// Whether the batch was first sent while an earlier one was in flight. It may have overtaken that one, so its
    /// first failure proves nothing.
    was_early: bool,
}

/// What a producer does after the first batch of its window has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    /// Send all batches again at once.
    RetryNow,
    /// Send all batches again after a backoff.
    RetryLater,
    /// [Close](Window::close) the window, and go on under a new producer id, perhaps in another shard.
    Close,
    /// Fail the first batch, which would fail again, and then [close](Window::close) the window.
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

    /// Decides how to go on after the first batch has failed with `error`. `later` has the results of the later
    /// batches, and `is_open` is whether the shard still has keys.
    pub(crate) fn fail<R>(
        &mut self,
        error: &Error,
        later: &[Result<R, Error>],
        is_open: bool,
    ) -> RetryDecision {
        for (batch, result) in self.batches.iter_mut().skip(1).zip(later) {
            batch.is_in_doubt |= matches!(result, Ok(_) | Err(Error::OutcomeUnknown(_)));
        }
        let first = &mut self.batches[0];
        first.is_in_doubt |= matches!(error, Error::OutcomeUnknown(_));
        if *error == Error::Sealed || !is_open && mutant!(RetriesInChild) {
            first.is_in_doubt = false;
            return RetryDecision::Close;
        }
        match error {
            _ if std::mem::take(&mut first.was_early) => RetryDecision::RetryNow,
            Error::OutcomeUnknown(_) if first.sequence.is_some() => RetryDecision::RetryLater,
            Error::OutOfSequence(_) | Error::Forgotten if first.sequence.is_some() => {
                RetryDecision::Close
            }
            // A sealed shard that was deleted can no longer report whether it had committed the batch.
            Error::NotFound(_) if !is_open => RetryDecision::Close,
            _ if error.may_retry() && (is_open || first.is_in_doubt) => RetryDecision::RetryLater,
            _ if error.may_retry() || first.is_in_doubt => RetryDecision::Close,
            _ => RetryDecision::Drop,
        }
    }

    /// Splits the records into those with an unknown outcome and those that were not applied. Only the leading batches
    /// in doubt are unknown, because no batch can be committed after one that never is.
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
