//! Deletes sealed shards at random moments, step by step, while consumers poll, join and leave between the steps.

use super::closed_loop::seeds;
use super::elastic::{READERS, TOPIC, id, reshard};
use super::fixture::Fixture;
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use test_random::Random;

const STEPS: usize = 400;

#[derive(Default)]
struct Consumer {
    /// The shards of its last poll, with their epochs.
    in_use: Vec<(u32, u64)>,
    /// The newest revision whose losses it has applied.
    applied: u64,
}

/// How a deletion treats the shard's children.
#[derive(Clone, Copy, PartialEq)]
enum Children {
    Guarded,
    /// The planted mistake.
    LeftFree,
}

struct World {
    center: Fixture,
    random: Random,
    consumers: BTreeMap<BrokerId, Consumer>,
    /// All ancestors of each shard, deleted or not.
    ancestors: BTreeMap<u32, BTreeSet<u32>>,
    /// The shard that is being deleted, and the commands that have yet to precede that.
    deletion: Option<(u32, VecDeque<Command>)>,
    /// The deletions of shards that a consumer had in hand.
    deleted_in_use: u32,
    children: Children,
}

impl World {
    fn apply(&mut self, command: Command) -> Reply {
        self.center.state.apply(0, 0, command).reply
    }

    fn members(&self) -> Vec<Session> {
        Vec::from_iter(
            self.center
                .state
                .consumers(READERS)
                .map(Session::of_consumer),
        )
    }

    fn reshard(&mut self) {
        let open = Vec::from_iter(self.center.state.ranges(TOPIC).map(|(number, _)| number));
        let first = self.random.below(open.len() as u64) as usize;
        let parents = &open[first
            ..open
                .len()
                .min(first + 1 + usize::from(self.random.one_in(2)))];
        let children = if parents.len() == 1 { 2 } else { 1 };
        let first_child = self.center.state.next_number(TOPIC);
        if self.apply(reshard(parents, children)) != Reply::Done {
            return;
        }
        let mut ancestors = BTreeSet::from_iter(parents.iter().copied());
        for &parent in parents {
            ancestors.extend(self.ancestors.get(&parent).into_iter().flatten());
            let end = *self.random.pick(&[0, 5, 5]);
            let seal = self.center.seal(parent, end);
            self.apply(seal);
        }
        for child in first_child..first_child + children {
            self.ancestors.insert(child, ancestors.clone());
        }
    }

    fn held(&self, member: BrokerId) -> Vec<(u32, u64)> {
        let state = &self.center.state;
        let held = state.held_shards(state.consumer_group(TOPIC, "billing").unwrap(), member);
        Vec::from_iter(held.map(|(id, shard)| (id.number, shard.leader_epoch)))
    }

    /// Takes the shards that a member holds now. Only a sealed shard with records counts as being in use.
    fn poll(&mut self, member: BrokerId) -> Result<(), String> {
        let mut held = self.held(member);
        for (number, _) in &held {
            let ancestors = self.ancestors.get(number).cloned().unwrap_or_default();
            let others = self.consumers.iter().filter(|(other, _)| **other != member);
            let mut in_use = others.flat_map(|(_, other)| &other.in_use).chain(&held);
            ensure!(
                !in_use.any(|(other, _)| ancestors.contains(other)),
                "shard {number} starts beside an ancestor"
            );
        }
        let state = &self.center.state;
        held.retain(|(number, _)| state.lineage(id(*number)).unwrap().is_sealed());
        self.consumers.entry(member).or_default().in_use = held;
        Ok(())
    }

    fn heartbeat(&mut self, member: BrokerId) {
        let held = self.held(member);
        let consumer = self.consumers.entry(member).or_default();
        if consumer.in_use.iter().all(|shard| held.contains(shard)) {
            consumer.applied = self.center.state.revision();
        }
    }

    fn finish_shard(&mut self, member: BrokerId) {
        let Some((number, epoch)) = self.consumers.entry(member).or_default().in_use.pop() else {
            return;
        };
        self.apply(Command::CommitOffset(OffsetCommit {
            shard: ShardId {
                group: READERS,
                number,
            },
            incarnation: self.center.state.consumer(member).unwrap().incarnation,
            epoch,
            offset: 5,
        }));
    }

    /// One step of the service's deletion.
    fn delete(&mut self) {
        let state = &self.center.state;
        let Some((number, mut commands)) = self.deletion.take() else {
            let sealed = state
                .numbered(TOPIC)
                .filter(|(number, _)| state.lineage(id(*number)).unwrap().is_sealed());
            let oldest = Vec::from_iter(sealed.map(|(number, _)| number).take(3));
            if !oldest.is_empty() {
                let number = *self.random.pick(&oldest);
                let prepared = scheduler::prepare_deletion(state, id(number)).ok();
                self.deletion = prepared.map(|Preparation { transfers, skips }| {
                    let transfers = transfers
                        .into_iter()
                        .filter(|_| self.children == Children::Guarded);
                    (number, transfers.chain(skips).collect())
                });
            }
            return;
        };
        if let Some(command) = commands.pop_front() {
            let is_accepted = !matches!(self.apply(command), Reply::Refused(_));
            self.deletion = is_accepted.then_some((number, commands));
        } else if scheduler::deletion_blocker(state, id(number)).is_none()
            || self.children == Children::LeftFree
        {
            let mut in_use = self
                .consumers
                .values()
                .flat_map(|consumer| &consumer.in_use);
            self.deleted_in_use += u32::from(in_use.any(|(other, _)| *other == number));
            assert_eq!(
                self.apply(Command::DeleteShard(id(number), None)),
                Reply::Done
            );
        }
    }

    fn step(&mut self, step: usize) -> Result<(), String> {
        let members = self.members();
        let session = *self.random.pick(&members);
        let member = session.node.node;
        match self.random.below(40) {
            0 if members.len() < 4 => drop(self.apply(Command::JoinConsumers(NewConsumer {
                topic: TOPIC,
                name: "billing".to_owned(),
                incarnation: 2 + step as u128,
                alias: String::new(),
                offsets: BTreeMap::new(),
            }))),
            1 if members.len() > 2 => {
                self.consumers.remove(&member);
                self.apply(Command::FenceBroker(session));
            }
            2..=4 => self.reshard(),
            5..=9 => self.poll(member)?,
            10 => self.finish_shard(member),
            11..=20 => self.heartbeat(member),
            21..=30 => {
                let revision = self.consumers.entry(member).or_default().applied;
                self.apply(Command::FinishHandovers {
                    from: session,
                    revision,
                    only: None,
                });
            }
            _ => self.delete(),
        }
        Ok(())
    }
}

/// Returns how many shards were deleted while a consumer had them in hand.
fn simulate(seed: u64, children: Children) -> Result<u32, String> {
    let mut world = World {
        center: Fixture::elastic(2, &[]),
        random: Random::new(seed),
        consumers: BTreeMap::new(),
        ancestors: BTreeMap::new(),
        deletion: None,
        deleted_in_use: 0,
        children,
    };
    (0..STEPS).try_for_each(|step| world.step(step))?;
    Ok(world.deleted_in_use)
}

#[test]
fn simulation_finds_a_deletion_that_leaves_the_children_free() {
    assert!((0..300).any(|seed| simulate(seed, Children::LeftFree).is_err()));
}

mod slow {
    use super::*;

    #[test]
    fn no_child_starts_beside_a_deleted_ancestor_in_a_sample_of_seeds() {
        let results =
            Vec::from_iter(seeds(300).map(|seed| (seed, simulate(seed, Children::Guarded))));
        let failures = results.iter().filter(|(_, result)| result.is_err());
        assert_eq!(Vec::from_iter(failures.take(10)), Vec::<&(u64, _)>::new());
        assert!(results.iter().any(|(_, result)| *result != Ok(0)));
    }
}
