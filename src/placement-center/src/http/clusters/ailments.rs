//! What can be wrong with a single shard.

use crate::http::ApiError;
use scheduler::entity::{GroupId, Shard, ShardId};
use scheduler::{Availability, DownNodes, Spread};
use std::str::FromStr;

/// Something that is not as the policy of a group wants it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ailment {
    /// See [`Availability::Unavailable`].
    Unavailable,
    /// Fewer copies are in sync than there should be.
    UnderReplicated,
    /// More copies than necessary stand in one rack, zone or host.
    Crowded,
    /// See [`Availability::UnderMinIsr`].
    UnderMinIsr,
    /// See [`Availability::Stalled`].
    Stalled,
}

/// Each with its name in parameters and answers.
const AILMENTS: [(Ailment, &str); 5] = [
    (Ailment::Unavailable, WORDS[0]),
    (Ailment::UnderReplicated, WORDS[1]),
    (Ailment::Crowded, WORDS[2]),
    (Ailment::UnderMinIsr, WORDS[3]),
    (Ailment::Stalled, WORDS[4]),
];
pub(super) const WORDS: &[&str] = &[
    "unavailable",
    "under_replicated",
    "crowded",
    "under_min_isr",
    "stalled",
];

impl FromStr for Ailment {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Ailment, ApiError> {
        let known = AILMENTS.iter().find(|(_, word)| *word == text);
        known.map(|(ailment, _)| *ailment).ok_or_else(|| {
            let words = AILMENTS.map(|(_, word)| word).join(", ");
            ApiError::bad_request(
                format!("parameter only is {text:?}"),
                format!("only is one of {words}"),
            )
        })
    }
}

/// Looks at shards, best at those of one group after the other.
pub(super) struct Doctor<'a> {
    state: &'a scheduler::State,
    down: &'a DownNodes,
    group: Option<(GroupId, Spread<'a>)>,
}

impl<'a> Doctor<'a> {
    pub(super) fn new(state: &'a scheduler::State, down: &'a DownNodes) -> Doctor<'a> {
        Doctor {
            state,
            down,
            group: None,
        }
    }

    pub(super) fn has(&mut self, id: ShardId, shard: &Shard, ailment: Ailment) -> bool {
        let Some(group) = self.state.group(id.group) else {
            return false;
        };
        let is = |wanted| self.down.availability(shard, &group.policy) == wanted;
        match ailment {
            Ailment::Unavailable => is(Availability::Unavailable),
            Ailment::UnderMinIsr => is(Availability::UnderMinIsr),
            Ailment::Stalled => is(Availability::Stalled),
            Ailment::UnderReplicated => self.down.is_under_replicated(shard, &group.policy),
            Ailment::Crowded => {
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
    fn an_ailment_has_a_name() {
        for (ailment, word) in AILMENTS {
            assert_eq!(word.parse().ok(), Some(ailment));
        }
        let error = "ill".parse::<Ailment>().expect_err("no such word");
        assert_eq!(error.code(), "bad_request");
    }
}
