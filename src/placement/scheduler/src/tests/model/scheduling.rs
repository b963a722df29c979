//! Histories that also have an assignment group, rules and disk watermarks.

use super::World;
use super::history::Operation;
use super::world::NODES;
use crate::tests::fixture::{CLUSTER, key};
use placement_model::entity::*;
use placement_model::*;

const SHARDS: u32 = 3;

/// Runs a history in which some writes are replaced by scheduling commands. Returns how often an owner changed.
pub fn run_with_scheduling(operations: &[Operation]) -> u64 {
    let mut world = World::new();
    let group = NewGroup {
        cluster: CLUSTER,
        name: "jobs".to_owned(),
        policy: super::world::policy(1, 1),
        shards: SHARDS,
        assignment: None,
        ..NewGroup::default()
    };
    let options = GroupOptions {
        mode: GroupMode::Assignment,
        ..GroupOptions::default()
    };
    world.apply(Command::CreateGroup(NewGroup { options, ..group }));
    let epochs = |world: &World| -> u64 {
        let shards = world
            .assignment_ids()
            .into_iter()
            .filter_map(|id| world.state.shard(id));
        shards.map(|shard| shard.leader_epoch).sum()
    };
    let first = epochs(&world);
    for (kind, a, b) in operations.iter().copied() {
        match kind {
            0..=7 => world.schedule(kind, a, b),
            _ => world.perform((kind, a, b)),
        }
        for id in world.assignment_ids() {
            world.check_single_leader(id);
        }
    }
    world.settle();
    world.check_owned();
    epochs(&world) - first
}

impl World {
    pub(super) fn assignment_ids(&self) -> Vec<ShardId> {
        let group = self.state.group_named(CLUSTER, "jobs").map(|it| it.id);
        let ids = (0..SHARDS).filter_map(|number| {
            Some(ShardId {
                group: group?,
                number,
            })
        });
        ids.collect()
    }

    fn schedule(&mut self, kind: u8, a: u8, b: u8) {
        let node = BrokerId(u32::from(a) % NODES + 1);
        let groups: Vec<GroupId> = self.state.groups().map(|it| it.id).collect();
        let place = |choice: u8| ["a", "b", "c"][usize::from(choice % 3)].to_owned();
        let when = |bit: u8, rule: String| Vec::from_iter((a >> bit & 1 == 1).then_some(rule));
        let command = match kind {
            0..=2 => Command::TransferLeader {
                shard: self.assignment_ids()[usize::from(b) % SHARDS as usize],
                to: Some(node),
                expected: None,
            },
            3 | 4 => {
                let rules = Rules {
                    require: when(0, "tier=ssd".to_owned()),
                    forbid: when(1, format!("rack={}", place(a >> 3))),
                    leader_zones: when(2, place(a >> 5)),
                };
                Command::UpdateGroup(GroupChange::of_rules(
                    groups[usize::from(b) % groups.len()],
                    rules,
                ))
            }
            5 | 6 => {
                let tier = if b < 200 { "ssd" } else { "hdd" };
                let labels = Labels {
                    rack: place(node.0 as u8),
                    zone: place(b),
                    others: [("tier".to_owned(), tier.to_owned())].into(),
                    ..Labels::default()
                };
                Command::DescribeBroker(Description {
                    node: key(node.0),
                    weight: None,
                    labels: Some(labels),
                    caps: None,
                })
            }
            _ => {
                let watermarks = [Watermark::None, Watermark::Low, Watermark::High];
                Command::SetWatermark(key(node.0), watermarks[usize::from(b % 3)])
            }
        };
        if b.is_multiple_of(5) {
            self.wire.push(command)
        } else {
            drop(self.apply(command))
        }
    }

    /// Asserts that every shard has an acting owner that the rules allow, if any broker could be one.
    fn check_owned(&self) {
        for id in self.assignment_ids() {
            let rules = &self.state.options(id.group).rules;
            let mut nodes = self.state.brokers(CLUSTER);
            let is_possible = nodes.any(|node| node.may_receive() && rules.allows(&node.labels));
            let shard = self.state.shard(id).expect("the group is never deleted");
            let owner = shard
                .acting_leader()
                .and_then(|it| self.state.broker(key(it.node.0)));
            let is_owned = owner.is_some_and(|node| node.may_lead() && rules.allows(&node.labels));
            assert!(is_owned || !is_possible, "shard {id}: {shard:?}");
        }
    }
}
