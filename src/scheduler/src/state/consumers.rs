//! Consumer groups. Each is an assignment group in [`ClusterId::CONSUMERS`], with one shard for each of its topic and
//! the name `TOPIC_ID/NAME`. Its members are ephemeral workers there, so they have leases and handovers like any other.

use super::State;
use crate::Command;
use crate::entity::*;
use std::collections::BTreeSet;

/// A consumer group, while the state is locked.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerGroup<'a> {
    /// Its assignment group.
    pub id: GroupId,
    /// The group that it reads.
    pub topic: &'a Group,
    /// Unique for that topic.
    pub name: &'a str,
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

    fn as_consumer_group<'a>(&'a self, group: &'a Group) -> Option<ConsumerGroup<'a>> {
        let (topic, name) = group.name.split_once('/')?;
        Some(ConsumerGroup {
            id: group.id,
            topic: self.group(GroupId(topic.parse().ok()?))?,
            name,
        })
    }

    pub(crate) fn topic_of(&self, group: GroupId) -> Option<GroupId> {
        Some(self.as_consumer_group(self.group(group)?)?.topic.id)
    }

    /// The shards of a consumer group, with their numbers.
    pub fn readings(&self, group: GroupId) -> impl Iterator<Item = (u32, &Shard, Reading)> {
        let logs = self.shards(self.topic_of(group).unwrap_or_default());
        // The shards that are unfinished, or have such an ancestor. Parents come before their children.
        let mut blocking = Vec::new();
        self.numbered(group)
            .zip(logs)
            .map(move |((number, shard), log)| {
                let Some(lineage) = &log.lineage else {
                    return (number, shard, Reading::Due);
                };
                let waits = lineage
                    .parents
                    .iter()
                    .any(|parent| blocking.binary_search(parent).is_ok());
                let is_finished = lineage
                    .sealed_end()
                    .is_some_and(|end| self.offset(ShardId { group, number }).unwrap_or(0) >= end);
                blocking.extend((waits || !is_finished).then_some(number));
                let reading = match (is_finished, waits) {
                    (true, _) => Reading::Finished,
                    (false, true) => Reading::Waiting,
                    (false, false) => Reading::Due,
                };
                (number, shard, reading)
            })
    }

    /// The commands that take a sealed shard from the consumers that have not finished it, before it is deleted. Only a
    /// shard that exists can be in a handover, which ends when its holder has polled or has lost its lease.
    ///
    /// They move the offset beyond the end, where no commit of a sealed shard can put it.
    pub fn skip_commands(&self, log: ShardId) -> Vec<Command> {
        let Some(end) = self.lineage(log).and_then(Lineage::sealed_end) else {
            return Vec::new();
        };
        let active = BTreeSet::from_iter(
            self.nodes(ClusterId::CONSUMERS)
                .filter_map(|member| member.consumes),
        );
        let offsets = [(log.number, Some(end.saturating_add(1)))];
        self.consumer_groups_of(log.group)
            .into_iter()
            .map(|readers| readers.id)
            .filter(|group| active.contains(group))
            .filter(|&group| self.offset(ShardId { group, ..log }).unwrap_or(0) < end)
            .map(|group| Command::ResetOffsets(group, offsets.into()))
            .collect()
    }

    /// Whether a member of `group` may still process records of a shard that was [skipped](State::skip_commands).
    pub fn is_releasing(&self, group: GroupId, log: ShardId) -> bool {
        let id = ShardId { group, ..log };
        let end = self.lineage(log).and_then(Lineage::sealed_end);
        end.is_some() && self.offset(id) > end && self.shard(id).and_then(Shard::holder).is_some()
    }

    /// The shards that are [being released](State::is_releasing), and their descendants. No member may start them.
    pub fn withheld_shards(&self, group: ConsumerGroup<'_>) -> BTreeSet<u32> {
        let mut withheld = BTreeSet::new();
        for (number, shard) in self.numbered(group.topic.id) {
            let Some(lineage) = &shard.lineage else { break };
            let log = ShardId {
                group: group.topic.id,
                number,
            };
            if lineage
                .parents
                .iter()
                .any(|parent| withheld.contains(parent))
                || self.is_releasing(group.id, log)
            {
                withheld.insert(number);
            }
        }
        withheld
    }

    /// The members of a consumer group, oldest first. Scans those of all groups.
    pub fn consumers(&self, group: GroupId) -> impl Iterator<Item = &Node> {
        self.nodes(ClusterId::CONSUMERS)
            .filter(move |member| member.consumes == Some(group))
    }

    /// A member of any consumer group.
    pub fn consumer(&self, node: NodeId) -> Option<&Node> {
        self.node(NodeKey {
            cluster: ClusterId::CONSUMERS,
            node,
        })
    }

    /// The committed offset of a consumer group's shard.
    pub fn offset(&self, id: ShardId) -> Option<u64> {
        self.offsets.get(&id).copied()
    }
}
