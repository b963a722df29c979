//! Histories: lists of small operations that are valid in any state, so that a failing history can be shrunk.

use super::World;
use super::world::{NODES, policy};
use crate::tests::fixture::{key, registration};
use placement_model::entity::*;
use placement_model::*;
use proptest::prelude::*;

/// An operation kind, and two numbers that select its targets.
pub type Operation = (u8, u8, u8);

/// Makes a leader report an ISR without any follower.
const ALONE: u8 = 0b1111;

pub fn operations() -> impl Strategy<Value = Vec<Operation>> {
    prop::collection::vec((0..109_u8, any::<u8>(), any::<u8>()), 50..300)
}

/// Runs a history from the start; returns how many commands it applied.
pub fn run(operations: &[Operation]) -> u64 {
    let mut world = World::new();
    for operation in operations {
        world.perform(*operation);
    }
    world.settle();
    world.applied
}

/// Like [`run`], with brokers that keep their roles and are often cut off from the center. Returns how many records
/// they have acknowledged meanwhile.
pub fn run_keeping_roles(operations: &[Operation]) -> usize {
    let mut world = World {
        keeps_roles: true,
        ..World::new()
    };
    for operation @ (_, a, b) in operations {
        if b % 8 == 0 {
            world.reach(BrokerId(u32::from(*a) % NODES + 1), b % 3 != 0);
        }
        for id in world.shard_ids().into_iter().filter(|_| b % 4 == 1) {
            for node in (1..=NODES).map(BrokerId) {
                world.produce(id, node);
                world.fetch(id, node, usize::MAX);
            }
        }
        world.perform(*operation);
    }
    world.settle();
    world.acknowledged_without_lease
}

impl World {
    pub fn perform(&mut self, (kind, a, b): Operation) {
        let node = BrokerId(u32::from(a) % NODES + 1);
        let shards = self.shard_ids();
        let shard = shards.get(usize::from(b) % shards.len().max(1)).copied();
        match kind {
            0..=12 => shard.into_iter().for_each(|id| self.produce(id, node)),
            13..=37 => shard
                .into_iter()
                .for_each(|id| self.fetch(id, node, usize::from(a >> 6))),
            38..=44 => self.deliver(node),
            45..=47 => self.come_back(),
            48..=59 => shard.into_iter().for_each(|id| self.report(id, a)),
            60..=67 => self.tick(a % 4 == 0),
            68..=73 => self.pump(a, b),
            74 | 75 => self.stop(node, b % 2 == 0, usize::from(b >> 5)),
            // Half of the cluster loses power.
            76 => (0..3).for_each(|next| {
                let node = BrokerId((u32::from(a) + next) % NODES + 1);
                self.stop(node, false, usize::from(b >> (2 * next) & 3));
            }),
            77..=81 => {
                self.start(node);
                self.register(node);
            }
            82 => self.reach(node, false),
            83..=85 => self.reach(node, true),
            86 => self.wire.clear(),
            87 => self.now = self.now.saturating_add_signed((i64::from(a) - 64) * 5_000),
            88..=90 => shard
                .into_iter()
                .for_each(|id| self.recover(id, a % 4 != 0)),
            91 => drop(self.apply(Command::FenceBroker(Session {
                node: key(node.0),
                epoch: self.epoch(node),
            }))),
            100 => shard.into_iter().for_each(|id| self.partition_leader(id)),
            101 => shard.into_iter().for_each(|id| self.black_out(id, b)),
            102 | 103 => self.bounce(node, usize::from(b >> 5)),
            104 => self.rebalance(),
            105 => shard.into_iter().for_each(|id| self.raise_min_isr(id)),
            106 | 107 => self.lose_disk(node, kind == 106),
            108 => self.power_loss(b),
            _ => self.administer(kind, node, shard, b),
        }
    }

    fn epoch(&self, node: BrokerId) -> BrokerEpoch {
        self.state.broker(key(node.0)).map_or(0, |node| node.epoch)
    }

    /// Restarts every stopped broker and puts it into service if possible.
    pub(super) fn come_back(&mut self) {
        for node in (1..=NODES).map(BrokerId) {
            self.start(node);
            self.register(node);
        }
        self.tick(false);
        self.deliver_all();
        self.tick(false);
    }

    /// Partitions a shard's leader, which keeps writing; a new leader is elected and writes less.
    fn partition_leader(&mut self, id: ShardId) {
        let leader = |world: &World| world.state.shard(id)?.leader.map(|leader| leader.node);
        let Some(old) = leader(self) else {
            return;
        };
        self.reach(old, false);
        (0..4).for_each(|_| self.produce(id, old));
        self.tick(false);
        self.tick(false);
        if let Some(new) = leader(self) {
            self.deliver(new);
            self.produce(id, new);
        }
    }

    /// Raises `min_isr`. The shard's leader drops its followers before it learns of the change, then fails.
    fn raise_min_isr(&mut self, id: ShardId) {
        let Some(replicas) = self
            .state
            .group(id.group)
            .map(|group| group.policy.replicas)
        else {
            return;
        };
        let set_min_isr = |min_isr| {
            Command::UpdateGroup(GroupChange {
                group: id.group,
                policy: Some(policy(replicas, min_isr)),
                ..GroupChange::default()
            })
        };
        self.apply(set_min_isr(1));
        self.deliver_all();
        self.apply(set_min_isr(replicas));
        if let Some(leader) = self.state.shard(id).and_then(|shard| shard.leader) {
            self.report(id, ALONE);
            self.produce(id, leader.node);
            self.stop(leader.node, true, 0);
            self.tick(false);
            self.tick(false);
        }
    }

    /// All replicas of a shard lose power and their unsynced records, then restart.
    fn black_out(&mut self, id: ShardId, lost: u8) {
        let nodes: Vec<BrokerId> = self
            .state
            .shard(id)
            .into_iter()
            .flat_map(|shard| shard.slots().iter().map(|slot| slot.node))
            .collect();
        for (turn, node) in nodes.into_iter().enumerate() {
            self.stop(node, false, usize::from(lost >> (2 * turn % 8) & 1));
            self.reach(node, true);
        }
        self.tick(false);
        self.come_back();
        self.recover(id, false);
    }

    /// A broker crashes and is back before its failover has run.
    fn bounce(&mut self, node: BrokerId, lost: usize) {
        self.stop(node, false, lost);
        let epoch = self.epoch(node);
        self.apply(Command::FenceBroker(Session {
            node: key(node.0),
            epoch,
        }));
        self.start(node);
        self.register(node);
        self.deliver(node);
        self.tick_backwards();
    }

    pub(super) fn reach(&mut self, node: BrokerId, reachable: bool) {
        self.brokers.entry(node).or_default().reachable = reachable;
    }

    /// Administrative commands.
    fn administer(&mut self, kind: u8, node: BrokerId, shard: Option<ShardId>, b: u8) {
        let at = key(node.0);
        let command = match (kind, b % 4, shard) {
            (92, 0, _) => Command::Drain {
                node: at,
                on: b < 64,
            },
            (92, 1, _) => Command::Cordon {
                node: at,
                on: b < 64,
            },
            (92, 2, _) => Command::Maintenance {
                node: at,
                until: (b < 64).then_some(self.now + 50_000),
            },
            (92, _, _) => Command::DescribeBroker(Description {
                node: at,
                weight: Some(u32::from(b) + 1),
                labels: None,
                caps: None,
            }),
            (93, _, _) => Command::RequestShutdown(Session {
                node: at,
                epoch: self.epoch(node),
            }),
            (94, 0, _) => Command::Unregister {
                node: at,
                force: b >= 128,
            },
            // A second process of the same broker.
            (94, _, _) => {
                Command::RegisterBroker(registration(node.0, u128::MAX - u128::from(b), "a"))
            }
            (95 | 96, _, Some(shard)) => {
                let expected = self.state.shard(shard).map(|shard| shard.shard_epoch);
                Command::TransferLeader {
                    shard,
                    to: Some(node),
                    expected,
                }
            }
            (97, _, Some(shard)) => {
                let Some(known) = self.state.shard(shard) else {
                    return;
                };
                let from = known.slots().get(usize::from(b % 3)).map(|slot| slot.node);
                let (expected, kind, to) = (known.shard_epoch, Kind::Manual, Some(node));
                Command::StartMove(MoveRequest {
                    shard,
                    expected,
                    kind,
                    from,
                    to,
                    plan: None,
                })
            }
            (98, 0, Some(shard)) => Command::DeleteGroup { group: shard.group },
            (98, 1, _) => return self.create("orders", policy(3, 2)),
            (98, 2, _) => return self.create("audit", policy(2, 1)),
            (98, _, Some(shard)) => {
                let replicas = b / 4 % 3 + 1;
                let policy = Some(policy(replicas, b / 16 % replicas + 1));
                Command::UpdateGroup(GroupChange {
                    group: shard.group,
                    policy,
                    ..GroupChange::default()
                })
            }
            (99, _, _) => match self.state.running().next() {
                Some(operator) => Command::CancelOperator {
                    operator: operator.id,
                    reason: "changed".to_owned(),
                },
                None => return,
            },
            _ => return,
        };
        // Some commands are delayed.
        if b.is_multiple_of(5) {
            self.wire.push(command)
        } else {
            drop(self.apply(command))
        }
    }

    /// The broker appends records if it believes that it leads.
    fn produce(&mut self, id: ShardId, node: BrokerId) {
        let (Some(broker), Some(data)) = (self.brokers.get_mut(&node), self.data.get_mut(&id))
        else {
            return;
        };
        let epoch = broker.epoch;
        let Some(view) = broker.views.get_mut(&id).filter(|_| broker.up) else {
            return;
        };
        if view.shard.leader == Some(Leader { node, epoch }) {
            for _ in 0..=node.0 % 3 {
                self.index += 1;
                data.append(node, view, self.index);
            }
        }
    }

    /// A follower fetches from the leader in its view, if that broker agrees that it leads.
    fn fetch(&mut self, id: ShardId, follower: BrokerId, most: usize) {
        let broker = &self.brokers[&follower];
        let Some(view) = broker
            .views
            .get(&id)
            .filter(|_| broker.up && (broker.reachable || self.keeps_roles))
        else {
            return;
        };
        let (epoch, leader_epoch) = (broker.epoch, view.shard.leader_epoch);
        let Some(leader) = view.shard.leader.filter(|leader| leader.node != follower) else {
            return;
        };
        let Some(broker) = self
            .brokers
            .get_mut(&leader.node)
            .filter(|broker| broker.up && (broker.reachable || self.keeps_roles))
        else {
            return;
        };
        let own = Leader {
            node: leader.node,
            epoch: broker.epoch,
        };
        let view = broker.views.get_mut(&id);
        let view = view.filter(|view| {
            view.shard.leader_epoch == leader_epoch && view.shard.leader == Some(own)
        });
        if let Some((view, data)) = view.zip(self.data.get_mut(&id)) {
            let before = data.acknowledged.len();
            data.fetch(leader.node, view, (follower, epoch), most);
            if !broker.reachable {
                self.acknowledged_without_lease += data.acknowledged.len() - before;
            }
        }
    }

    /// A leader reports which followers have caught up. `choice` drops some as slow, and may delay the report.
    fn report(&mut self, id: ShardId, choice: u8) {
        let leads = |(node, broker): &(&BrokerId, &mut super::world::SimulatedBroker)| {
            let own = Leader {
                node: **node,
                epoch: broker.epoch,
            };
            broker.up
                && broker.reachable
                && broker
                    .views
                    .get(&id)
                    .is_some_and(|view| view.shard.leader == Some(own))
        };
        let leaders = self.brokers.iter_mut().filter(leads);
        let mut reports = Vec::new();
        for (node, broker) in leaders {
            let leader = Session {
                node: key(node.0),
                epoch: broker.epoch,
            };
            let Some(view) = broker.views.get_mut(&id) else {
                continue;
            };
            let (leader_epoch, shard_epoch) = (view.shard.leader_epoch, view.shard.shard_epoch);
            if view.shard.recovering {
                reports.push(Command::Recovered {
                    leader,
                    shard: id,
                    leader_epoch,
                });
                continue;
            }
            let mut isr = vec![(*node, broker.epoch)];
            for slot in view.shard.slots().iter().filter(|slot| slot.node != *node) {
                let Some((_, epoch)) = view
                    .ends
                    .get(&slot.node)
                    .filter(|_| view.has_caught_up(slot.node))
                else {
                    continue;
                };
                if slot.role == Role::Learner {
                    let (replica, replica_epoch) = (slot.node, *epoch);
                    let report = ReplicaReport {
                        leader,
                        shard: id,
                        leader_epoch,
                        replica,
                        replica_epoch,
                    };
                    reports.push(Command::ReportReplica(report));
                } else if choice >> (slot.node.0 % 4) & 1 == 0 {
                    isr.push((slot.node, *epoch));
                }
            }
            view.proposed.extend(isr.iter().map(|(node, _)| *node));
            reports.push(Command::ReportIsr(IsrReport {
                leader,
                shard: id,
                leader_epoch,
                shard_epoch,
                isr,
            }));
        }
        for report in reports {
            if choice >= 192 {
                self.wire.push(report);
                continue;
            }
            let proposed_by = match &report {
                Command::ReportIsr(report) => Some(report.leader.node.node),
                _ => None,
            };
            if let (Reply::Shard { .. }, Some(leader)) = (self.apply(report), proposed_by) {
                self.accept(id, leader);
            }
        }
    }

    /// A leader learns that its proposal was accepted, but no other change.
    fn accept(&mut self, id: ShardId, leader: BrokerId) {
        let broker = self.brokers.get_mut(&leader);
        let view = broker.and_then(|broker| broker.views.get_mut(&id));
        if let Some((view, shard)) = view.zip(self.state.shard(id)) {
            view.learn(shard, view.min_isr, self.data[&id].length(leader));
        }
    }

    /// An administrator approves an unclean election.
    fn recover(&mut self, id: ShardId, waited: bool) {
        let Some((shard, data)) = self.state.shard(id).zip(self.data.get(&id)) else {
            return;
        };
        let mut reports = Vec::new();
        for slot in shard.slots() {
            let broker = &self.brokers[&slot.node];
            if broker.up && broker.reachable && broker.epoch > 0 {
                let log = data.logs.get(&slot.node);
                let last_epoch = log.and_then(|log| log.last()).map_or(0, |entry| entry.0);
                let end = data.length(slot.node) as u64;
                reports.push(LogReport {
                    node: slot.node,
                    node_epoch: broker.epoch,
                    last_epoch,
                    end,
                });
            }
        }
        let expected = shard.shard_epoch;
        let best = reports
            .iter()
            .map(|report| (report.last_epoch, report.end))
            .max();
        let recovery = Recovery {
            shard: id,
            expected,
            reports: reports.clone(),
            waited,
            approved: true,
        };
        if let Reply::Shard { .. } = self.apply(Command::ApproveUnclean(recovery)) {
            let leader = self
                .state
                .shard(id)
                .and_then(|shard| shard.leader)
                .map(|leader| leader.node);
            let chosen = reports.iter().find(|report| Some(report.node) == leader);
            let chosen = chosen.map(|report| (report.last_epoch, report.end));
            assert_eq!(
                chosen, best,
                "shard {id}: another replica has a later epoch or a longer log"
            );
        }
    }

    /// Delivers delayed commands in any order, duplicating some and dropping others.
    fn pump(&mut self, a: u8, b: u8) {
        for turn in 0..=usize::from(a % 4) {
            if self.wire.is_empty() {
                return;
            }
            let at = (usize::from(b) + turn * 7) % self.wire.len();
            let command = self.wire.swap_remove(at);
            match b % 8 {
                0 => continue,
                1 | 2 => self.wire.push(command.clone()),
                _ => {}
            }
            self.apply(command);
        }
    }
}
