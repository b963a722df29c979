//! What the reports of a cluster's brokers add up to.

use super::{Runs, ShardState, WARNING_PREFIX};
use crate::entity::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a cluster's shards, as far as it is reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    /// The live brokers that report. The shards that they lead are ready, unless they are listed.
    pub reporting: BTreeSet<NodeId>,
    /// Sorted by shard.
    pub unready: Vec<Unready>,
    /// The brokers that have handed each shard over since it last worked.
    pub taken_from: BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// What the current states do not show.
    pub runs: Runs,
}

/// A shard that does not work on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unready {
    /// The shard.
    pub shard: ShardId,
    /// The broker.
    pub node: NodeId,
    /// Whether the broker is the shard's leader.
    pub leads: bool,
    /// Starting or failing. A ready replica is listed only for its [warning](Readiness::warnings), and not as leading.
    pub state: ShardState,
    /// See [`super::ShardStatus::detail`].
    pub detail: String,
}

impl Readiness {
    /// The worst report on a shard, and of equal ones the leader's.
    pub fn worst(&self, id: ShardId) -> Option<&Unready> {
        let rest = &self.unready[self.unready.partition_point(|it| it.shard < id)..];
        let own = rest.iter().take_while(|it| it.shard == id);
        own.filter(|report| report.state != ShardState::Ready)
            .max_by_key(|report| (report.state, report.leads))
    }

    /// What brokers find wrong with themselves although their replicas work, such as their clock.
    pub fn warnings(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.unready
            .iter()
            .filter(|report| report.state == ShardState::Ready)
            .filter_map(|report| Some((report.node, report.detail.strip_prefix(WARNING_PREFIX)?)))
    }

    /// A shard that a broker has handed over or leads, and that does not work on its leader. A rolling restart waits
    /// for it, so that a program that cannot start is not rolled out to every broker.
    pub fn unready_after_restart(&self, broker: NodeId) -> Option<&Unready> {
        let was_its = |shard| {
            self.taken_from
                .get(shard)
                .is_some_and(|from| from.contains(&broker))
        };
        self.unready
            .iter()
            .filter(|unready| unready.leads && (unready.node == broker || was_its(&unready.shard)))
            .filter(|unready| !self.runs.excused.contains(&unready.shard))
            .max_by_key(|unready| unready.state)
    }

    /// The [worst](Readiness::worst) report of each shard that is in this state.
    pub fn shards(&self, state: ShardState) -> impl Iterator<Item = &Unready> {
        let shards = self.unready.chunk_by(|one, next| one.shard == next.shard);
        let worst = shards.filter_map(|reports| self.worst(reports[0].shard));
        worst.filter(move |it| it.state == state)
    }
}
