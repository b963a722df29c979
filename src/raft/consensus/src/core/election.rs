//! Deterministic election timeouts, which make simulations of the core reproducible. raft-rs 0.7 draws a timeout from
//! the thread RNG on every role or term change; the core overwrites it after each input.
//!
//! Candidates get distinct, staggered timeouts. Two members that time out in the same tick split the vote, and a random
//! range wide enough to make that unlikely would slow down every election. Timeouts do not affect safety: members that
//! collide because they see different memberships or leaders only lose one election round.

use super::Core;
use mutants::mutant;
use raft::StateRole;
use std::collections::BTreeSet;

/// Gap between the timeouts of consecutive candidates, if the range allows: enough ticks to win an election.
const SPACING_TICKS_MAX: usize = 2;

/// Inputs of the timeout computation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeoutInput {
    pub(crate) seed: u64,
    pub(crate) term: u64,
    /// Rank of this member among the possible candidates, by ID.
    pub(crate) rank: usize,
    /// Number of possible candidates.
    pub(crate) members: usize,
}

/// Returns a timeout in `election_ticks..2 * election_ticks`, as raft-rs requires. Uses only the first half of the
/// range if all members fit in it.
///
/// The first candidate waits `election_ticks + 1`. The others' tick counts differ from its own by at most one, so by
/// then they also consider the old leader gone and will grant their vote.
pub(crate) fn timeout_ticks(input: TimeoutInput, election_ticks: usize) -> usize {
    assert!(
        election_ticks >= 2,
        "the configuration leaves a choice of timeouts"
    );
    let members = input.members.max(1);
    let half = election_ticks.div_ceil(2).max(2);
    let first = usize::from(election_ticks > half);
    let span = half.max(members).min(election_ticks - first);
    let spacing = ((span - 1) / (members - 1).max(1)).clamp(1, SPACING_TICKS_MAX);
    let shift = scramble(input.seed ^ scramble(input.term)) % members as u64;
    let shift = usize::try_from(shift).expect("the shift is below the number of members");
    let turn = (input.rank + shift) % members;
    election_ticks + first + (turn * spacing) % span
}

/// The Raft state that the timeout depends on, besides the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ElectionState {
    term: u64,
    role: StateRole,
    leader: u64,
}

impl Core {
    /// Overwrites the timeout that raft-rs drew. Runs after every input, so the result is cached.
    pub(super) fn fix_election_timeout(&mut self) {
        if mutant!(ElectionTimeoutKept) {
            return;
        }
        let election_state = ElectionState {
            term: self.raw.raft.term,
            role: self.raw.raft.state,
            leader: self.raw.raft.leader_id,
        };
        let ticks = match self.election {
            Some((known, ticks)) if known == election_state => ticks,
            _ => self.election_timeout(election_state),
        };
        self.election = Some((election_state, ticks));
        let raft = &mut self.raw.raft;
        if raft.randomized_election_timeout() != ticks {
            raft.set_randomized_election_timeout(ticks);
        }
    }

    /// Staggers the timeouts of all voters except the leader they would replace.
    fn election_timeout(&self, election_state: ElectionState) -> usize {
        let state = &self.conf_state;
        let voters: BTreeSet<u64> = state
            .voters
            .iter()
            .chain(&state.voters_outgoing)
            .copied()
            .collect();
        let node_id = self.config.node_id;
        let is_rival = |id: &&u64| **id == node_id || **id != election_state.leader;
        let rivals: Vec<u64> = voters.iter().filter(is_rival).copied().collect();
        let input = TimeoutInput {
            seed: self.config.seed,
            term: election_state.term,
            rank: rivals.partition_point(|id| *id < node_id),
            members: rivals.len(),
        };
        timeout_ticks(input, self.config.election_ticks)
    }
}

/// The splitmix64 finaliser: mixes every input bit into the whole word.
fn scramble(word: u64) -> u64 {
    let word = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn timeouts(members: usize, term: u64, election_ticks: usize) -> Vec<usize> {
        let input = |rank| TimeoutInput {
            seed: 42,
            term,
            rank,
            members,
        };
        (0..members)
            .map(|rank| timeout_ticks(input(rank), election_ticks))
            .collect()
    }

    #[test]
    fn timeouts_are_distinct_and_short() {
        for members in 1..=9 {
            for term in 0..50 {
                let ticks = timeouts(members, term, 10);
                let distinct: BTreeSet<_> = ticks.iter().copied().collect();
                assert_eq!(distinct.len(), members, "{ticks:?} in term {term}");
                assert_eq!(distinct.first(), Some(&11), "someone is first");
                let latest = if members <= 5 { 15 } else { 10 + members };
                assert!(distinct.last() <= Some(&latest), "{ticks:?}");
            }
        }
    }

    #[test]
    fn first_candidate_has_time_to_win() {
        let mut ticks = timeouts(2, 1, 10);
        ticks.sort_unstable();
        assert_eq!(ticks, [11, 13]);
    }

    #[test]
    fn first_candidate_rotates_with_term() {
        let first = |term| timeouts(3, term, 10).iter().position(|ticks| *ticks == 11);
        let firsts: BTreeSet<_> = (0..20).map(first).collect();
        assert_eq!(firsts.len(), 3);
    }

    #[test]
    fn timeouts_stay_in_raft_range() {
        for election_ticks in 2..30 {
            for members in 1..=9 {
                for ticks in timeouts(members, 7, election_ticks) {
                    assert!((election_ticks..2 * election_ticks).contains(&ticks));
                }
            }
        }
    }
}
