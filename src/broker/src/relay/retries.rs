//! Decides when a relayed request is repeated, and which error its caller gets in the end.
//!
//! A write without a sequence of the application's gets one of a *relay producer*. Such a producer has one write at a
//! time, and is given up when a write ends in doubt. So a late attempt can only be taken for a repeat of its own write.

use crate::cause::Unavailable;
use crate::{Error, Sequence};
use mutants::mutant;

/// The highest bits of a relay producer's id. They keep these ids apart from an application's among the forgotten ones.
const PRODUCER_PREFIX: u128 = 0xffff_fffe;
/// Below its prefix, the id has this many bits of the Unix time in milliseconds, and then as many random ones.
const PART_BITS: u32 = 48;

/// The id of a new relay producer. Later ids are higher, so that no shard takes them for forgotten ones.
pub(crate) fn relay_producer(time_ms: u64, random: u64) -> u128 {
    let part = |bits: u64| u128::from(bits) % (1 << PART_BITS);
    (PRODUCER_PREFIX << PART_BITS | part(time_ms)) << PART_BITS | part(random)
}

pub(crate) fn is_relay_producer(producer: u128) -> bool {
    producer >> (2 * PART_BITS) == PRODUCER_PREFIX
}

/// What a request changes, and why it is safe to repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Nothing,
    /// A second application changes nothing more.
    Idempotent,
    /// A write with the application's sequence.
    Sequenced,
    /// A write with the sequence of a relay producer.
    Numbered,
}

/// What to do after a failed attempt, if the request has time left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Retry,
    /// Retry with the first sequence of a new relay producer.
    Renumber,
    GiveUp,
}

/// What the attempts at one request have shown so far.
pub(crate) struct Retries {
    effect: Effect,
    /// An attempt may have taken effect.
    is_in_doubt: bool,
}

impl Retries {
    pub(crate) fn new(effect: Effect) -> Retries {
        Retries {
            effect,
            is_in_doubt: false,
        }
    }

    /// Takes the error of an attempt.
    pub(crate) fn after(&mut self, error: &Error) -> Next {
        match error {
            Error::OutcomeUnknown(_) => {
                self.is_in_doubt = self.effect != Effect::Nothing;
                if mutant!(RenumbersInDoubt) {
                    return Next::Renumber;
                }
                Next::Retry
            }
            // The shard has evicted the producer, or has lost its batches in an unclean election.
            Error::Forgotten | Error::OutOfSequence(_)
                if self.effect == Effect::Numbered && !self.is_in_doubt =>
            {
                Next::Renumber
            }
            // The caller has to slow down, and only the caller can.
            _ if error.is_overloaded() && !self.is_in_doubt => Next::GiveUp,
            Error::Sealed | Error::Outdated(_) => Next::GiveUp,
            _ if error.may_retry() => Next::Retry,
            _ => Next::GiveUp,
        }
    }

    /// The error for the caller, after the last attempt has failed with `error`.
    pub(crate) fn give_up(&self, error: Error) -> Error {
        match (self.effect, error) {
            (Effect::Nothing, Error::OutcomeUnknown(cause)) => Error::Unavailable(cause),
            // A sealed shard checks the sequence first, so no attempt is in its log.
            (_, error @ (Error::OutcomeUnknown(_) | Error::Sealed))
            | (Effect::Sequenced, error @ (Error::Forgotten | Error::OutOfSequence(_))) => error,
            (_, error) if self.is_in_doubt && !mutant!(ForgetsDoubt) => Error::OutcomeUnknown(
                format!("an attempt had no response, and the last one failed with: {error}"),
            ),
            (_, Error::NotLeader(_)) => Unavailable::NoLeader.error(),
            (_, Error::Forgotten | Error::OutOfSequence(_)) => Unavailable::NoProducer.error(),
            (_, error) => error,
        }
    }

    /// The sequence with which a relay producer goes on after a write of `span` offsets, unless it must be given up.
    pub(crate) fn next_sequence<T>(
        &self,
        used: Sequence,
        span: u64,
        result: &Result<T, Error>,
    ) -> Option<Sequence> {
        match result {
            Ok(_) => Some(Sequence::new(used.producer, used.number + span)),
            Err(_) => (!self.is_in_doubt || mutant!(ReusesDoubtfulNumber)).then_some(used),
        }
    }
}
