//! Splits, merges, rolls and deletes the shards of elastic groups. No record is copied.

use super::{ApplyResult, Edit};
use crate::command::*;
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Rejection, Reply};

impl Edit<'_> {
    pub(super) fn edit_lineage(&mut self, id: ShardId, change: impl FnOnce(&mut Lineage)) -> Reply {
        self.edit_shard(id, |shard| {
            if let Some(lineage) = &mut shard.lineage {
                change(lineage);
            }
        })
    }

    fn check_requester(
        &self,
        id: ShardId,
        broker: Option<(Session, u64)>,
    ) -> Result<(), Rejection> {
        broker.map_or(Ok(()), |(leader, epoch)| {
            self.check_leader(leader, id, epoch)
        })
    }

    pub(super) fn reshard(
        &mut self,
        group: GroupId,
        change: Reshard,
        broker: Option<(Session, u64)>,
    ) -> ApplyResult {
        let parents = || {
            change
                .parents
                .iter()
                .map(|&number| ShardId { group, number })
        };
        parents().try_for_each(|id| self.check_requester(id, broker))?;
        self.state.check_reshard(group, &change)?;
        let phase = Phase::Sealing(self.now, Box::new(change.clone()));
        for id in parents() {
            self.edit_lineage(id, |lineage| lineage.phase = phase.clone());
        }
        Ok(Reply::Done)
    }

    pub(super) fn seal(&mut self, report: &SealReport) -> ApplyResult {
        let SealReport { shard: id, end, .. } = *report;
        let group = id.group;
        self.check_leader(report.leader, id, report.leader_epoch)?;
        self.check_shard_epoch(id, report.shard_epoch)?;
        let lineage = self.state.elastic_shard(id)?.2.clone();
        let (since, change) = match lineage.phase {
            Phase::Open => return Err(Rejection::Invalid("the shard is open".to_owned())),
            Phase::Sealing(since, change) => (since, change),
            Phase::Sealed(_) if lineage.end.is_some_and(|known| known <= end) => {
                return Ok(Reply::Done);
            }
            // After an unclean election, consumers would otherwise wait for the lost records.
            Phase::Sealed(_) => {
                self.edit_lineage(id, |sealed| sealed.end = Some(end));
                self.rewind_consumers(id, end);
                return self.update_consumer_groups(group);
            }
        };
        let parents = || {
            change
                .parents
                .iter()
                .map(|&number| ShardId { group, number })
        };
        if parents().any(|other| {
            other != id
                && self
                    .state
                    .lineage(other)
                    .is_some_and(|known| known.end.is_none())
        }) {
            return Ok(self.edit_lineage(id, |sealing| sealing.end = Some(end)));
        }
        let range = self.state.joint_range(group, &change.parents)?;
        let Ok(assignment) = self.state.place_children(group, &change) else {
            return self.reopen(id, since);
        };
        let now = self.now;
        for parent in parents() {
            self.edit_lineage(parent, |sealing| {
                sealing.end = if parent == id { Some(end) } else { sealing.end };
                sealing.seal(now);
            });
        }
        let is_roll = range == lineage.range;
        let split_from = if change.children > 1 {
            Some(range)
        } else {
            lineage.split_from.filter(|_| is_roll)
        };
        let children = range.parts(change.children).map(|part| Lineage {
            parents: change.parents.clone(),
            split_from,
            ..Lineage::new(part, now, &change.reason)
        });
        self.add_shards(
            group,
            (self.state.next_number(group)..).zip(assignment),
            children,
        )?;
        self.update_consumer_groups(group)
    }

    pub(super) fn reopen(&mut self, id: ShardId, expected: Millis) -> ApplyResult {
        if let Phase::Sealing(since, change) = self.state.elastic_shard(id)?.2.phase.clone()
            && since == expected
        {
            for number in change.parents {
                self.edit_lineage(ShardId { number, ..id }, Lineage::reopen);
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn note_obstacle(&mut self, id: ShardId, obstacle: Option<String>) -> ApplyResult {
        Ok(self.edit_lineage(id, |lineage| {
            lineage.obstacle = obstacle.filter(|_| !lineage.is_sealed())
        }))
    }

    pub(super) fn delete_shard(
        &mut self,
        id: ShardId,
        broker: Option<(Session, u64)>,
    ) -> ApplyResult {
        self.check_requester(id, broker)?;
        let (group, shard, lineage) = self.state.elastic_shard(id)?;
        if !lineage.is_sealed() {
            return Err(Rejection::Invalid(format!(
                "shard {}/{} is not sealed; roll it first",
                group.name, id.number
            )));
        }
        self.layout_changed.insert(group.cluster);
        self.removed_replicas
            .extend(shard.slots().iter().map(|slot| (id, slot.node)));
        let end = lineage.end;
        let grandparents = lineage.parents.clone();
        for number in self.state.children(id).to_vec() {
            self.edit_lineage(ShardId { number, ..id }, |child| {
                child
                    .parents
                    .retain(|parent| *parent != id.number && !grandparents.contains(parent));
                child.parents.extend(&grandparents);
            });
        }
        if let Some(mut operator) = self.state.operator_of(id).cloned() {
            operator.progress = Progress::Obsolete("the shard was deleted".to_owned());
            self.store_operator(operator);
        }
        for group in self
            .state
            .readers_of(id.group)
            .into_iter()
            .chain([id.group])
        {
            let id = ShardId { group, ..id };
            if self.state.offset(id).or(Some(0)) < end {
                self.set_missed(group, Some(id.number));
            }
            self.set_offset(id, None);
            self.state.set_shard(id, None);
            self.touched.push(Key::Shard(id));
        }
        self.update_consumer_groups(id.group)
    }

    /// A broker that does not see its elastic shards could be elected, and would never serve them.
    pub(super) fn check_downgrade(&self, registration: &Registration) -> Result<(), Rejection> {
        let BrokerKey { cluster, node } = registration.node;
        if registration.seals_shards
            || self
                .state
                .broker(registration.node)
                .is_none_or(|last| !last.seals_shards)
        {
            return Ok(());
        }
        let mut groups = self
            .state
            .groups()
            .filter(|group| group.cluster == cluster && group.options.is_elastic);
        let held = groups.find(|group| {
            self.state
                .shards(group.id)
                .iter()
                .any(|shard| shard.slot(node).is_some())
        });
        held.map_or(Ok(()), |Group { name, .. }| {
            Err(Rejection::Invalid(format!(
                "this version of broker {node} cannot seal its shards of the elastic group {name}; \
             drain it first"
            )))
        })
    }
}
