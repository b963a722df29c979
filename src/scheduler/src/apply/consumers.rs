//! The commands for consumer groups. A command that changes the members also reassigns the shards, so that no member
//! waits for the controller.

use super::cluster::check_name;
use super::{ApplyResult, Edit};
use crate::entity::*;
use crate::state::NodeEntry;
use crate::state::Reading;
use crate::{
    ConsumerGroup, Key, NewConsumer, NewGroup, NodeLoad, OffsetCommit, Registration, Rejection,
    Reply,
};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const POOL: ClusterId = ClusterId::CONSUMERS;
/// Leaves room for the topic's id.
const NAME_BYTES_MAX: usize = 200;
const MEMBERS_MAX: usize = 1_000;
/// Of one topic. Its deletion changes all of their shards in one command.
const GROUPS_MAX: usize = 10_000;
pub(crate) const CONSUMED_SHARDS_MAX: usize = 1_000_000;

impl Edit<'_> {
    pub(super) fn join_consumers(&mut self, consumer: NewConsumer) -> ApplyResult {
        let NewConsumer {
            topic,
            name,
            incarnation,
            alias,
        } = consumer;
        if name.len() > NAME_BYTES_MAX || check_name(&name).is_err() {
            return Err(Rejection::Invalid(format!(
                "a consumer group's name must be 1 to {NAME_BYTES_MAX} bytes without control characters"
            )));
        }
        if !alias.is_empty() {
            check_name(&alias)?;
        }
        let key = self.state.next_worker(POOL)?;
        let group = match self.state.consumer_group(topic, &name) {
            Some(known) => known.id,
            None => self.create_consumer_group(topic, &name)?,
        };
        if self
            .state
            .consumers(group)
            .any(|member| member.incarnation == incarnation)
        {
            return Ok(Reply::Done);
        }
        if self.state.consumers(group).count() >= MEMBERS_MAX {
            return Err(Rejection::Limit(format!(
                "{MEMBERS_MAX} members of a consumer group"
            )));
        }
        let registration = Registration {
            node: key,
            incarnation,
            alias,
            is_ephemeral: true,
            ..Registration::default()
        };
        let node = Node {
            liveness: Liveness::Serving,
            consumes: Some(group),
            ..self.new_node(registration)
        };
        self.state.counters.last_worker = key.node.0;
        self.state.nodes.insert(
            key,
            NodeEntry {
                node,
                node_load: NodeLoad::default(),
            },
        );
        self.touched.push(Key::Node(key));
        self.reassign(group);
        Ok(Reply::Done)
    }

    fn create_consumer_group(&mut self, topic: GroupId, name: &str) -> Result<GroupId, Rejection> {
        self.group(topic)?;
        let count = self.state.consumer_groups_of(topic).len();
        if count >= GROUPS_MAX.min(CONSUMED_SHARDS_MAX / self.state.shards(topic).len().max(1)) {
            return Err(Rejection::Limit(format!(
                "{count} consumer groups for a group of this size"
            )));
        }
        let id = self.next_group()?;
        if self.state.cluster(POOL).is_none() {
            self.insert_cluster(POOL, String::new(), String::new());
            self.enforce_caps(POOL)?;
        }
        let request = NewGroup {
            cluster: POOL,
            name: ConsumerGroup::stored_name(topic, name),
            policy: Policy {
                replicas: 1,
                min_isr: 1,
                ..Policy::default()
            },
            options: GroupOptions {
                mode: GroupMode::Assignment,
                ..GroupOptions::default()
            },
            shards: 1,
            ..NewGroup::default()
        };
        let mut group = Group {
            id,
            ..request.validated(self.revision)?
        };
        group.options.is_elastic = self.state.options(topic).is_elastic;
        self.state.insert_group(group);
        self.state.counters.groups = id.0;
        self.touched.push(Key::Group(id));
        self.add_missing_shards(topic, id)?;
        Ok(id)
    }

    fn add_missing_shards(&mut self, topic: GroupId, group: GroupId) -> ApplyResult {
        let numbers = self.state.numbered(topic).rev().map(|(number, _)| number);
        let missing =
            numbers.filter(|&number| self.state.shard(ShardId { group, number }).is_none());
        let missing = Vec::from_iter(
            missing.take(self.state.shards(topic).len() - self.state.shards(group).len()),
        );
        self.add_shards(
            group,
            missing.into_iter().rev().map(|number| (number, Vec::new())),
            [],
        )
    }

    pub(super) fn readers_of(&self, topic: GroupId) -> Vec<GroupId> {
        self.state
            .consumer_groups_of(topic)
            .iter()
            .map(|group| group.id)
            .collect()
    }

    pub(super) fn update_consumer_groups(&mut self, topic: GroupId) -> ApplyResult {
        for group in self.readers_of(topic) {
            self.add_missing_shards(topic, group)?;
            self.reassign(group);
        }
        Ok(Reply::Done)
    }

    /// Prepares the deletion of a group. A topic takes its consumer groups along, and a consumer group its offsets.
    pub(super) fn delete_consumption(&mut self, id: GroupId) -> ApplyResult {
        for group in self.readers_of(id) {
            for node in Vec::from_iter(self.state.consumers(group).map(|member| member.id)) {
                self.drop_node(NodeKey {
                    cluster: POOL,
                    node,
                });
            }
            self.delete_group(group)?;
        }
        if self.group(id)?.cluster == POOL {
            if self.state.consumers(id).next().is_some() {
                return Err(Rejection::Waiting(
                    "the consumer group has members; stop them first".to_owned(),
                ));
            }
            for number in Vec::from_iter(self.state.numbered(id).map(|(number, _)| number)) {
                self.set_offset(ShardId { group: id, number }, None);
            }
        }
        Ok(Reply::Done)
    }

    /// The member has stopped, or has lost its lease, so its shards need no handover.
    pub(super) fn remove_consumer(&mut self, group: GroupId, member: NodeKey) -> ApplyResult {
        self.drop_node(member);
        self.reassign(group);
        Ok(Reply::Done)
    }

    fn reassign(&mut self, group: GroupId) {
        let members = Vec::from_iter(self.state.consumers(group).map(|member| Leader {
            node: member.id,
            epoch: member.epoch,
        }));
        let shards = Vec::from_iter(self.state.readings(group));
        let due = shards
            .iter()
            .filter(|(.., reading)| *reading == Reading::Due)
            .map(|(_, shard, _)| *shard);
        let mut owners = spread(&Vec::from_iter(due), &members).into_iter();
        let changes = shards.into_iter().filter_map(|(number, shard, reading)| {
            let owner = if reading == Reading::Due {
                owners.next()?
            } else {
                None
            };
            (owner != shard.leader || shard.handover.is_some()).then_some((number, owner))
        });
        for (number, owner) in Vec::from_iter(changes) {
            let id = ShardId { group, number };
            let Some(mut shard) = self.state.shard(id).cloned() else {
                continue;
            };
            shard
                .handover
                .take_if(|handover| !members.contains(&handover.from));
            if owner != shard.leader {
                // Undoes the increment that follows. A holder that is still stopping keeps its right to commit, and
                // the epoch of a new shard must not overtake the revision.
                let is_stopping = shard
                    .handover
                    .as_ref()
                    .is_some_and(|handover| Some(handover.from) != owner);
                let is_new = shard.holder().is_none() && shard.leader_epoch == self.revision;
                shard.leader_epoch -= u64::from(is_stopping && shard.leader.is_some() || is_new);
            }
            match owner {
                Some(owner) => shard.set_owner(owner),
                None => shard.clear_owner(),
            }
            self.put_shard(id, shard);
        }
    }

    pub(super) fn commit_offset(&mut self, commit: &OffsetCommit) -> ApplyResult {
        let shard = self.shard(commit.shard)?;
        let holder = shard.holder().and_then(|(holder, epoch)| {
            Some((self.state.consumer(holder.node)?.incarnation, epoch))
        });
        if holder != Some((commit.incarnation, commit.epoch)) {
            return Err(Rejection::StaleLeaderEpoch {
                current: shard.leader_epoch,
            });
        }
        // Or a retry that arrives late would undo later commits.
        if let Some(current) = self
            .state
            .offset(commit.shard)
            .filter(|current| *current > commit.offset)
        {
            return Err(Rejection::Invalid(format!(
                "the offset is {current} already; only `placement-ctl consumer reset` moves it back"
            )));
        }

        let topic = self.state.topic_of(commit.shard.group);
        let end = topic.and_then(|group| {
            self.state
                .lineage(ShardId {
                    group,
                    ..commit.shard
                })?
                .sealed_end()
        });
        if let Some(end) = end.filter(|end| commit.offset > *end) {
            return Err(Rejection::Invalid(format!(
                "the sealed shard ends at offset {end}"
            )));
        }
        self.set_offset(commit.shard, Some(commit.offset));
        if end == Some(commit.offset) {
            self.reassign(commit.shard.group);
        }
        Ok(Reply::Done)
    }

    pub(super) fn reset_offsets(
        &mut self,
        group: GroupId,
        offsets: BTreeMap<u32, Option<u64>>,
    ) -> ApplyResult {
        for number in offsets.keys().copied() {
            self.shard(ShardId { group, number })?;
        }
        for (number, offset) in offsets {
            let id = ShardId { group, number };
            self.set_offset(id, offset);
            self.edit_shard(id, |shard| shard.leader_epoch += 1);
        }
        self.reassign(group);
        Ok(Reply::Done)
    }

    /// An unclean election has lost the records from `end` on, and new ones may get their offsets. No consumer may stay
    /// beyond it, not even one that has yet to commit.
    pub(super) fn rewind_consumers(&mut self, log: ShardId, end: u64) {
        for group in self.readers_of(log.group) {
            let id = ShardId { group, ..log };
            self.set_offset(id, self.state.offset(id).map(|offset| offset.min(end)));
            self.edit_shard(id, |shard| shard.leader_epoch += 1);
        }
    }

    pub(super) fn set_offset(&mut self, id: ShardId, offset: Option<u64>) {
        let old = match offset {
            Some(offset) => self.state.offsets.insert(id, offset),
            None => self.state.offsets.remove(&id),
        };
        self.touched
            .extend((old != offset).then_some(Key::Offset(id)));
    }
}

/// The owner of each shard, such that the members' shares differ by at most one and the fewest shards move.
fn spread(shards: &[&Shard], members: &[Leader]) -> Vec<Option<Leader>> {
    let mut shares = Vec::from_iter(members.iter().map(|member| (*member, Vec::new())));
    let mut free = Vec::new();
    for (number, shard) in shards.iter().enumerate() {
        match shard.leader.and_then(|owner| {
            members
                .binary_search_by_key(&owner.node, |member| member.node)
                .ok()
        }) {
            Some(at) => shares[at].1.push(number),
            None => free.push(number),
        }
    }
    shares.sort_by_key(|(_, share)| Reverse(share.len()));
    let quota =
        |rank| shards.len() / members.len() + usize::from(rank < shards.len() % members.len());
    for (rank, (_, share)) in shares.iter_mut().enumerate() {
        // It costs nothing to give up a shard that the member has not started.
        share.sort_by_key(|number| shards[*number].handover.is_some());
        free.extend(share.iter().skip(quota(rank)));
    }
    let mut free = free.into_iter();
    let mut owners = vec![None; shards.len()];
    for (rank, (member, share)) in shares.into_iter().enumerate() {
        for number in share.into_iter().chain(&mut free).take(quota(rank)) {
            owners[number] = Some(member);
        }
    }
    owners
}
