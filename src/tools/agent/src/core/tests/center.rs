//! A center with one shard. It fails over as eagerly as it may, so that the agents get no help from its backoff.

use super::*;
use crate::model::assignment::Peer;
use placement_client::cluster::{Shard, ShardId};

#[derive(Debug, Default)]
pub(super) struct Center {
    pub(super) revision: u64,
    pub(super) shard: Shard,
    pub(super) brokers: BTreeMap<u32, Broker>,
    /// The deposed leader, the revision that it has to apply, and its successor.
    handover: Option<(u32, u64, u32)>,
}

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) epoch: u64,
    pub(super) is_live: bool,
    heard: Time,
    applied: u64,
    is_failing: bool,
    /// The revision of its fence.
    fenced: u64,
}

impl Center {
    pub(super) fn new(count: u32, now: Time) -> Center {
        let nodes: Vec<u32> = (1..=count).collect();
        let broker = || Broker {
            epoch: 1,
            is_live: true,
            heard: now,
            applied: 0,
            is_failing: false,
            fenced: 0,
        };
        let mut center = Center {
            brokers: nodes.iter().map(|node| (*node, broker())).collect(),
            ..Center::default()
        };
        center.shard = Shard {
            id: Some(ShardId {
                group: 1,
                number: 0,
            }),
            replicas: nodes.clone(),
            isr: nodes,
            ..Shard::default()
        };
        center.set_leader(1);
        center
    }

    fn min_isr(&self) -> usize {
        self.brokers.len().min(2)
    }

    fn changed(&mut self) {
        self.revision += 1;
        self.shard.shard_epoch += 1;
    }

    fn set_leader(&mut self, node: u32) {
        self.shard.leader = node;
        self.shard.leader_node_epoch = self.brokers.get(&node).map_or(0, |broker| broker.epoch);
        self.shard.leader_epoch += 1;
        self.changed();
    }

    fn set_isr(&mut self, isr: Vec<u32>) {
        let commits = isr.len() >= self.min_isr();
        self.shard.elr.append(&mut self.shard.isr);
        self.shard
            .elr
            .retain(|node| !commits && !isr.contains(node));
        self.shard.isr = isr;
        self.changed();
    }

    pub(super) fn transfer(&mut self, to: u32) {
        let from = self.shard.leader;
        if from != 0 && from != to && self.shard.isr.contains(&to) {
            self.set_leader(0);
            self.handover = Some((from, self.revision, to));
        }
    }

    pub(super) fn fence(&mut self, node: u32) {
        self.set_isr(
            self.shard
                .isr
                .iter()
                .copied()
                .filter(|other| *other != node)
                .collect(),
        );
        if self.shard.leader == node {
            self.set_leader(0);
        }
        self.handover.take_if(|(from, ..)| *from == node);
        let broker = self.brokers.get_mut(&node).unwrap();
        broker.is_live = false;
        broker.fenced = self.revision;
    }

    /// Returns the broker's new epoch.
    pub(super) fn register(&mut self, node: u32, is_intact: bool) -> u64 {
        self.fence(node);
        self.shard.elr.retain(|other| is_intact || *other != node);
        self.brokers.get_mut(&node).unwrap().epoch = self.revision;
        self.revision
    }

    pub(super) fn hear(&mut self, node: u32, core: &Core, now: Time) {
        let broker = self.brokers.get_mut(&node).unwrap();
        broker.heard = now;
        broker.applied = core.applied_revision();
        broker.is_failing = core
            .shards()
            .any(|shard| core.condition(shard, "").0 == Condition::Failing);
        if !broker.is_live && broker.applied >= broker.fenced {
            broker.is_live = true;
            self.changed();
        }
        if let Some((.., LeaderReport::Isr(proposal))) = core.leader_report(&name())
            && proposal.shard_epoch == self.shard.shard_epoch
        {
            self.set_isr(proposal.members.iter().map(|member| member.node).collect());
        }
    }

    pub(super) fn step(&mut self, now: Time) {
        // Only one in each step, so a broker whose lease has ended can be elected.
        if let Some((node, _)) = self
            .brokers
            .iter()
            .find(|(_, broker)| broker.is_live && now > broker.heard + LEASE + STEP)
        {
            self.fence(*node);
        }
        let ended = self
            .handover
            .take_if(|(from, revision, _)| self.brokers[from].applied >= *revision);
        if self.shard.leader == 0 && self.handover.is_none() {
            let successor = ended
                .map(|(.., to)| to)
                .filter(|to| self.shard.isr.contains(to));
            let mut candidates = successor
                .iter()
                .chain(&self.shard.isr)
                .chain(&self.shard.elr)
                .copied();
            if let Some(node) = candidates.find(|node| self.brokers[node].is_live) {
                if self.shard.isr.is_empty() {
                    self.set_isr(vec![node]);
                }
                self.set_leader(node);
            }
        } else if self
            .brokers
            .get(&self.shard.leader)
            .is_some_and(|leader| leader.is_failing)
            && let Some(to) = self
                .shard
                .isr
                .iter()
                .find(|node| !self.brokers[node].is_failing)
        {
            self.transfer(*to);
        }
    }

    pub(super) fn assignment(&self, me: u32) -> Assignment {
        let others = self.brokers.iter().filter(|(node, _)| **node != me);
        let peers = others.map(|(node, broker)| {
            (
                *node,
                Peer {
                    epoch: broker.epoch,
                    address: node.to_string(),
                    is_live: broker.is_live,
                    is_stopping: false,
                    is_failsafe: true,
                    shares_address: false,
                },
            )
        });
        Assignment {
            record: record(),
            shard: self.shard.clone(),
            min_isr: self.min_isr(),
            enforced_min_isr: 0,
            replicas_wanted: self.brokers.len() as u32,
            leads: self.shard.leader == me,
            peers: peers.collect(),
        }
    }
}

pub(super) fn record() -> Record {
    Record {
        name: name(),
        group_id: 1,
        is_replicated: true,
        is_only_copy: false,
    }
}
