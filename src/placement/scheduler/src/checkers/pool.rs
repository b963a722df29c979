//! Keeps the owners of assignment shards within their caps, and gives the room to the groups of the highest priority.
//!
//! Caps and rules make this a bipartite matching. A shard without a place searches for an augmenting path: a chain of
//! running shards that can each make way for the one before. A pass takes only the last step of a path, so that no
//! broker exceeds its cap.

use super::Observations;
use crate::targets::{Targets, Urgency};
use placement_model::constraints::{Candidate, Duty};
use placement_model::entity::*;
use placement_model::{BrokerEntry, Command, State};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Most commands per call; the next call proposes the rest.
const COMMANDS_MAX: usize = 512;

/// The numbers of one broker's shards, by priority, group and whether they may move to make way.
type Owned = BTreeMap<(u8, GroupId, bool), Vec<u32>>;

struct Pool<'a, 't> {
    state: &'a State,
    cluster: ClusterId,
    observed: &'a Observations,
    targets: &'a mut Targets<'t>,
    /// The room that the caps of each live broker leave, once it has stopped the shards that it has lost.
    rooms: BTreeMap<BrokerId, i64>,
    /// The shards for which this call has no plans yet. Filled on first use.
    owned: Option<BTreeMap<BrokerId, Owned>>,
    commands: Vec<Command>,
}

pub(super) fn propose(
    state: &State,
    cluster: &Cluster,
    observed: &Observations,
    targets: &mut Targets<'_>,
    commands: &mut Vec<Command>,
) {
    if !cluster.enforces_caps {
        return;
    }
    let is_live =
        |entry: &&BrokerEntry| entry.node.may_follow() && !targets.down.contains(&entry.node.id);
    let live = state.broker_entries(cluster.id).filter(is_live);
    let rooms = live.map(|entry| (entry.node.id, entry.room())).collect();
    let mut pool = Pool {
        state,
        cluster: cluster.id,
        observed,
        targets,
        rooms,
        owned: None,
        commands: Vec::new(),
    };
    for (broker, room) in pool.rooms.clone() {
        for _ in (room..0).take(COMMANDS_MAX.saturating_sub(pool.commands.len())) {
            pool.preempt_lowest(broker);
        }
    }
    pool.place_all();
    commands.append(&mut pool.commands);
}

impl Pool<'_, '_> {
    fn place_all(&mut self) {
        let state = self.state;
        let stranded = &self.observed.stranded;
        let homeless = stranded
            .keys()
            .copied()
            .chain(state.ownerless(self.cluster));
        let mut homeless = Vec::from_iter(homeless.filter_map(|id| {
            Some((
                state
                    .group(id.group)
                    .filter(|group| group.cluster == self.cluster)?,
                id,
            ))
        }));
        // The shards of a swap have freed their slots for each other.
        let planned = BTreeMap::from_iter(super::plans::planned_owners(state, self.cluster));
        homeless.retain(|(group, id)| {
            !planned
                .get(id)
                .is_some_and(|to| self.eligible(group).contains(to) && self.take_room(*id, &[*to]))
        });
        homeless.sort_by_key(|(group, _)| Reverse(group.policy.priority));
        // What one shard has not found, no later one with the same demands will.
        let mut hopeless = BTreeSet::new();
        for (group, id) in homeless {
            if self.commands.len() >= COMMANDS_MAX {
                return;
            }
            let hopes = stranded.get(&id);
            if !hopeless.contains(&(&group.options, hopes)) {
                let (sound, avoided): (Vec<_>, Vec<_>) = self
                    .eligible(group)
                    .into_iter()
                    .filter(|broker| hopes.is_none_or(|hopes| hopes.contains(broker)))
                    .partition(|broker| self.is_sound(*broker));
                let mut any = [sound.as_slice(), &avoided].concat();
                any.sort_unstable();
                if !self.take_room(id, &any)
                    && self.make_room(group, &sound).is_none()
                    && self.make_room(group, &avoided).is_none()
                {
                    hopeless.insert((&group.options, hopes));
                }
            }
        }
    }

    fn key(&self, node: BrokerId) -> BrokerKey {
        BrokerKey {
            cluster: self.cluster,
            node,
        }
    }

    fn is_sound(&self, broker: BrokerId) -> bool {
        let key = self.key(broker);
        !self.observed.avoided.contains(&key)
            && self.state.broker(key).is_some_and(Broker::is_reliable)
    }

    fn eligible(&self, group: &Group) -> Vec<BrokerId> {
        let eligible = self.state.brokers(self.cluster).filter(|broker| {
            let candidate = Candidate::for_group(broker, &group.options).if_need_be();
            self.rooms.contains_key(&broker.id)
                && broker.symptom() != Some(Symptom::Unreachable)
                && candidate.passes(Duty::Owner)
        });
        eligible.map(|broker| broker.id).collect()
    }

    /// Gives a shard a free place on one of the sorted `brokers`, or else reserves one that is being vacated.
    fn take_room(&mut self, id: ShardId, brokers: &[BrokerId]) -> bool {
        let state = self.state;
        let Some(vacated) = brokers.iter().find(|broker| self.rooms[broker] > 0) else {
            return false;
        };
        let penalty = |node| {
            brokers.binary_search(&node).ok()?;
            let key = BrokerKey {
                cluster: self.cluster,
                node,
            };
            let stopping = state.stopping_under_cap(state.group(id.group)?, state.broker(key)?);
            (self.rooms[&node] > stopping.into()).then(|| self.observed.avoided.contains(&key))
        };
        let to = self.targets.leader_by(id, Urgency::Rescue, penalty);
        self.rooms
            .entry(to.unwrap_or(*vacated))
            .and_modify(|room| *room -= 1);
        let expected = state.shard(id).map(|shard| shard.shard_epoch);
        self.commands.extend(to.map(|_| Command::TransferLeader {
            shard: id,
            to,
            expected,
        }));
        true
    }

    /// Searches from some full brokers for the nearest room, or else for the shard of the lowest priority.
    fn make_room(&mut self, group: &Group, brokers: &[BrokerId]) -> Option<()> {
        // For each broker that is reached, the broker and the group of the shard that would move there.
        let mut steps: BTreeMap<BrokerId, Option<(BrokerId, &Group)>> =
            brokers.iter().map(|broker| (*broker, None)).collect();
        let mut queue = VecDeque::from_iter(brokers.iter().copied());
        let mut expanded = BTreeSet::new();
        let mut lowest = group.policy.priority;
        let mut end = None;
        while let Some(broker) = queue.pop_front() {
            if self.rooms[&broker] > 0 {
                end = Some(broker);
                break;
            }
            for (priority, id, may_move) in Vec::from_iter(self.owned(broker).keys().copied()) {
                if priority < lowest {
                    lowest = priority;
                    end = Some(broker);
                }
                let other = self.state.group(id)?;
                let targets =
                    (may_move && expanded.insert(&other.options)).then(|| self.eligible(other));
                for target in targets
                    .into_iter()
                    .flatten()
                    .filter(|target| self.is_sound(*target))
                {
                    steps.entry(target).or_insert_with(|| {
                        queue.push_back(target);
                        Some((broker, other))
                    });
                }
            }
        }
        let end = end?;
        let path = std::iter::successors(steps[&end], |(broker, _)| steps[broker]);
        let moving = Vec::from_iter(path.filter_map(|(broker, other)| {
            self.take_shard(broker, (other.policy.priority, other.id, true))
        }));
        if self.rooms[&end] > 0 {
            self.take_room(*moving.first()?, &[end]);
        } else {
            self.preempt_lowest(end);
            *self.rooms.get_mut(&end)? -= 1;
        }
        Some(())
    }

    fn preempt_lowest(&mut self, broker: BrokerId) -> Option<()> {
        let lowest = *self.owned(broker).keys().next()?;
        let id = self.take_shard(broker, lowest)?;
        *self.rooms.get_mut(&broker)? += 1;
        self.commands
            .push(Command::Preempt(id, self.state.shard(id)?.shard_epoch));
        Some(())
    }

    fn take_shard(
        &mut self,
        broker: BrokerId,
        key @ (_, group, _): (u8, GroupId, bool),
    ) -> Option<ShardId> {
        let owned = self.owned(broker);
        let numbers = owned.get_mut(&key)?;
        let number = numbers.pop()?;
        if numbers.is_empty() {
            owned.remove(&key);
        }
        Some(ShardId { group, number })
    }

    fn owned(&mut self, broker: BrokerId) -> &mut Owned {
        let all = self.owned.get_or_insert_with(|| {
            let mut all: BTreeMap<BrokerId, Owned> = BTreeMap::new();
            for group in self
                .state
                .groups()
                .filter(|group| group.cluster == self.cluster && group.options.is_assignment())
            {
                for (number, shard) in self.state.numbered(group.id) {
                    if let Some(owner) = shard.leader {
                        let may_move = !self.observed.on_trial.contains(&ShardId {
                            group: group.id,
                            number,
                        });
                        all.entry(owner.node)
                            .or_default()
                            .entry((group.policy.priority, group.id, may_move))
                            .or_default()
                            .push(number);
                    }
                }
            }
            all
        });
        all.entry(broker).or_default()
    }
}
