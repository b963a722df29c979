//! Indexes of a consumer group's shards, so that no heartbeat and no split visits the sealed ones.

use super::{Reading, State};
use crate::entity::*;
use std::collections::BTreeSet;

/// By shard number. Only an elastic topic has `blocking` and `due` ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Readings {
    /// The claimed shards, each with its owner, and with any holder that has yet to release it.
    pub(crate) claimed: BTreeSet<(BrokerId, u32)>,
    /// The shards that are unfinished, or have an unfinished ancestor.
    blocking: BTreeSet<u32>,
    due: BTreeSet<u32>,
}

impl Readings {
    pub(super) fn update_claims(&mut self, number: u32, old: Option<&Shard>, new: Option<&Shard>) {
        let claims = |shard: &Shard| {
            let members = shard
                .leader
                .into_iter()
                .chain(shard.holder().map(|(holder, _)| holder));
            members.map(move |member| (member.node, number))
        };
        for claim in old.into_iter().flat_map(claims) {
            self.claimed.remove(&claim);
        }
        self.claimed.extend(new.into_iter().flat_map(claims));
    }
}

/// Returns whether the set has changed.
fn include(set: &mut BTreeSet<u32>, number: u32, is_included: bool) -> bool {
    if is_included {
        set.insert(number)
    } else {
        set.remove(&number)
    }
}

impl State {
    pub(crate) fn set_offset(&mut self, id: ShardId, offset: Option<u64>) -> Option<u64> {
        let old = match offset {
            Some(offset) => self.offsets.insert(id, offset),
            None => self.offsets.remove(&id),
        };
        self.update_readings(id);
        old
    }

    /// After a change of a consumer group's shard, of its offset, or of the lineage of its log.
    pub(super) fn update_readings(&mut self, ShardId { group, number }: ShardId) -> Option<()> {
        let topic = self
            .options(group)
            .is_elastic
            .then(|| self.topic_of(group))??;
        // Parents come before their children.
        let mut pending = BTreeSet::from([number]);
        while let Some(number) = pending.pop_first() {
            let id = |group| ShardId { group, number };
            let lineage = self.shard(id(group)).and(self.lineage(id(topic)));
            let blocking = &self.groups.get(&group)?.readings.blocking;
            let waits = lineage.is_some_and(|lineage| {
                lineage
                    .parents
                    .iter()
                    .rev()
                    .any(|parent| blocking.contains(parent))
            });
            let is_unfinished =
                lineage.is_some_and(|lineage| !self.is_finished(id(group), lineage));
            let readings = &mut self.groups.get_mut(&group)?.readings;
            include(&mut readings.due, number, is_unfinished && !waits);
            if include(&mut readings.blocking, number, is_unfinished || waits) {
                pending.extend(self.children(id(topic)));
            }
        }
        Some(())
    }

    fn is_finished(&self, id: ShardId, lineage: &Lineage) -> bool {
        lineage
            .sealed_end()
            .is_some_and(|end| self.offset(id).unwrap_or(0) >= end)
    }

    /// Whether a consumer group may read its shard `id`, whose log has this lineage.
    pub fn reading(&self, id: ShardId, lineage: Option<&Lineage>) -> Reading {
        let is_due = || {
            self.groups
                .get(&id.group)
                .is_some_and(|entry| entry.readings.due.contains(&id.number))
        };
        match lineage {
            Some(lineage) if self.is_finished(id, lineage) => Reading::Finished,
            Some(_) if !is_due() => Reading::Waiting,
            _ => Reading::Due,
        }
    }

    /// The numbers of the shards that are [due](Reading::Due), ascending.
    pub fn due_shards(&self, group: GroupId) -> Vec<u32> {
        self.select_readings(group, |readings| &readings.due)
    }

    /// The numbers of the unfinished shards, and of their descendants.
    pub fn remaining_shards(&self, group: GroupId) -> Vec<u32> {
        self.select_readings(group, |readings| &readings.blocking)
    }

    fn select_readings(&self, group: GroupId, select: fn(&Readings) -> &BTreeSet<u32>) -> Vec<u32> {
        match self
            .groups
            .get(&group)
            .filter(|entry| entry.group.options.is_elastic)
        {
            Some(entry) => select(&entry.readings).iter().copied().collect(),
            None => self.numbered(group).map(|(number, _)| number).collect(),
        }
    }

    /// The shards that a member holds, is releasing or waits for.
    pub fn claimed_shards(
        &self,
        group: GroupId,
        member: BrokerId,
    ) -> impl Iterator<Item = (ShardId, &Shard)> {
        let claims = self.groups.get(&group).map(|entry| {
            entry
                .readings
                .claimed
                .range((member, 0)..=(member, u32::MAX))
        });
        let ids = claims
            .into_iter()
            .flatten()
            .map(move |&(_, number)| ShardId { group, number });
        ids.filter_map(|id| Some((id, self.shard(id)?)))
    }
}
