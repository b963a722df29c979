//! Problems that a single shard can have.

use placement_model::Spread;
use placement_model::entity::{Domain, Group, GroupId, Shard, ShardId};
use placement_model::unlogged::health::{Readiness, ShardState};
use scheduler::{Availability, DownBrokers, Hosts};

/// A way in which a shard violates its group's policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardProblem {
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
    /// A broker reports this state, and none a worse one.
    Reported(ShardState),
    /// The shard differs from its policy in the replicated state, which knows nothing of leases.
    Unhealthy,
}

/// Checks shards for problems. Caches per group, so shards should be checked in group order.
pub(crate) struct ProblemChecker<'a> {
    state: &'a placement_model::State,
    down: &'a DownBrokers,
    readiness: &'a Readiness,
    group: Option<(GroupId, Spread<'a>, Option<Hosts<'a>>)>,
}

impl<'a> ProblemChecker<'a> {
    pub(crate) fn new(
        state: &'a placement_model::State,
        down: &'a DownBrokers,
        readiness: &'a Readiness,
    ) -> ProblemChecker<'a> {
        ProblemChecker {
            state,
            down,
            readiness,
            group: None,
        }
    }

    fn domains(&mut self, group: &'a Group) -> (&Spread<'a>, Option<&Hosts<'a>>) {
        let state = self.state;
        let known = self.group.take().filter(|(known, ..)| *known == group.id);
        let new = || (group.id, Spread::of(state, group), Hosts::of(state, group));
        let (_, spread, hosts) = self.group.insert(known.unwrap_or_else(new));
        (spread, hosts.as_ref())
    }

    pub(crate) fn spread(&mut self, group: &'a Group) -> &Spread<'a> {
        self.domains(group).0
    }

    /// The kind of failure domain that separates a group's replicas in practice.
    pub(crate) fn domain(&mut self, group: &'a Group) -> Domain {
        let spread = group.policy.spread;
        let (_, hosts) = self.domains(group);
        hosts.map_or(spread, |hosts| hosts.domain(spread))
    }

    pub(crate) fn has(&mut self, id: ShardId, shard: &Shard, problem: ShardProblem) -> bool {
        let Some(group) = self.state.group(id.group) else {
            return false;
        };
        let is = |wanted| self.down.availability(id, shard, &group.policy) == wanted;
        match problem {
            ShardProblem::Unhealthy => self.state.is_unhealthy(id),
            ShardProblem::Reported(state) => {
                self.readiness.worst(id).is_some_and(|it| it.state == state)
            }
            ShardProblem::Unavailable => is(Availability::Unavailable),
            ShardProblem::UnderMinIsr => is(Availability::UnderMinIsr),
            ShardProblem::Stalled => is(Availability::Stalled),
            ShardProblem::UnderReplicated => self.down.is_under_replicated(shard, &group.policy),
            ShardProblem::Crowded => {
                let state = self.state;
                let (spread, hosts) = self.domains(group);
                spread.is_crowded(shard)
                    || hosts.is_some_and(|hosts| hosts.is_crowded(state, group, shard))
            }
        }
    }
}
