//! Applies commands, the only way the placement state changes. Every decision is made here, against the state at the
//! command's position in the log, so a command built from an older state cannot undo newer changes.

mod address;
pub(crate) mod advance;
mod broker;
mod cluster;
pub(crate) mod consumers;
mod elastic;
pub(crate) mod election;
pub(crate) mod group;
mod identity;
mod offsets;
mod operator;
mod plan;
mod pool;
mod recovery;
mod replica;
mod restored;
mod scheduling;
mod settings;

use crate::command::{Command, Session};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Missing, Outcome, Rejection, Reply};
use crate::state::State;
use mutants::mutant;
use std::collections::BTreeSet;

type ApplyResult = Result<Reply, Rejection>;

impl State {
    /// Applies a command. `index` is its log index and `time` the timestamp set by the Raft leader; neither may be a
    /// local value. If `time` goes backwards, placement time stands still.
    pub fn apply(&mut self, index: u64, time: Millis, command: Command) -> Outcome {
        let mut edit = Edit {
            revision: index.max(self.counters.revision + 1),
            now: time.max(self.counters.time),
            state: self,
            touched: Vec::new(),
            removed_replicas: Vec::new(),
            layout_changed: BTreeSet::new(),
            brokers_changed: BTreeSet::new(),
        };
        let reply = edit.run(command).unwrap_or_else(Reply::Refused);
        edit.remove_stale_addresses();
        let removed_replicas = std::mem::take(&mut edit.removed_replicas);
        Outcome {
            reply,
            changes: edit.finish(),
            removed_replicas,
        }
    }
}

/// The state during one command, with the changes made so far.
struct Edit<'a> {
    state: &'a mut State,
    /// Revision that the command gets if it changes anything.
    revision: u64,
    now: Millis,
    /// Keys of the changed records; unsorted, with duplicates.
    touched: Vec<Key>,
    /// See [`Outcome::removed_replicas`].
    removed_replicas: Vec<(ShardId, BrokerId)>,
    /// Clusters whose layout changed.
    layout_changed: BTreeSet<ClusterId>,
    /// Clusters in which a broker changed, which cancels their automatic rebalance.
    brokers_changed: BTreeSet<ClusterId>,
}

impl Edit<'_> {
    fn run(&mut self, command: Command) -> ApplyResult {
        self.check_growth(&command)?;
        match command {
            Command::CreateCluster { name, kind } => self.create_cluster(name, kind),
            Command::SetLimits { cluster, limits } => self.set_limits(cluster, limits),
            Command::SetConfig(change) => self.set_config(change),
            Command::RegisterBroker(registration) => self.register(registration),
            Command::ServeBroker(session) => self.serve(session),
            Command::FenceBroker(session) => self.fence(session),
            Command::RequestShutdown(session) => self.request_shutdown(session),
            Command::Unregister { node, force } => self.unregister(node, force),
            Command::Forget(session) => self.forget(session),
            Command::Cordon { node, on } => self.cordon(node, on),
            Command::Drain { node, on } => self.mark(node, |node| node.draining = on),
            Command::Maintenance { node, until } => self.maintain(node, until),
            Command::ExpireMaintenance { node } => self.expire_maintenance(node),
            Command::DescribeBroker(description) => self.describe(description),
            Command::CreateGroup(group) => self.create_group(group),
            Command::UpdateGroup(change) => self.update_group(change),
            Command::DeleteGroup { group } => self.delete_unless(group, |it| it.stored.is_some()),
            Command::DeleteStored(group, idle_since) => self.delete_unless(group, |it| {
                idle_since.is_some_and(|time| time != it.idle_since())
            }),
            Command::ElectBatch { node, after } => self.elect_batch(node, after),
            Command::ShrinkBatch { node, after } => self.shrink_batch(node, after),
            Command::Elect { shards } => self.elect(&shards),
            Command::ReportIsr(report) => self.report_isr(&report),
            Command::ReplaceIsr(report) => self.replace_isr(&report),
            Command::ReportReplica(report) => self.report_replica(&report),
            Command::TransferLeader {
                shard,
                to,
                expected,
            } => self.transfer(shard, to, expected),
            Command::ApproveUnclean(recovery) => self.recover(&recovery),
            Command::Recovered {
                leader,
                shard,
                leader_epoch,
            } => {
                self.check_leader(leader, shard, leader_epoch)?;
                Ok(self.edit_shard(shard, |shard| shard.recovering = false))
            }
            Command::StartMove(request) => self.start(&request).map(Reply::Operator),
            Command::StepOperator { operator, expected } => self.step(operator, expected),
            Command::CancelOperator { operator, reason } => self.cancel(operator, reason),
            Command::ExpireOperator { operator } => self.expire(operator),
            Command::StorePlan(plan) => self.store_plan(plan),
            Command::ApprovePlan { plan } => self.approve_plan(plan),
            Command::AdvancePlan { plan } => self.advance_plan(plan),
            Command::CancelPlan { plan } => self.cancel_plan(plan),
            Command::SetBalance { cluster, balance } => self.set_balance(cluster, balance),
            Command::Rebalance(plan) => self.rebalance(plan),
            Command::FinishHandovers {
                from,
                revision,
                only,
            } => {
                let is_stopped = |id: &ShardId| only.as_ref().is_none_or(|only| only.contains(id));
                Ok(self.finish_handovers(from, revision, is_stopped))
            }
            Command::IdentifyCluster { cluster, uuid } => self.identify_cluster(cluster, uuid),
            Command::DeleteCluster { cluster, force } => self.delete_cluster(cluster, force),
            Command::MarkRestored => Ok(self.mark_restored()),
            Command::ClaimReplicas { session, shards } => self.claim_replicas(session, &shards),
            Command::SetLoadSettings(cluster, change) => self.set_load_settings(cluster, &change),
            Command::StartLoadBalancing(cluster) => self.start_load_balancing(cluster),
            Command::NoteMemory(cluster) => self.note_memory(cluster),
            Command::SetWatermark(node, watermark) => self.set_watermark(node, watermark),
            Command::StoreLoadPlan(plan) => self.store_load_plan(*plan),
            Command::PublishAddresses {
                session,
                sequence,
                addresses,
            } => self.publish_addresses(session, sequence, addresses),
            Command::SetSuspicion(node, verdict) => self.set_suspicion(node, verdict),
            Command::MarkAsynchronous(session) => self.mark_asynchronous(session),
            Command::ChooseLeaders(choices) => self.choose_leaders(&choices),
            Command::EnforceCaps(cluster) => self.enforce_caps(cluster),
            Command::JoinConsumers(consumer) => self.join_consumers(consumer),
            Command::CommitOffset(commit) => self.commit_offset(&commit),
            Command::SeekOffset(commit) => self.seek_offset(&commit),
            Command::SetConsumption(group, change) => self.set_consumption(group, change),
            Command::ResetOffsets(group, offsets) => self.reset_offsets(group, offsets),
            Command::StoreOffsets(batch) => self.store_offsets(batch),
            Command::Reshard(group, change, broker) => self.reshard(group, change, broker),
            Command::Seal(report) => self.seal(&report),
            Command::Reopen(shard, since) => self.reopen(shard, since),
            Command::DeleteShard(shard, broker) => self.delete_shard(shard, broker),
            Command::NoteObstacle(shard, obstacle) => self.note_obstacle(shard, obstacle),
            Command::KeepPlans(cluster) => self.keep_plans(cluster),
            Command::Preempt(shard, expected) => self.preempt(shard, expected),
        }
    }

    /// Returns the changed keys, and advances the revision if there are any.
    fn finish(mut self) -> Vec<Key> {
        // Commits are frequent, and a revision would wake the controller and every watcher.
        if self.touched.iter().all(|key| matches!(key, Key::Offset(_))) {
            self.touched.sort_unstable();
            return self.touched;
        }
        self.state.counters.revision = self.revision;
        self.state.counters.time = self.now;
        self.touched.push(Key::Counters);
        for id in std::mem::take(&mut self.brokers_changed) {
            self.layout_changed.insert(id);
            self.cancel_automatic_plan(id);
            if let Some(cluster) = self.state.clusters.get_mut(&id)
                && cluster.plans_valid_from > 0
            {
                cluster.plans_valid_from = self.revision;
            }
        }
        for id in self.layout_changed {
            if let Some(cluster) = self.state.clusters.get_mut(&id) {
                cluster.layout = self.revision;
                self.touched.push(Key::Cluster(id));
            }
        }
        self.touched.sort_unstable();
        self.touched.dedup();
        self.touched
    }

    /// Modifies a shard, and bumps its epochs if it changed.
    fn edit_shard(&mut self, id: ShardId, change: impl FnOnce(&mut Shard)) -> Reply {
        let Some(shard) = self.state.shard(id) else {
            return Reply::Refused(Rejection::Unknown(Missing::Shard(id)));
        };
        let mut shard = shard.clone();
        change(&mut shard);
        self.put_shard(id, shard);
        self.epochs(id)
    }

    /// Stores a new version of a shard and bumps its epochs. Call it at most once per command and shard, so that no
    /// epoch overtakes the revision; the epochs of later shards rely on that to be greater.
    fn put_shard(&mut self, id: ShardId, mut shard: Shard) {
        let Some((group, old)) = self.state.group(id.group).zip(self.state.shard(id)) else {
            return;
        };
        if shard == *old {
            return;
        }
        let lacks = |shard: &Shard, slot: &&Slot| shard.slot(slot.node).is_none();
        let gone = old.slots().iter().filter(|slot| lacks(&shard, slot));
        let removed_replicas = self.removed_replicas.len();
        self.removed_replicas
            .extend(gone.map(|slot| (id, slot.node)));
        let gone = self.removed_replicas.len() > removed_replicas;
        let come = shard.slots().iter().any(|slot| lacks(old, &slot));
        let ends_handover = old.handover.is_some() && shard.handover.is_none();
        if shard.leader != old.leader && !ends_handover {
            shard.handover = self.handover(group, old, shard.leader);
        }
        if gone || shard.acting_leader() != old.acting_leader() && !mutant!(LeaderEpochKept) {
            shard.leader_epoch += 1;
        }
        shard.shard_epoch += 1;
        if gone || come {
            self.layout_changed.insert(group.cluster);
        }
        self.touched.push(Key::Shard(id));
        self.state.replace_shard(id, shard);
    }

    /// The handover that a shard's next leader must wait for. A fenced leader's lease has expired, so it needs one only
    /// to compare logs.
    fn handover(&self, group: &Group, old: &Shard, next: Option<Leader>) -> Option<Box<Handover>> {
        let cluster = group.cluster;
        let broker = |Leader { node, .. }| self.state.broker(BrokerKey { cluster, node });
        let deposed = old.leader.and_then(broker);
        let is_asynchronous =
            |broker: Option<&Broker>| broker.is_some_and(|broker| broker.is_asynchronous);
        let compares_logs = next.is_some()
            && !group.options.is_assignment()
            && (old.compares_logs()
                || is_asynchronous(deposed)
                || is_asynchronous(next.and_then(broker)));
        let may_act = deposed.is_some_and(|broker| broker.liveness != Liveness::Fenced);
        let (from, revision) = match &old.handover {
            Some(pending) => (pending.from, pending.revision),
            None if (may_act || compares_logs) && !mutant!(LeadsUnheard) => {
                (old.leader?, self.revision)
            }
            None => return None,
        };
        (next != Some(from)).then(|| {
            Box::new(Handover {
                from,
                revision,
                compares_logs,
            })
        })
    }

    fn epochs(&self, id: ShardId) -> Reply {
        let epochs = self
            .state
            .shard(id)
            .map(|shard| (shard.leader_epoch, shard.shard_epoch));
        let (leader_epoch, shard_epoch) = epochs.unwrap_or_default();
        Reply::Shard {
            leader_epoch,
            shard_epoch,
        }
    }

    /// Modifies a broker, and records the change if there is one.
    fn edit_broker(&mut self, key: BrokerKey, change: impl FnOnce(&mut Broker)) {
        let Some(entry) = self.state.nodes.get_mut(&key) else {
            return;
        };
        let old = entry.node.clone();
        change(&mut entry.node);
        if entry.node != old {
            self.touched.push(Key::Broker(key));
            self.brokers_changed.insert(key.cluster);
        }
    }

    fn cluster(&self, id: ClusterId) -> Result<&Cluster, Rejection> {
        self.state
            .cluster(id)
            .ok_or(Rejection::Unknown(Missing::Cluster(id)))
    }

    fn broker(&self, key: BrokerKey) -> Result<&Broker, Rejection> {
        self.state
            .broker(key)
            .ok_or(Rejection::Unknown(Missing::Broker(key.node)))
    }

    fn group(&self, id: GroupId) -> Result<&Group, Rejection> {
        self.state
            .group(id)
            .ok_or(Rejection::Unknown(Missing::Group(id)))
    }

    fn shard(&self, id: ShardId) -> Result<&Shard, Rejection> {
        self.state
            .shard(id)
            .ok_or(Rejection::Unknown(Missing::Shard(id)))
    }

    /// Returns the broker of a session, or rejects the command if the epoch is not current.
    fn session(&self, session: Session) -> Result<&Broker, Rejection> {
        let node = self.broker(session.node)?;
        if session.epoch > node.epoch {
            return Err(Rejection::EpochAhead {
                claimed: session.epoch,
                current: node.epoch,
            });
        }
        if session.epoch < node.epoch && !mutant!(BrokerEpochUnchecked) {
            return Err(Rejection::StaleBrokerEpoch {
                node: node.id,
                current: node.epoch,
            });
        }
        Ok(node)
    }

    fn check_shard_epoch(&self, id: ShardId, claimed: u64) -> Result<&Shard, Rejection> {
        let shard = self.shard(id)?;
        let current = shard.shard_epoch;
        if claimed > current {
            return Err(Rejection::EpochAhead { claimed, current });
        }
        if claimed < current && !mutant!(ShardEpochUnchecked) {
            return Err(Rejection::StaleShardEpoch { current });
        }
        Ok(shard)
    }
}
