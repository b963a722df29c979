//! Maintains the derived indexes: broker loads, group names, running operators and unhealthy shards. Every change to a
//! shard, group or operator goes through here.

use super::{BrokerTable, GroupEntry, State};
use crate::entity::*;
use std::cmp::Reverse;

/// The load of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct BrokerCounts {
    /// Replicas hosted, including learners.
    pub replicas: u32,
    /// Shards led.
    pub leaders: u32,
    /// Shards that have it in their ISR, including those that it leads.
    pub in_sync: u32,
    /// Shards for which it is an eligible leader replica.
    pub eligible: u32,
}

impl State {
    /// Adds a group without shards.
    pub(crate) fn insert_group(&mut self, group: Group) {
        self.names
            .insert((group.cluster, group.name.clone()), group.id);
        self.order
            .insert((group.cluster, Reverse(group.policy.priority), group.id));
        let (id, (shards, readings, readers)) = (group.id, Default::default());
        let entry = GroupEntry {
            group,
            shards,
            readings,
            readers,
        };
        self.groups.insert(id, entry);
        if let Some(topic) = self.topic_of(id) {
            self.groups
                .entry(topic)
                .and_modify(|entry| entry.readers += 1);
        }
    }

    /// Replaces a group's policy.
    pub(crate) fn set_policy(&mut self, id: GroupId, policy: &Policy) {
        let Some(entry) = self.groups.get_mut(&id) else {
            return;
        };
        let place = |priority| (entry.group.cluster, Reverse(priority), id);
        self.order.remove(&place(entry.group.policy.priority));
        self.order.insert(place(policy.priority));
        entry.group.policy = policy.clone();
        for (number, shard) in entry.shards.iter_from(0) {
            let shard_id = ShardId { group: id, number };
            self.unhealthy.update(shard_id, shard, &entry.group);
        }
    }

    /// Removes a group and its shards.
    pub(crate) fn remove_group(&mut self, id: GroupId) {
        if let Some(topic) = self.topic_of(id) {
            self.groups
                .entry(topic)
                .and_modify(|entry| entry.readers -= 1);
        }
        let Some(entry) = self.groups.remove(&id) else {
            return;
        };
        let Group {
            cluster,
            name,
            policy,
            ..
        } = entry.group;
        self.order.remove(&(cluster, Reverse(policy.priority), id));
        self.names.remove(&(cluster, name));
        for (number, shard) in entry.shards.iter_from(0) {
            adjust_loads(&mut self.nodes, cluster, shard, None, -1);
            let shard_id = ShardId { group: id, number };
            self.unhealthy.remove(shard_id);
            self.handovers.update(cluster, shard_id, Some(shard), None);
        }
    }

    /// Adds or replaces a shard.
    pub(crate) fn replace_shard(&mut self, id: ShardId, shard: Shard) {
        self.set_shard(id, Some(shard));
    }

    /// Stores or removes a shard, and updates the indexes.
    pub(crate) fn set_shard(&mut self, id: ShardId, shard: Option<Shard>) {
        let Some(GroupEntry {
            group,
            shards,
            readings,
            ..
        }) = self.groups.get_mut(&id.group)
        else {
            return;
        };
        let old = shards
            .find(id.number)
            .ok()
            .map(|index| &shards.shards[index]);
        self.handovers
            .update(group.cluster, id, old, shard.as_ref());
        if let Some(old) = old {
            adjust_loads(&mut self.nodes, group.cluster, old, shard.as_ref(), -1);
        }
        match &shard {
            Some(new) => {
                self.unhealthy.update(id, new, group);
                adjust_loads(&mut self.nodes, group.cluster, new, old, 1);
            }
            None => self.unhealthy.remove(id),
        }
        let is_consumer_group = group.cluster == ClusterId::CONSUMERS;
        if is_consumer_group {
            readings.update_claims(id.number, old, shard.as_ref());
        }
        let is_reordered = old.and_then(position) != shard.as_ref().and_then(position);
        shards.set(id.number, shard);
        if is_consumer_group {
            self.update_readings(id);
        } else if is_reordered {
            for group in self.readers_of(id.group) {
                self.update_readings(ShardId { group, ..id });
            }
        }
    }

    /// Bumps the shard epoch of each shard of a group that has a leader. Returns their numbers.
    pub(crate) fn begin_shard_epochs(&mut self, id: GroupId) -> Vec<u32> {
        let shards = self
            .groups
            .get_mut(&id)
            .into_iter()
            .flat_map(|entry| &mut entry.shards.shards);
        for shard in shards {
            shard.shard_epoch += u64::from(shard.leader.is_some());
        }
        self.numbered(id)
            .filter_map(|(number, shard)| shard.leader.map(|_| number))
            .collect()
    }

    /// Stores an operator.
    pub(crate) fn put_operator(&mut self, operator: Operator) {
        if operator.progress == Progress::Running {
            self.busy.insert(operator.shard, operator.id);
        } else if self.busy.get(&operator.shard) == Some(&operator.id) {
            self.busy.remove(&operator.shard);
        }
        self.operators.insert(operator.id, operator);
    }

    /// Evicts the oldest finished operator if more than `kept` have finished; returns its id.
    pub(crate) fn evict_operator(&mut self, kept: usize) -> Option<OperatorId> {
        if self.operators.len() - self.busy.len() <= kept {
            return None;
        }
        let ended = |operator: &&Operator| operator.progress != Progress::Running;
        let oldest = self.operators.values().find(ended)?.id;
        self.operators.remove(&oldest).map(|operator| operator.id)
    }
}

/// The parents and the end of an elastic shard, which decide when consumers read it.
fn position(shard: &Shard) -> Option<(&[u32], Option<u64>)> {
    let lineage = shard.lineage.as_ref()?;
    Some((&lineage.parents, lineage.sealed_end()))
}

/// Adds a shard to its brokers' loads, or subtracts it. Skips replicas that count the same in the `other` version.
fn adjust_loads(
    nodes: &mut BrokerTable,
    cluster: ClusterId,
    shard: &Shard,
    other: Option<&Shard>,
    sign: i32,
) {
    let means = |shard: &Shard, slot: &Slot| (slot.sync, shard.is_led_by(slot.node));
    for slot in shard.slots() {
        let (sync, leads) = means(shard, slot);
        let twin = other.and_then(|other| Some(means(other, other.slot(slot.node)?)));
        if twin == Some((sync, leads)) {
            continue;
        }
        let node = slot.node;
        let Some(entry) = nodes.get_mut(&BrokerKey { cluster, node }) else {
            continue;
        };
        let broker_counts = &mut entry.broker_counts;
        let count = |figure: &mut u32, counts: bool| {
            *figure = figure.saturating_add_signed(if counts { sign } else { 0 });
        };
        count(&mut broker_counts.replicas, true);
        count(&mut broker_counts.leaders, leads);
        count(&mut broker_counts.in_sync, sync == InSync::Yes);
        count(&mut broker_counts.eligible, sync == InSync::Eligible);
    }
}
