//! The commands for consumer groups. A command that changes the members also reassigns the shards, so that no member
//! waits for the controller.

use super::cluster::check_name;
use super::{ApplyResult, Edit};
use crate::entity::*;
use crate::state::BrokerEntry;
use crate::{
    BrokerCounts, Command, ConsumerGroup, ConsumptionChange, Key, NewConsumer, NewGroup,
    OffsetCommit, Registration, Rejection, Reply,
};
use mutants::mutant;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const POOL: ClusterId = ClusterId::CONSUMERS;
/// Leaves room for the topic's id.
const NAME_BYTES_MAX: usize = 200;
const MEMBERS_MAX: usize = 1_000;
/// The most consumer groups of one topic. The topic's deletion changes all of their shards in one command.
const GROUPS_MAX: usize = 10_000;
pub(crate) const CONSUMED_SHARDS_MAX: usize = 1_000_000;

pub(super) fn check_consumer_group_name(name: &str) -> Result<(), Rejection> {
    if name.len() > NAME_BYTES_MAX || check_name(name).is_err() {
        return Err(Rejection::Invalid(format!(
            "a consumer group's name must be 1 to {NAME_BYTES_MAX} bytes without control characters"
        )));
    }
    Ok(())
}

impl Edit<'_> {
    pub(super) fn join_consumers(&mut self, consumer: NewConsumer) -> ApplyResult {
        let NewConsumer {
            topic,
            name,
            incarnation,
            alias,
            offsets,
        } = consumer;
        check_consumer_group_name(&name)?;
        if !alias.is_empty() {
            check_name(&alias)?;
        }
        let key = self.state.next_worker(POOL)?;
        let group = match self.state.consumer_group(topic, &name) {
            Some(known) => known.id,
            None => {
                let group = self.create_consumer_group(topic, &name)?;
                for (number, offset) in offsets {
                    let id = ShardId { group, number };
                    self.set_offset(id, self.state.shard(id).map(|_| offset));
                }
                group
            }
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
        let node = Broker {
            liveness: Liveness::Serving,
            consumes: Some(group),
            ..self.new_broker(registration)
        };
        self.state.counters.last_worker = key.node.0;
        self.state.nodes.insert(
            key,
            BrokerEntry {
                node,
                broker_counts: BrokerCounts::default(),
            },
        );
        self.touched.push(Key::Broker(key));
        if let Some(old) = self.consumption(group).filter(|old| old.stored.is_some()) {
            let stored = None;
            self.put_consumption(group, Consumption { stored, ..old });
        }
        self.reassign(group);
        Ok(Reply::Done)
    }

    /// Checks that a topic can have one more consumer group.
    pub(super) fn check_room_for_reader(&self, topic: GroupId) -> Result<(), Rejection> {
        self.group(topic)?;
        let count = self.state.reader_count(topic);
        if count >= GROUPS_MAX.min(CONSUMED_SHARDS_MAX / self.state.shards(topic).len().max(1)) {
            return Err(Rejection::Limit(format!(
                "{count} consumer groups for a group of this size"
            )));
        }
        Ok(())
    }

    pub(super) fn create_consumer_group(
        &mut self,
        topic: GroupId,
        name: &str,
    ) -> Result<GroupId, Rejection> {
        self.check_room_for_reader(topic)?;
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

    pub(super) fn consumption(&self, group: GroupId) -> Option<Consumption> {
        self.state.group(group)?.consumption
    }

    pub(super) fn put_consumption(&mut self, group: GroupId, new: Consumption) {
        self.state
            .groups
            .entry(group)
            .and_modify(|entry| entry.group.consumption = Some(new));
        self.touched.push(Key::Group(group));
    }

    pub(super) fn set_consumption(
        &mut self,
        group: GroupId,
        change: ConsumptionChange,
    ) -> ApplyResult {
        change.check()?;
        let old = self.group(group)?.consumption.unwrap_or_default();
        let new = Consumption {
            poll_limit: change.poll_limit_ms.unwrap_or(old.poll_limit),
            expiry: change.expiry_ms.or(old.expiry).filter(|expiry| *expiry > 0),
            used: self.now,
            ..old
        };
        self.put_consumption(group, new);
        Ok(Reply::Done)
    }

    pub(super) fn set_missed(&mut self, group: GroupId, missed: Option<u32>) {
        let entry = self.state.groups.get_mut(&group);
        if let Some(consumption) = entry.and_then(|entry| entry.group.consumption.as_mut())
            && std::mem::replace(&mut consumption.missed, missed) != missed
        {
            self.touched.push(Key::Group(group));
        }
    }

    /// Consumer groups may have been created since the proposer checked.
    pub(super) fn check_growth(&self, command: &Command) -> Result<(), Rejection> {
        let mut readers = self
            .state
            .growth(command)
            .into_iter()
            .flat_map(|(topic, _)| self.state.readers_of(topic));
        if readers.any(|group| self.consumption(group).is_some()) {
            self.state.check_growth(command)?;
        }
        Ok(())
    }

    pub(super) fn update_consumer_groups(&mut self, topic: GroupId) -> ApplyResult {
        for group in self.state.readers_of(topic) {
            self.add_missing_shards(topic, group)?;
            self.reassign(group);
        }
        Ok(Reply::Done)
    }

    /// Prepares the deletion of a group. A topic takes its consumer groups along, and a consumer group its offsets.
    pub(super) fn delete_consumption(&mut self, id: GroupId) -> ApplyResult {
        for group in self.state.readers_of(id) {
            for node in Vec::from_iter(self.state.consumers(group).map(|member| member.id)) {
                self.drop_broker(BrokerKey {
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
    pub(super) fn remove_consumer(&mut self, group: GroupId, member: BrokerKey) -> ApplyResult {
        self.drop_broker(member);
        self.reassign(group);
        if self.consumption(group).is_some() && self.state.consumers(group).next().is_none() {
            self.set_consumption(group, ConsumptionChange::default())?;
        }
        Ok(Reply::Done)
    }

    fn reassign(&mut self, group: GroupId) {
        let members = Vec::from_iter(self.state.consumers(group).map(|member| Leader {
            node: member.id,
            epoch: member.epoch,
        }));
        let due = self.state.due_shards(group);
        let shards = due
            .iter()
            .filter_map(|&number| self.state.shard(ShardId { group, number }));
        let owners = spread(&Vec::from_iter(shards), &members);
        let claims = self
            .state
            .groups
            .get(&group)
            .into_iter()
            .flat_map(|entry| &entry.readings.claimed);
        let ended = claims
            .map(|(_, number)| (*number, None))
            .filter(|(number, _)| due.binary_search(number).is_err());
        let ended = BTreeMap::from_iter(ended);
        let keeps_epochs = self.consumption(group).is_some() && !mutant!(ReturnedShardGetsEpoch);
        for (number, owner) in due.into_iter().zip(owners).chain(ended) {
            let id = ShardId { group, number };
            let found = self
                .state
                .shard(id)
                .filter(|shard| owner != shard.leader || shard.handover.is_some());
            let Some(mut shard) = found.cloned() else {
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
                // No other member has started a shard that returns to its holder, so it gets its old epoch back.
                if keeps_epochs && shard.handover.is_some() && !is_stopping {
                    shard.leader_epoch -= 2;
                }
            }
            match owner {
                Some(owner) => shard.set_owner(owner),
                None => shard.clear_owner(),
            }
            self.put_shard(id, shard);
        }
    }

    /// Returns the end of a sealed shard.
    fn check_commit(&self, commit: &OffsetCommit) -> Result<Option<u64>, Rejection> {
        let shard = self.shard(commit.shard)?;
        let is_holder = match shard.holder() {
            Some((holder, epoch)) => {
                epoch == commit.epoch
                    && self
                        .state
                        .consumer(holder.node)
                        .is_some_and(|member| member.incarnation == commit.incarnation)
            }
            // Its last holder has lost its lease, and no other member has followed.
            None => {
                self.consumption(commit.shard.group).is_some()
                    && shard.leader_epoch.checked_sub(1) == Some(commit.epoch)
            }
        };
        if !is_holder {
            return Err(Rejection::StaleLeaderEpoch {
                current: shard.leader_epoch,
            });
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
        Ok(end)
    }

    pub(super) fn seek_offset(&mut self, seek: &OffsetCommit) -> ApplyResult {
        let after = OffsetCommit {
            epoch: seek.epoch.saturating_add(1),
            ..*seek
        };
        let is_retry =
            self.check_commit(&after).is_ok() && self.state.offset(seek.shard) == Some(seek.offset);
        if is_retry {
            return Ok(Reply::Done);
        }
        self.check_commit(seek)?;
        self.reset_offsets(
            seek.shard.group,
            [(seek.shard.number, Some(seek.offset))].into(),
        )
    }

    pub(super) fn commit_offset(&mut self, commit: &OffsetCommit) -> ApplyResult {
        let end = self.check_commit(commit)?;
        // Or a retry that arrives late would undo later commits.
        if let Some(current) = self
            .state
            .offset(commit.shard)
            .filter(|current| *current > commit.offset)
        {
            return Err(Rejection::Invalid(format!(
                "the offset is {current} already; only a seek or `placement-ctl consumer reset` moves it back"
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
            // See `Preparation::skips`.
            let end = self
                .state
                .topic_of(group)
                .and_then(|group| self.state.lineage(ShardId { group, number })?.sealed_end());
            self.set_missed(group, (end.is_some() && offset > end).then_some(number));
        }
        self.reassign(group);
        Ok(Reply::Done)
    }

    /// An unclean election has lost the records from `end` on, and new ones may get their offsets. No consumer may stay
    /// beyond it, not even one that has yet to commit.
    pub(super) fn rewind_consumers(&mut self, log: ShardId, end: u64) {
        for group in self.state.readers_of(log.group) {
            let id = ShardId { group, ..log };
            self.set_offset(id, self.state.offset(id).map(|offset| offset.min(end)));
            self.edit_shard(id, |shard| shard.leader_epoch += 1);
        }
    }

    pub(super) fn set_offset(&mut self, id: ShardId, offset: Option<u64>) {
        let old = self.state.set_offset(id, offset);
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
