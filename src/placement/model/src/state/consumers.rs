//! Consumer groups. Each is an assignment group in [`ClusterId::CONSUMERS`], with one shard for each of its topic and
//! the name `TOPIC_ID/NAME`. Its members are ephemeral workers there, so they have leases and handovers like any other.

use super::State;
use crate::apply::consumers::CONSUMED_SHARDS_MAX;
use crate::entity::*;
use crate::{Command, GroupChange, NewGroup, Origin, Rejection, Session};
use std::collections::BTreeSet;

/// A consumer group, while the state is locked.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerGroup<'a> {
    /// The id of the consumer group's assignment group.
    pub id: GroupId,
    /// The group that it reads.
    pub topic: &'a Group,
    /// Unique for that topic.
    pub name: &'a str,
    /// The consumer group's settings.
    pub consumption: Consumption,
}

/// Whether a consumer group may read a shard.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, utoipa::ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    /// A member gets it.
    Due,
    /// An ancestor is not finished.
    Waiting,
    /// It is sealed, and the committed offset is its end.
    Finished,
}

impl ConsumerGroup<'_> {
    pub(crate) fn stored_name(topic: GroupId, name: &str) -> String {
        format!("{}/{name}", topic.0)
    }
}

impl Session {
    /// The session of a consumer group's member.
    pub fn of_consumer(member: &Broker) -> Session {
        Session {
            node: BrokerKey {
                cluster: ClusterId::CONSUMERS,
                node: member.id,
            },
            epoch: member.epoch,
        }
    }
}

impl State {
    /// The consumer groups of all clusters.
    pub fn consumer_groups(&self) -> impl Iterator<Item = ConsumerGroup<'_>> {
        self.groups_by_name(ClusterId::CONSUMERS, "")
            .filter_map(|group| self.as_consumer_group(group))
    }

    /// The consumer groups of a topic, by name.
    pub fn consumer_groups_of(&self, topic: GroupId) -> Vec<ConsumerGroup<'_>> {
        let prefix = ConsumerGroup::stored_name(topic, "");
        let later = self
            .groups_by_name(ClusterId::CONSUMERS, &prefix)
            .filter_map(|group| self.as_consumer_group(group));
        later.take_while(|group| group.topic.id == topic).collect()
    }

    /// A topic's consumer group of this name.
    pub fn consumer_group(&self, topic: GroupId, name: &str) -> Option<ConsumerGroup<'_>> {
        self.as_consumer_group(self.group_named(
            ClusterId::CONSUMERS,
            &ConsumerGroup::stored_name(topic, name),
        )?)
    }

    /// `None` for any other kind of group.
    pub fn as_consumer_group<'a>(&'a self, group: &'a Group) -> Option<ConsumerGroup<'a>> {
        let (topic, name) = group
            .name
            .split_once('/')
            .filter(|_| group.cluster == ClusterId::CONSUMERS)?;
        Some(ConsumerGroup {
            id: group.id,
            topic: self.group(GroupId(topic.parse().ok()?))?,
            name,
            consumption: group.consumption.unwrap_or_default(),
        })
    }

    /// The topic that a consumer group reads.
    pub fn topic_of(&self, group: GroupId) -> Option<GroupId> {
        Some(self.as_consumer_group(self.group(group)?)?.topic.id)
    }

    /// The consumer groups of a topic.
    pub fn readers_of(&self, topic: GroupId) -> Vec<GroupId> {
        self.consumer_groups_of(topic)
            .iter()
            .map(|group| group.id)
            .collect()
    }

    /// The number of consumer groups of a topic.
    pub fn reader_count(&self, topic: GroupId) -> usize {
        self.groups.get(&topic).map_or(0, |entry| entry.readers)
    }

    /// Refuses new shards of a topic if its consumer groups would have too many together.
    pub(crate) fn check_consumed(&self, topic: GroupId, added: usize) -> Result<(), Rejection> {
        if added > 0
            && (self.shards(topic).len() + added) * self.reader_count(topic) > CONSUMED_SHARDS_MAX
        {
            return Err(Rejection::Limit(format!(
                "{CONSUMED_SHARDS_MAX} offsets in the consumer groups of a group; delete consumer groups"
            )));
        }
        Ok(())
    }

    /// The topic that a command grows, other than by a split, and the number of its new shards.
    pub(crate) fn growth(&self, command: &Command) -> Option<(GroupId, usize)> {
        match *command {
            Command::UpdateGroup(GroupChange { group, shards, .. }) => Some((
                group,
                (shards? as usize).checked_sub(self.shards(group).len())?,
            )),
            Command::CreateGroup(NewGroup {
                origin: Origin::Recovered(group),
                shards,
                ..
            }) => {
                let known = self
                    .group(group)?
                    .lost_numbers
                    .0
                    .max(self.fixed_shard_count(group));
                Some((
                    group,
                    shards.checked_sub(known)? as usize + self.open_shards(group).count(),
                ))
            }
            _ => None,
        }
    }

    /// Checks a command before it is proposed, because `apply` must accept what old logs contain.
    ///
    /// # Errors
    /// If it gives the consumer groups of a topic too many shards.
    pub fn check_growth(&self, command: &Command) -> Result<(), Rejection> {
        self.growth(command)
            .map_or(Ok(()), |(topic, added)| self.check_consumed(topic, added))
    }

    /// Whether a member of `group` holds a shard that has nothing for it to read. It may then still process records of
    /// a deleted shard, which is this one or an ancestor.
    pub fn is_releasing(&self, group: GroupId, log: ShardId) -> bool {
        let id = ShardId { group, ..log };
        let end = self.lineage(log).and_then(Lineage::sealed_end);
        let offset = self.offset(id);
        let is_skipped = end.is_some() && offset > end;
        let is_empty = end == Some(0) && offset.is_none();
        (is_skipped || is_empty) && self.shard(id).and_then(Shard::holder).is_some()
    }

    /// The shards that a member may read: those that are due, unless an ancestor is
    /// [being released](State::is_releasing).
    pub fn held_shards(
        &self,
        group: ConsumerGroup<'_>,
        member: BrokerId,
    ) -> impl Iterator<Item = (ShardId, &Shard)> {
        let log = |number| ShardId {
            group: group.topic.id,
            number,
        };
        let members = self
            .consumers(group.id)
            .take_while(|_| group.topic.options.is_elastic);
        let stopping =
            members.flat_map(|other| self.handovers_from(Session::of_consumer(other), u64::MAX));
        let mut pending = Vec::from_iter(
            stopping
                .map(|id| id.number)
                .filter(|number| self.is_releasing(group.id, log(*number))),
        );
        let mut withheld = BTreeSet::new();
        while let Some(number) = pending.pop() {
            if withheld.insert(number) {
                pending.extend(self.children(log(number)));
            }
        }
        self.claimed_shards(group.id, member)
            .filter(move |(id, shard)| {
                shard.handover.is_none()
                    && !withheld.contains(&id.number)
                    && self.reading(*id, self.lineage(log(id.number))) == Reading::Due
            })
    }

    /// The members of a consumer group, oldest first.
    pub fn consumers(&self, group: GroupId) -> impl Iterator<Item = &Broker> {
        self.nodes
            .consumers
            .range((group, BrokerId(0))..=(group, BrokerId(u32::MAX)))
            .filter_map(|(_, member)| self.consumer(*member))
    }

    /// A member of any consumer group.
    pub fn consumer(&self, node: BrokerId) -> Option<&Broker> {
        self.broker(BrokerKey {
            cluster: ClusterId::CONSUMERS,
            node,
        })
    }

    /// The committed offset of a consumer group's shard.
    pub fn offset(&self, id: ShardId) -> Option<u64> {
        self.offsets.get(&id).copied()
    }
}
