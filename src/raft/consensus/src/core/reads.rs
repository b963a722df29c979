//! Tracks ReadIndex requests in flight and decides which responses are valid.
//!
//! raft-rs silently drops a request that it cannot serve, matches acknowledgements by the request context, and releases
//! all older requests together with an acknowledged one. Therefore:
//! - a retry never reuses a context, or a late acknowledgement of the first attempt could confirm a deposed leader;
//! - retries are bounded, and do not invalidate earlier attempts, whose responses may merely be slow;
//! - a response is only valid under the term and leader of its request.

use mutants::mutant;
use std::collections::BTreeMap;

/// Identifies a read round within one core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadRound(pub u64);

/// How a read round ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// A local read sees everything acknowledged before the round once this index is applied.
    Ready {
        /// The read index.
        index: u64,
    },
    /// No leader responded before the round expired.
    NoLeader,
}

/// Identifies the member and incarnation that issued a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) node_id: u64,
    /// Boot epoch. Distinguishes this run's requests from those of earlier runs.
    pub(crate) incarnation: u64,
}

/// Term and leader a request was made under.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderTerm {
    pub(crate) term: u64,
    pub(crate) leader: u64,
}

/// Ticks after which an unanswered request is retried, so that a lost message delays a read by only a few heartbeats.
const RETRY_TICKS: u32 = 3;
/// Maximum lifetime of a round: three times the default election timeout of ten ticks.
const ROUND_TICKS_MAX: u32 = 30;
const CONTEXT_BYTES: usize = 24;

/// One round and its requests under one term and leader.
#[derive(Debug)]
struct Round {
    round: ReadRound,
    age_ticks: u32,
    request: Option<Request>,
}

#[derive(Debug)]
struct Request {
    /// One per attempt.
    counters: Vec<u64>,
    leader_term: LeaderTerm,
    /// The age of the newest attempt.
    age_ticks: u32,
}

/// The read rounds in flight.
#[derive(Debug)]
pub(crate) struct Reads {
    origin: Origin,
    counter: u64,
    rounds: BTreeMap<u64, Round>,
}

impl Reads {
    pub(crate) fn new(origin: Origin) -> Self {
        Reads {
            origin,
            counter: 0,
            rounds: BTreeMap::new(),
        }
    }

    /// Opens a round. The next `due` returns it for its first request.
    pub(crate) fn open(&mut self) -> ReadRound {
        self.counter += 1;
        let round = ReadRound(self.counter);
        self.rounds.insert(
            round.0,
            Round {
                round,
                age_ticks: 0,
                request: None,
            },
        );
        round
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rounds.is_empty()
    }

    /// Rounds that need a request: they have none, or theirs is overdue or was made under another term or leader.
    pub(crate) fn due(&mut self, leader_term: LeaderTerm) -> Vec<ReadRound> {
        let mut due = Vec::new();
        for round in self.rounds.values_mut() {
            if round
                .request
                .as_ref()
                .is_some_and(|request| request.leader_term != leader_term)
            {
                round.request = None;
            }
            if (round.request.as_ref()).is_none_or(|request| request.age_ticks > RETRY_TICKS) {
                due.push(round.round);
            }
        }
        due
    }

    /// Context for a new request, unique across members and restarts.
    pub(crate) fn next_context(&mut self) -> (u64, Vec<u8>) {
        self.counter += 1;
        if mutant!(ReadContextReused) {
            self.counter = 1;
        }
        let mut context = Vec::with_capacity(CONTEXT_BYTES);
        for part in [self.origin.node_id, self.origin.incarnation, self.counter] {
            context.extend_from_slice(&part.to_be_bytes());
        }
        (self.counter, context)
    }

    /// Records that raft-rs accepted the round's request.
    pub(crate) fn requested(&mut self, round: ReadRound, counter: u64, leader_term: LeaderTerm) {
        if let Some(round) = self.rounds.get_mut(&round.0) {
            let earlier = round.request.take();
            let earlier = earlier.filter(|request| request.leader_term == leader_term);
            let mut counters = earlier.map_or_else(Vec::new, |request| request.counters);
            counters.push(counter);
            round.request = Some(Request {
                counters,
                leader_term,
                age_ticks: 0,
            });
        }
    }

    /// Removes and returns the round that a response completes, if the response is valid.
    pub(crate) fn answered(
        &mut self,
        context: &[u8],
        leader_term: LeaderTerm,
    ) -> Option<ReadRound> {
        if mutant!(ReadAnswerUnchecked) {
            return self.rounds.pop_first().map(|(_, round)| round.round);
        }
        let counter = self.counter_of(context)?;
        let round =
            self.rounds
                .values()
                .find(|round| {
                    round.request.as_ref().is_some_and(|r| {
                        r.counters.contains(&counter) && r.leader_term == leader_term
                    })
                })?
                .round;
        self.rounds.remove(&round.0);
        Some(round)
    }

    /// Ages rounds and requests, and returns the expired rounds.
    pub(crate) fn tick(&mut self) -> Vec<ReadRound> {
        let mut expired = Vec::new();
        self.rounds.retain(|_, round| {
            round.age_ticks += 1;
            if let Some(request) = &mut round.request {
                request.age_ticks += 1;
            }
            let keep = round.age_ticks <= ROUND_TICKS_MAX;
            if !keep {
                expired.push(round.round);
            }
            keep
        });
        expired
    }

    fn counter_of(&self, context: &[u8]) -> Option<u64> {
        let (node_id, incarnation, counter) = parse_context(context)?;
        (node_id == self.origin.node_id && incarnation == self.origin.incarnation)
            .then_some(counter)
    }
}

/// `(member, incarnation, counter)` of a request.
pub(crate) fn parse_context(context: &[u8]) -> Option<(u64, u64, u64)> {
    let context: &[u8; CONTEXT_BYTES] = context.try_into().ok()?;
    let mut words = context
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(u64::from_be_bytes);
    Some((words.next()?, words.next()?, words.next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER_TERM: LeaderTerm = LeaderTerm { term: 1, leader: 1 };

    fn reads(incarnation: u64) -> Reads {
        Reads::new(Origin {
            node_id: 1,
            incarnation,
        })
    }

    fn request(reads: &mut Reads, round: ReadRound, leader_term: LeaderTerm) -> Vec<u8> {
        let (counter, context) = reads.next_context();
        reads.requested(round, counter, leader_term);
        context
    }

    #[test]
    fn contexts_never_repeat_across_attempts_and_restarts() {
        let mut seen = std::collections::BTreeSet::new();
        for incarnation in 1..=3 {
            let mut reads = reads(incarnation);
            for _ in 0..10 {
                assert!(seen.insert(reads.next_context().1));
            }
        }
    }

    #[test]
    fn response_from_another_term_is_ignored() {
        let mut reads = reads(1);
        let round = reads.open();
        let context = request(&mut reads, round, LEADER_TERM);
        let later = LeaderTerm { term: 2, leader: 1 };
        assert_eq!(reads.answered(&context, later), None);
        assert_eq!(reads.due(later), [round]);
        let retry = request(&mut reads, round, later);
        assert_ne!(context, retry);
        assert_eq!(
            reads.answered(&context, later),
            None,
            "an answer to an abandoned request"
        );
        assert_eq!(reads.answered(&retry, later), Some(round));
    }

    #[test]
    fn response_that_is_slower_than_the_retry_completes_the_round() {
        let mut reads = reads(1);
        let round = reads.open();
        let first = request(&mut reads, round, LEADER_TERM);
        for _ in 0..=RETRY_TICKS {
            reads.tick();
        }
        assert_eq!(reads.due(LEADER_TERM), [round]);
        request(&mut reads, round, LEADER_TERM);
        assert_eq!(reads.answered(&first, LEADER_TERM), Some(round));
    }

    #[test]
    fn response_for_another_incarnation_is_ignored() {
        let mut ours = reads(2);
        let round = ours.open();
        let context = request(&mut ours, round, LEADER_TERM);
        let mut before = reads(1);
        let stale_round = before.open();
        let stale = request(&mut before, stale_round, LEADER_TERM);
        assert_eq!(ours.answered(&stale, LEADER_TERM), None);
        assert_eq!(ours.answered(b"short", LEADER_TERM), None);
        assert_eq!(ours.answered(&context, LEADER_TERM), Some(round));
    }

    #[test]
    fn unanswered_request_is_retried_until_round_expires() {
        let mut reads = reads(1);
        let round = reads.open();
        let mut requests = 0;
        for tick in 0..=ROUND_TICKS_MAX {
            if !reads.due(LEADER_TERM).is_empty() {
                request(&mut reads, round, LEADER_TERM);
                requests += 1;
            }
            let expired = reads.tick();
            assert_eq!(expired.is_empty(), tick < ROUND_TICKS_MAX);
        }
        assert!(
            (2..=ROUND_TICKS_MAX).contains(&requests),
            "{requests} requests"
        );
        assert!(reads.is_empty());
    }
}
