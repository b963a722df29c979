//! Going on with a copy that may lack acknowledged records, when no complete one is left. The copies say
//! what they have; the center chooses.

use super::{Answer, Edit};
use crate::command::{LogReport, Recovery};
use crate::entity::*;
use crate::mutation::planted;
use crate::reply::{Missing, Obstacle, Refusal};
use crate::state::State;

impl Edit<'_> {
    pub(super) fn recover(&mut self, recovery: &Recovery) -> Answer {
        let id = recovery.shard;
        let shard = self.check_shard_epoch(id, recovery.expected)?;
        let group = self.group(id.group)?;
        let leader = self.state.chosen(group, shard, recovery)?;
        let policy = group.policy.clone();
        Ok(self.edit_shard(id, |shard| {
            for slot in &mut shard.slots {
                slot.sync = InSync::No;
            }
            shard.recovering = true;
            shard.appoint(leader, &policy);
        }))
    }
}

impl State {
    /// What to ask for when copies of a shard without leader have said how far their logs go, and the policy of its
    /// group leaves the choice to the center. Reports that do not count, or not any more, are left out. `waited`: those
    /// who may know more had their time to answer. `None`: nothing is to be done, or not yet.
    pub fn recovery(&self, id: ShardId, reports: &[LogReport], waited: bool) -> Option<Recovery> {
        let (group, shard) = self.group(id.group).zip(self.shard(id))?;
        let recovery = Recovery {
            shard: id,
            expected: shard.shard_epoch,
            reports: self.that_count(id, reports),
            waited,
            approved: false,
        };
        // Who had everything last may have lost it since, and one that lagged behind have the most now.
        let all_answered = waited || self.silent_copy(id, reports).is_none();
        let is_due = all_answered && self.chosen(group, shard, &recovery).is_ok();
        is_due.then_some(recovery)
    }

    /// The replica that would lead if an administrator approved a recovery with these reports.
    ///
    /// # Errors
    /// Why the recovery would be refused.
    pub fn recovery_leader(&self, id: ShardId, reports: &[LogReport]) -> Result<NodeId, Refusal> {
        let found = self.group(id.group).zip(self.shard(id));
        let (group, shard) = found.ok_or(Refusal::Unknown(Missing::Shard(id)))?;
        let recovery = Recovery {
            shard: id,
            expected: shard.shard_epoch,
            reports: reports.to_vec(),
            waited: true,
            approved: true,
        };
        Ok(self.chosen(group, shard, &recovery)?.node)
    }

    /// The reports of copies that could lead now.
    pub fn that_count(&self, id: ShardId, reports: &[LogReport]) -> Vec<LogReport> {
        let Some((group, shard)) = self.group(id.group).zip(self.shard(id)) else {
            return Vec::new();
        };
        let counts = |report: &&LogReport| self.check_log(group.cluster, shard, report).is_ok();
        reports.iter().filter(counts).copied().collect()
    }

    /// A copy that could lead now and has not said how far it goes.
    pub fn silent_copy(&self, id: ShardId, reports: &[LogReport]) -> Option<NodeId> {
        let (group, shard) = self.group(id.group).zip(self.shard(id))?;
        let cluster = group.cluster;
        let could_lead = |node: NodeId| {
            let known = self.node(NodeKey { cluster, node })?;
            let report = LogReport {
                node,
                node_epoch: known.epoch,
                last_epoch: 0,
                end: 0,
            };
            self.check_log(cluster, shard, &report).ok()
        };
        let has_answered = |node: NodeId| {
            let mut counting = self.that_count(id, reports).into_iter();
            counting.any(|report| report.node == node)
        };
        let mut copies = shard.replicas();
        copies.find(|node| could_lead(*node).is_some() && !has_answered(*node))
    }

    /// Who leads by what the copies say.
    fn chosen(&self, group: &Group, shard: &Shard, recovery: &Recovery) -> Result<Leader, Refusal> {
        if shard.leader.is_some() || self.revived(recovery.shard, shard).is_some() {
            return Err(Refusal::NotLost);
        }
        let has_answered =
            |node: &NodeId| recovery.reports.iter().any(|report| report.node == *node);
        let allowed = match group.policy.unclean {
            // No replica can have more than the best of all.
            _ if shard.is_unverified() && shard.replicas().all(|it| has_answered(&it)) => true,
            Unclean::Never => false,
            Unclean::Ask => recovery.approved,
            Unclean::Allow => true,
        };
        if !allowed {
            return Err(Refusal::UncleanForbidden(group.policy.unclean));
        }
        for report in &recovery.reports {
            self.check_log(group.cluster, shard, report)?;
        }
        if let Some(missing) = shard
            .last_known_isr()
            .find(|node| !has_answered(node) && !recovery.waited)
        {
            return Err(Refusal::ReportMissing(missing));
        }
        // In order of preference; of equals, the first.
        let best = shard.slots().iter().rev();
        let best = best.filter_map(|slot| {
            recovery
                .reports
                .iter()
                .find(|report| report.node == slot.node)
        });
        let winner = best
            .max_by_key(|report| rank(report))
            .ok_or_else(|| Refusal::Invalid("no copy has answered".to_owned()))?;
        Ok(Leader {
            node: winner.node,
            epoch: winner.node_epoch,
        })
    }

    /// Whether a copy can lead that says how far it goes.
    fn check_log(
        &self,
        cluster: ClusterId,
        shard: &Shard,
        report: &LogReport,
    ) -> Result<(), Refusal> {
        let node = report.node;
        let known = self.node(NodeKey { cluster, node });
        let known = known.ok_or(Refusal::Unknown(Missing::Node(node)))?;
        let obstacle = if shard
            .slot(node)
            .is_none_or(|slot| slot.role == Role::Learner)
        {
            Obstacle::NoCopy
        } else if known.epoch != report.node_epoch && !planted!(NodeEpochUnchecked) {
            Obstacle::StaleEpoch
        } else if known.liveness != Liveness::Serving {
            Obstacle::NotServing
        } else if known.stopping {
            Obstacle::Stopping
        } else {
            return Ok(());
        };
        Err(Refusal::Node { node, obstacle })
    }
}

/// What decides between logs: a later epoch overrules any number of older records.
fn rank(report: &LogReport) -> (u64, u64) {
    if planted!(LongestLogWins) {
        return (report.end, report.last_epoch);
    }
    (report.last_epoch, report.end)
}
