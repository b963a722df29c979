//! Problems that a single shard can have.

use crate::server::http::ApiError;
use scheduler::entity::{GroupId, Shard, ShardId};
use scheduler::{Availability, DownNodes, Spread};
use std::str::FromStr;

/// A way in which a shard violates its group's policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShardProblem {
    /// See [`Availability::Unavailable`].
    Unavailable,
    /// Fewer replicas are in sync than the policy requires.
    UnderReplicated,
    /// More replicas than necessary share a rack, zone or host.
    Crowded,
    /// See [`Availability::UnderMinIsr`].
    UnderMinIsr,
    /// See [`Availability::Stalled`].
    Stalled,
}

/// Each problem with its name in parameters and responses.
const PROBLEMS: [(ShardProblem, &str); 5] = [
    (ShardProblem::Unavailable, PROBLEM_NAMES[0]),
    (ShardProblem::UnderReplicated, PROBLEM_NAMES[1]),
    (ShardProblem::Crowded, PROBLEM_NAMES[2]),
    (ShardProblem::UnderMinIsr, PROBLEM_NAMES[3]),
    (ShardProblem::Stalled, PROBLEM_NAMES[4]),
];
pub(super) const PROBLEM_NAMES: &[&str] = &[
    "unavailable",
    "under_replicated",
    "crowded",
    "under_min_isr",
    "stalled",
];

impl FromStr for ShardProblem {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<ShardProblem, ApiError> {
        let known = PROBLEMS.iter().find(|(_, name)| *name == text);
        known.map(|(problem, _)| *problem).ok_or_else(|| {
            let names = PROBLEMS.map(|(_, name)| name).join(", ");
            ApiError::bad_request(
                format!("parameter only is {text:?}"),
                format!("only is one of {names}"),
            )
        })
    }
}

/// Checks shards for problems. Caches per group, so shards should be checked in group order.
pub(super) struct ProblemChecker<'a> {
    state: &'a scheduler::State,
    down: &'a DownNodes,
    group: Option<(GroupId, Spread<'a>)>,
}

impl<'a> ProblemChecker<'a> {
    pub(super) fn new(state: &'a scheduler::State, down: &'a DownNodes) -> ProblemChecker<'a> {
        ProblemChecker {
            state,
            down,
            group: None,
        }
    }

    pub(super) fn has(&mut self, id: ShardId, shard: &Shard, problem: ShardProblem) -> bool {
        let Some(group) = self.state.group(id.group) else {
            return false;
        };
        let is = |wanted| self.down.availability(shard, &group.policy) == wanted;
        match problem {
            ShardProblem::Unavailable => is(Availability::Unavailable),
            ShardProblem::UnderMinIsr => is(Availability::UnderMinIsr),
            ShardProblem::Stalled => is(Availability::Stalled),
            ShardProblem::UnderReplicated => self.down.is_under_replicated(shard, &group.policy),
            ShardProblem::Crowded => {
                let known = self.group.take().filter(|(known, _)| *known == id.group);
                let (_, spread) = self
                    .group
                    .insert(known.unwrap_or_else(|| (id.group, Spread::of(self.state, group))));
                spread.is_crowded(shard)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_parse_by_name() {
        for (problem, name) in PROBLEMS {
            assert_eq!(name.parse().ok(), Some(problem));
        }
        let error = "ill".parse::<ShardProblem>().expect_err("no such word");
        assert_eq!(error.code(), "bad_request");
    }
}
