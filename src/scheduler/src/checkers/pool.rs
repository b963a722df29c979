//! Keeps the owners of assignment shards within their caps, and gives the room to the groups of the highest priority.

use crate::command::Command;
use crate::constraints::{Candidate, Duty, Targets, Urgency};
use crate::entity::*;
use crate::state::{NodeEntry, State};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Most commands per call; the next call proposes the rest.
const COMMANDS_MAX: usize = 512;

struct Pool<'a> {
    state: &'a State,
    cluster: ClusterId,
    /// What the caps of each live broker leave, once it has stopped the shards that it has lost.
    rooms: BTreeMap<NodeId, i64>,
    preempted: BTreeSet<ShardId>,
    commands: Vec<Command>,
}

pub(super) fn propose(
    state: &State,
    cluster: &Cluster,
    targets: &mut Targets<'_>,
    commands: &mut Vec<Command>,
) {
    if !cluster.enforces_caps {
        return;
    }
    let is_live =
        |entry: &&NodeEntry| entry.node.may_follow() && !targets.down.contains(&entry.node.id);
    let live = state.node_entries(cluster.id).filter(is_live);
    let mut pool = Pool {
        state,
        cluster: cluster.id,
        rooms: live.map(|entry| (entry.node.id, entry.room())).collect(),
        preempted: BTreeSet::new(),
        commands: Vec::new(),
    };
    if pool.rooms.values().any(|room| *room < 0) {
        pool.preempt(None, usize::MAX, |_, room| room < 0);
    }
    pool.assign_waiting(targets);
    commands.append(&mut pool.commands);
}

impl Pool<'_> {
    fn assign_waiting(&mut self, targets: &mut Targets<'_>) {
        let state = self.state;
        let waiting: Vec<ShardId> = state.ownerless(self.cluster).collect();
        let groups = waiting.chunk_by(|one, next| one.group == next.group);
        let mut groups: Vec<_> = groups
            .filter_map(|shards| Some((state.group(shards[0].group)?, shards)))
            .collect();
        groups.sort_by_key(|(group, _)| Reverse(group.policy.priority));
        for (group, shards) in groups {
            self.assign(group, shards, targets);
        }
    }

    /// Gives the waiting shards of a group the free places, then reserves those that are being vacated, and then
    /// vacates more.
    fn assign(&mut self, group: &Group, shards: &[ShardId], targets: &mut Targets<'_>) {
        let state = self.state;
        let eligible = state.nodes(self.cluster).filter(|broker| {
            let candidate = Candidate::for_group(broker, &group.options).if_need_be();
            self.rooms.contains_key(&broker.id)
                && broker.symptom() != Some(Symptom::Unreachable)
                && candidate.passes(Duty::Owner)
        });
        let stopping: BTreeMap<NodeId, i64> = eligible
            .map(|broker| (broker.id, state.stopping_under_cap(group, broker).into()))
            .collect();
        let mut left = shards.len();
        for shard in shards
            .iter()
            .take(COMMANDS_MAX.saturating_sub(self.commands.len()))
        {
            let has_room =
                |broker| (self.rooms.get(&broker)? > stopping.get(&broker)?).then_some(());
            let Some(to) = targets.leader_by(*shard, Urgency::Rescue, has_room) else {
                break;
            };
            self.rooms.entry(to).and_modify(|room| *room -= 1);
            left -= 1;
            let expected = state.shard(*shard).map(|known| known.shard_epoch);
            self.commands.push(Command::TransferLeader {
                shard: *shard,
                to: Some(to),
                expected,
            });
        }
        left = self.reserve(left, &stopping);
        self.preempt(Some(group.policy.priority), left, |broker, _| {
            stopping.contains_key(&broker)
        });
        self.reserve(left, &stopping);
    }

    /// Keeps up to `wanted` places on some brokers from the groups of lower priority. Returns how many are lacking.
    fn reserve(&mut self, mut wanted: usize, brokers: &BTreeMap<NodeId, i64>) -> usize {
        for (_, room) in self
            .rooms
            .iter_mut()
            .filter(|(broker, _)| brokers.contains_key(broker))
        {
            let reserved = wanted.min(usize::try_from(*room).unwrap_or(0));
            *room -= reserved as i64;
            wanted -= reserved;
        }
        wanted
    }

    /// Takes up to `count` shards with a priority `below` the given one, the lowest first, from the owners that `give`.
    /// That function gets a broker and its room.
    fn preempt(&mut self, below: Option<u8>, count: usize, gives: impl Fn(NodeId, i64) -> bool) {
        let state = self.state;
        let end = COMMANDS_MAX.min(self.commands.len().saturating_add(count));
        let groups = state.groups().filter(|group| {
            group.cluster == self.cluster
                && group.options.is_assignment()
                && below.is_none_or(|priority| group.policy.priority < priority)
        });
        let mut groups: Vec<&Group> = groups.collect();
        groups.sort_by_key(|group| group.policy.priority);
        for group in groups {
            for (number, shard) in (0..).zip(state.shards(group.id)) {
                if self.commands.len() >= end {
                    return;
                }
                let id = ShardId {
                    group: group.id,
                    number,
                };
                if let Some(owner) = shard.leader
                    && let Some(room) = self.rooms.get_mut(&owner.node)
                    && gives(owner.node, *room)
                    && self.preempted.insert(id)
                {
                    *room += 1;
                    self.commands.push(Command::Preempt(id, shard.shard_epoch));
                }
            }
        }
    }
}
