//! What the center and the driver learn of one replica. Nothing here changes it.

use placement_client::broker::CopyProgress;
use placement_client::cluster::ShardLogEnd;

use super::{Replica, Role};
use crate::ShardId;
use crate::cause::MachineFault;
use crate::core::condition::{Condition, Fault, Warning};
use crate::core::context::Context;
use crate::core::key::key;
use crate::core::leader::Loss;
use crate::core::node::known_groups::KnownGroups;

impl Replica {
    /// The condition to report; `None` if the ISR says everything, as it does for a follower without a fault.
    ///
    /// The first replica that works and has no warning of its own takes `broker_warning`. `is_isolated` says whether
    /// the links to all followers of this broker are broken.
    pub(crate) fn condition(
        &self,
        broker_warning: &mut Option<Warning>,
        is_isolated: bool,
        names: &KnownGroups,
        context: &Context,
    ) -> Option<Condition> {
        if let Some(fault) = self.fault(is_isolated, context) {
            return Some(Condition::Failing(fault));
        }
        if self.copy_progress(context).is_some() {
            return Some(Condition::Copying);
        }
        if self.machine.is_rebuilding(self.log.bounds()) {
            return Some(Condition::Rebuilding);
        }
        if !self.assignment.is_in_isr(context.me.node) {
            // A broker among outdated ones is in no ISR, and only it knows why.
            let is_cause = |warning: &mut Warning| matches!(warning, Warning::OutdatedPeer { .. });
            return broker_warning.take_if(is_cause).map(Condition::Warning);
        }
        let leader = self.leader();
        if leader.is_some_and(|leader| leader.needs_surplus(&self.assignment, &self.log)) {
            return Some(Condition::Verifying);
        }
        let compaction = || {
            let fault = self.compaction_fault(context)?;
            let shard = self.name(names);
            Some(Warning::Compaction { shard, fault })
        };
        // A fault of compaction can be in every shard, and must not hide one of the whole broker.
        match self
            .warning(names, context)
            .or_else(|| broker_warning.take())
            .or_else(compaction)
        {
            Some(warning) => Some(Condition::Warning(warning)),
            None => leader.map(|_| Condition::Ready),
        }
    }

    /// Why the center should move this replica's leadership or replace the replica, if it should.
    fn fault(&self, is_isolated: bool, context: &Context) -> Option<Fault> {
        if let Some(cause) = self.log.failure() {
            return Some(Fault::Log(cause.clone()));
        }
        if let Some(cause) = self.log.lasting_corruption(context.now_ms)
            && !self.has_lost_records(context)
        {
            return Some(Fault::Corrupt(cause.clone()));
        }
        if let Some(cause) = self.log.noted_version_fault(context) {
            return Some(Fault::Machine(cause));
        }
        let Some(leader) = self.leader() else {
            return self.machine.failure().map(Fault::Machine);
        };
        if let Some(cause) = self.machine.failure_as_leader(self.log.bounds()) {
            return Some(Fault::Machine(cause));
        }
        if let Some(node) =
            leader.possible_holder(&self.assignment, &self.log, &self.machine, context)
        {
            return Some(Fault::Machine(MachineFault::EmptyLog { node }));
        }
        if context.reads.stuck.contains(&key(self.log.id())) && self.assignment.shard.isr.len() > 1
        {
            return Some(Fault::ReadStuck);
        }
        // The center finds the other isolated leaders by their shrinking ISRs.
        let needs_successor =
            is_isolated && leader.keeps_unresponsive_followers(&self.assignment, &self.log);
        needs_successor.then_some(Fault::Isolated)
    }

    /// The shard, as `GROUP/NUMBER`.
    fn name(&self, names: &KnownGroups) -> String {
        let ShardId { group, number } = self.log.id();
        match names.name(group) {
            Some(name) => format!("{name}/{number}"),
            None => format!("#{group}/{number}"),
        }
    }

    /// The replica's own warning, if any.
    fn warning(&self, names: &KnownGroups, context: &Context) -> Option<Warning> {
        if context.reads.stuck.contains(&key(self.log.id())) {
            return Some(Warning::ReadStuck);
        }
        if let Some(cause) = self.log.lasting_corruption(context.now_ms)
            && self.has_lost_records(context)
            && let Some(leader) = self.leader()
        {
            let cause = cause.clone();
            return Some(match leader.loss(&self.assignment, &self.log, context) {
                Loss::None => Warning::LostRecords(cause),
                Loss::MayBeOn(node) => Warning::UnsuppliedKeys { cause, node },
                Loss::Certain(offsets) => Warning::LostKeys {
                    cause,
                    command: offsets.command(&self.name(names)),
                },
            });
        }
        self.leader()
            .and_then(|leader| leader.excluded_follower(&self.assignment, &self.log, context))
            .map(Warning::ExcludedFollower)
            .or_else(|| self.machine.warning(self.log.bounds()))
    }

    /// Whether this replica leads, and has corrupt records that no other replica supplies.
    pub(super) fn has_lost_records(&self, context: &Context) -> bool {
        self.leader()
            .is_some_and(|leader| leader.has_lost_records(&self.assignment, &self.log, context))
    }

    /// The progress of the copy; `None` unless this is a learner whose leader sends updates.
    pub(crate) fn copy_progress(&self, context: &Context) -> Option<CopyProgress> {
        let Role::Follower(follower) = &self.role else {
            return None;
        };
        follower.copy_progress(&self.assignment, &self.log, context)
    }

    /// An estimate of the bytes that the shard's copy from or to this replica still needs.
    pub(crate) fn uncopied_bytes(&self, context: &Context) -> u64 {
        match &self.role {
            Role::Leader(leader) => leader.uncopied_bytes(&self.assignment, &self.log, context),
            Role::Follower(follower) => follower.uncopied_bytes(&self.log, context),
            Role::Unassigned | Role::Idle => 0,
        }
    }

    /// The end of the log, for the center.
    pub(crate) fn log_end(&self) -> ShardLogEnd {
        ShardLogEnd {
            shard: Some(self.log.id()),
            leader_epoch: self.assignment.shard.leader_epoch,
            last_epoch: self.log.tip().epoch,
            end: self.log.end(),
        }
    }

    /// The end with which the replica stands for election, if its shard has no leader. A record that could still be
    /// lost must not decide an election, and a log without its snapshot counts as empty.
    pub(crate) fn candidacy(&self) -> Option<ShardLogEnd> {
        if !self.is_assigned()
            || self.assignment.shard.leader != 0
            || !self.log.is_synced()
            || self.log.is_installing()
        {
            return None;
        }
        let mut log_end = self.log_end();
        if self.machine.lacks_snapshot(self.log.bounds()) {
            (log_end.last_epoch, log_end.end) = (0, 0);
        }
        Some(log_end)
    }

    /// Whether an append, here or on the leader, may still be waiting for this replica.
    pub(crate) fn is_awaited(&self) -> bool {
        let is_needed = self.assignment.handover.is_some() || self.assignment.is_below_min_isr();
        let is_behind = !self.log.is_synced()
            || matches!(&self.role, Role::Follower(follower) if follower.is_behind(&self.log));
        !self.pending.is_empty() || is_needed && is_behind && !self.log.is_failing()
    }
}
