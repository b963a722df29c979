//! The logs of the replicas. A leader appends one record per tick, and keeps its ISR as a broker does.

use super::world::{Fault, World};
use placement_model::entity::*;
use placement_model::unlogged::offsets::LogEnd;
use placement_model::{Command, IsrReport, ReplicaReport};
use std::collections::BTreeMap;

/// The default `lag_ms` of the agent and of the example broker.
const LAG_MS: Millis = 10_000;

/// Each leader epoch that has records, with the offset after its last one.
#[derive(Clone, Debug, Default)]
pub(super) struct Log(Vec<(u64, u64)>);

#[derive(Debug, Default)]
pub(super) struct Replica {
    pub(super) log: Log,
    /// It has its records, but reports the position 0, as Redis does with an append-only file.
    pub(super) has_forgotten_position: bool,
    fetched: Millis,
}

#[derive(Debug, Default)]
pub(super) struct Replication {
    pub(super) replicas: BTreeMap<BrokerId, Replica>,
    /// What every in-sync replica has had.
    pub(super) committed: Log,
    /// The leader epoch that has run last, and since when.
    led: (u64, Millis),
}

impl Log {
    pub(super) fn last(&self) -> (u64, u64) {
        self.0.last().copied().unwrap_or_default()
    }

    pub(super) fn end(&self) -> u64 {
        self.last().1
    }

    /// The number of records that both have.
    pub(super) fn shared(&self, other: &Log) -> u64 {
        let epochs = self
            .0
            .iter()
            .zip(&other.0)
            .take_while(|(own, other)| own.0 == other.0);
        epochs.last().map_or(0, |(own, other)| own.1.min(other.1))
    }

    fn append(&mut self, epoch: u64) {
        let end = self.end() + 1;
        self.0.pop_if(|last| last.0 == epoch);
        self.0.push((epoch, end));
    }

    fn copy(&mut self, source: &Log, end: u64) {
        self.0.clear();
        for (epoch, last) in &source.0 {
            if self.end() < end {
                self.0.push((*epoch, end.min(*last)));
            }
        }
    }
}

impl World {
    fn can_fetch(&self, leader: BrokerId, follower: BrokerId) -> bool {
        let source = &self.hosts[&leader];
        let target = &self.hosts[&follower];
        source.runs()
            && target.runs()
            && !matches!(source.fault, Some(Fault::Firewalled | Fault::Isolated))
            && target.fault != Some(Fault::Slow)
            && !self.cuts.contains(&(leader, follower))
    }

    /// Runs a shard for one tick. Returns whether a client can have a write confirmed.
    pub(super) fn replicate(&mut self, id: ShardId) -> bool {
        let shard = self.state().shard(id).expect("a shard").clone();
        let leader = shard.acting_leader().filter(|leader| {
            let host = &self.hosts[&leader.node];
            host.runs()
                && self.now() < host.leased_until
                && self.broker(leader.node).epoch == leader.epoch
        });
        if self.state().options(id.group).is_assignment() {
            return leader.is_some();
        }
        let mut data = std::mem::take(self.shards.entry(id).or_default());
        data.replicas.retain(|node, _| shard.slot(*node).is_some());
        shard
            .slots()
            .iter()
            .for_each(|slot| _ = data.replicas.entry(slot.node).or_default());
        let commits = leader.is_some_and(|leader| self.lead(id, &shard, leader.node, &mut data));
        if shard.acting_leader().is_none() {
            self.await_leader(id, &shard, &mut data);
        }
        self.shards.insert(id, data);
        commits
    }

    fn fetch(&self, leader: BrokerId, data: &mut Replication) -> Log {
        let source = data.replicas[&leader].log.clone();
        for (node, replica) in data
            .replicas
            .iter_mut()
            .filter(|(node, _)| self.can_fetch(leader, **node))
        {
            let trailing = source.end().saturating_sub(self.hosts[node].lag);
            // Under steady writes it stays behind by its lag. Otherwise it gains a record per tick.
            let is_written = data.led.0 == source.last().0;
            let end = trailing
                .max(replica.log.shared(&source) + u64::from(!is_written))
                .max(data.committed.end());
            replica.log.copy(&source, end);
            replica.fetched = self.now();
            replica.has_forgotten_position = false;
        }
        source
    }

    fn lead(&mut self, id: ShardId, shard: &Shard, node: BrokerId, data: &mut Replication) -> bool {
        let leader = self.session(node);
        let leader_epoch = shard.leader_epoch;
        if shard.recovering {
            self.apply(Command::Recovered {
                leader,
                shard: id,
                leader_epoch,
            });
            return false;
        }
        let now = self.now();
        if data.led.0 != leader_epoch {
            data.led = (leader_epoch, now);
        }
        let own = data.replicas.entry(node).or_default();
        own.log.append(leader_epoch);
        own.fetched = now;
        own.has_forgotten_position = false;
        let log = self.fetch(node, data);
        let min_isr = self
            .state()
            .group(id.group)
            .expect("a group")
            .policy
            .min_isr;
        let commits = shard.isr().count() >= min_isr.into()
            && shard
                .isr()
                .all(|member| data.replicas[&member].fetched == now)
            && self.hosts[&node].fault != Some(Fault::Firewalled);
        let belongs = |slot: &&Slot| match (slot.sync, data.replicas[&slot.node].fetched) {
            (InSync::Yes, fetched) => now < fetched.max(data.led.1) + LAG_MS,
            (_, fetched) => fetched == now && self.broker(slot.node).may_follow(),
        };
        let members = || shard.slots().iter().filter(belongs);
        if commits {
            let replicated = members()
                .map(|slot| data.replicas[&slot.node].log.end())
                .min();
            data.committed.copy(&log, replicated.unwrap_or(0));
        }
        if let Some(Slot { node: replica, .. }) =
            members().find(|slot| slot.role == Role::Learner).copied()
        {
            let replica_epoch = self.broker(replica).epoch;
            self.apply(Command::ReportReplica(ReplicaReport {
                leader,
                shard: id,
                leader_epoch,
                replica,
                replica_epoch,
            }));
        } else if members().map(|slot| slot.node).ne(shard.isr()) {
            let isr = members()
                .map(|slot| (slot.node, self.broker(slot.node).epoch))
                .collect();
            self.apply(Command::ReportIsr(IsrReport {
                leader,
                shard: id,
                leader_epoch,
                shard_epoch: shard.shard_epoch,
                isr,
            }));
        }
        commits
    }

    fn await_leader(&self, id: ShardId, shard: &Shard, data: &mut Replication) {
        data.led = (0, 0);
        if let Some(from) = shard.handover.as_ref().map(|handover| handover.from)
            && shard.compares_logs()
            && self.broker(from.node).epoch == from.epoch
            && shard.slot(from.node).is_some()
        {
            self.fetch(from.node, data);
        }
        for (node, replica) in data
            .replicas
            .iter()
            .filter(|(node, _)| self.hosts[node].runs())
        {
            let (last_epoch, end) = replica.log.last();
            let end = if replica.has_forgotten_position {
                0
            } else {
                end
            };
            let log = LogEnd {
                shard: id,
                leader_epoch: shard.leader_epoch,
                last_epoch,
                end,
            };
            self.core
                .record_log_ends(self.session(*node), &[log])
                .expect("it leads");
        }
    }
}
