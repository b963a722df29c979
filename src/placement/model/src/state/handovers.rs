//! Index of pending handovers: the shards whose new leader waits for a deposed leader to step down.

use super::State;
use crate::command::Session;
use crate::entity::*;
use std::collections::BTreeSet;

/// See [`State::is_at_handover_limit`].
const PENDING_MAX: usize = 64;

const FIRST: ShardId = ShardId {
    group: GroupId(0),
    number: 0,
};
const LAST: ShardId = ShardId {
    group: GroupId(u32::MAX),
    number: u32::MAX,
};

/// Pending handovers, sorted by deposed leader, then by revision.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Handovers(BTreeSet<(BrokerKey, BrokerEpoch, u64, ShardId)>);

impl Handovers {
    /// Updates the index for a created, changed or deleted shard.
    pub(super) fn update(
        &mut self,
        cluster: ClusterId,
        id: ShardId,
        old: Option<&Shard>,
        new: Option<&Shard>,
    ) {
        let of = |shard: Option<&Shard>| shard.and_then(|shard| shard.handover.as_deref().copied());
        let (old, new) = (of(old), of(new));
        if old == new {
            return;
        }
        let entry = |Handover { from, revision, .. }: Handover| {
            let node = from.node;
            (BrokerKey { cluster, node }, from.epoch, revision, id)
        };
        if let Some(old) = old {
            self.0.remove(&entry(old));
        }
        self.0.extend(new.map(entry));
    }
}

impl State {
    /// The deposed leaders that shards are waiting for, each with the revision of its oldest pending handover.
    pub fn deposed_leaders(&self) -> impl Iterator<Item = (Session, u64)> + '_ {
        let mut last = None;
        let entries = self.handovers.0.iter();
        entries.filter_map(move |(node, epoch, revision, _)| {
            let (node, epoch) = (*node, *epoch);
            let is_next = last.replace((node, epoch)) != Some((node, epoch));
            is_next.then_some((Session { node, epoch }, *revision))
        })
    }

    /// Whether any shard waits for this deposed leader. Its broker record must be kept until none does.
    pub fn has_pending_handover(&self, leader: Session) -> bool {
        self.handovers_from(leader, u64::MAX).next().is_some()
    }

    /// Whether the cluster has reached the limit of pending handovers at which rebalancing pauses its transfers.
    pub fn is_at_handover_limit(&self, cluster: ClusterId) -> bool {
        let node = |node| BrokerKey {
            cluster,
            node: BrokerId(node),
        };
        let first = (node(0), 0, 0, FIRST);
        let last = (node(u32::MAX), BrokerEpoch::MAX, u64::MAX, LAST);
        self.handovers
            .0
            .range(first..=last)
            .nth(PENDING_MAX - 1)
            .is_some()
    }

    /// The shards of [`State::handovers_from`] whose handover does not also wait for a comparison of logs.
    pub fn plain_handovers_from(
        &self,
        leader: Session,
        revision: u64,
    ) -> impl Iterator<Item = ShardId> + '_ {
        self.handovers_from(leader, revision)
            .filter(|id| !self.shard(*id).is_some_and(Shard::compares_logs))
    }

    /// The shards with a pending handover from `leader` at or before `revision`.
    pub fn handovers_from(
        &self,
        leader: Session,
        revision: u64,
    ) -> impl Iterator<Item = ShardId> + '_ {
        let Session { node, epoch } = leader;
        let range = (node, epoch, 0, FIRST)..=(node, epoch, revision, LAST);
        self.handovers.0.range(range).map(|(.., id)| *id)
    }
}
