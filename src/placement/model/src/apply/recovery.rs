//! Unclean leader election: when no in-sync or eligible replica is left, the replicas report their log ends and the
//! center elects the most complete one, possibly losing acknowledged records.

use super::{ApplyResult, Edit};
use crate::command::{LogReport, Recovery};
use crate::entity::*;
use crate::reply::{Constraint, Missing, Rejection};
use crate::state::State;
use mutants::mutant;

impl Edit<'_> {
    pub(super) fn recover(&mut self, recovery: &Recovery) -> ApplyResult {
        let id = recovery.shard;
        let shard = self.check_shard_epoch(id, recovery.expected)?;
        let group = self.group(id.group)?;
        let leader = self.state.choose_unclean_leader(group, shard, recovery)?;
        let policy = group.policy.clone();
        // The consumers of a sealed shard follow when its leader lowers the end, so that it stays finished.
        let is_sealed = self.state.lineage(id).is_some_and(Lineage::is_sealed);
        let mut logs = recovery.reports.iter();
        if !is_sealed && let Some(log) = logs.find(|report| report.node == leader.node) {
            self.rewind_consumers(id, log.end);
        }
        Ok(self.edit_shard(id, |shard| {
            for slot in &mut shard.slots {
                slot.sync = InSync::No;
            }
            shard.recovering = true;
            shard.set_leader(leader, &policy);
        }))
    }
}

impl State {
    /// Returns the unclean election to propose for a leaderless shard, if one is due and the group's policy allows it
    /// without approval. Invalid and stale reports are ignored. `waited` means that the wait for missing reports has
    /// timed out.
    pub fn recovery(&self, id: ShardId, reports: &[LogReport], waited: bool) -> Option<Recovery> {
        let (group, shard) = self.group(id.group).zip(self.shard(id))?;
        let recovery = Recovery {
            shard: id,
            expected: shard.shard_epoch,
            reports: self.contenders(id, &self.valid_reports(id, reports)),
            waited,
            approved: false,
        };
        // Wait for all replicas: the last in-sync one may have lost data, leaving a lagging one the most complete.
        let all_answered = waited || self.unreported_replica(id, reports).is_none();
        let is_due = all_answered && self.choose_unclean_leader(group, shard, &recovery).is_ok();
        is_due.then_some(recovery)
    }

    /// The replica that would lead if an administrator approved a recovery with these reports.
    ///
    /// # Errors
    /// Why the recovery would be refused.
    pub fn recovery_leader(
        &self,
        id: ShardId,
        reports: &[LogReport],
    ) -> Result<BrokerId, Rejection> {
        let found = self.group(id.group).zip(self.shard(id));
        let (group, shard) = found.ok_or(Rejection::Unknown(Missing::Shard(id)))?;
        let recovery = Recovery {
            shard: id,
            expected: shard.shard_epoch,
            reports: self.contenders(id, reports),
            waited: true,
            approved: true,
        };
        Ok(self.choose_unclean_leader(group, shard, &recovery)?.node)
    }

    /// Filters the reports to those from replicas that could lead now.
    pub fn valid_reports(&self, id: ShardId, reports: &[LogReport]) -> Vec<LogReport> {
        let Some((group, shard)) = self.group(id.group).zip(self.shard(id)) else {
            return Vec::new();
        };
        let counts = |report: &&LogReport| self.check_log(group.cluster, shard, report).is_ok();
        reports.iter().filter(counts).copied().collect()
    }

    /// Finds a replica that could lead now but has not reported its log end.
    pub fn unreported_replica(&self, id: ShardId, reports: &[LogReport]) -> Option<BrokerId> {
        let (group, shard) = self.group(id.group).zip(self.shard(id))?;
        let cluster = group.cluster;
        let could_lead = |node: BrokerId| {
            let known = self.broker(BrokerKey { cluster, node })?;
            let report = LogReport {
                node,
                node_epoch: known.epoch,
                last_epoch: 0,
                end: 0,
            };
            self.check_log(cluster, shard, &report).ok()
        };
        let has_answered = |node: BrokerId| {
            let mut counting = self.valid_reports(id, reports).into_iter();
            counting.any(|report| report.node == node)
        };
        let mut replicas = shard.replicas();
        replicas.find(|node| could_lead(*node).is_some() && !has_answered(*node))
    }

    /// Picks the leader from the reports, or rejects the recovery.
    fn choose_unclean_leader(
        &self,
        group: &Group,
        shard: &Shard,
        recovery: &Recovery,
    ) -> Result<Leader, Rejection> {
        if self.options(group.id).is_assignment() {
            let reason =
                "a shard of an assignment group has no log; it needs a broker that may own it";
            return Err(Rejection::Waiting(reason.to_owned()));
        }
        if shard.leader.is_some() || self.after_elr_election(recovery.shard, shard).is_some() {
            return Err(Rejection::NotLost);
        }
        let has_answered =
            |node: &BrokerId| recovery.reports.iter().any(|report| report.node == *node);
        let allowed = match group.policy.unclean {
            // Every replica has reported, so electing the best one loses nothing.
            _ if shard.is_unverified() && shard.replicas().all(|it| has_answered(&it)) => true,
            Unclean::Never => false,
            Unclean::Ask => recovery.approved,
            Unclean::Allow => true,
        };
        if !allowed {
            return Err(Rejection::UncleanForbidden(group.policy.unclean));
        }
        for report in &recovery.reports {
            self.check_log(group.cluster, shard, report)?;
        }
        if let Some(missing) = shard
            .last_known_isr()
            .find(|node| !has_answered(node) && !recovery.waited)
        {
            return Err(Rejection::ReportMissing(missing));
        }
        // Reversed because `max_by_key` returns the last maximum: ties go to the preferred replica.
        let best = shard.slots().iter().rev();
        let best = best.filter_map(|slot| {
            recovery
                .reports
                .iter()
                .find(|report| report.node == slot.node)
        });
        let winner = best
            .max_by_key(|report| rank(report))
            .ok_or_else(|| Rejection::Invalid("no replica has reported its log".to_owned()))?;
        Ok(Leader {
            node: winner.node,
            epoch: winner.node_epoch,
        })
    }

    /// Checks that the reporting replica could lead.
    fn check_log(
        &self,
        cluster: ClusterId,
        shard: &Shard,
        report: &LogReport,
    ) -> Result<(), Rejection> {
        let node = report.node;
        let known = self.broker(BrokerKey { cluster, node });
        let known = known.ok_or(Rejection::Unknown(Missing::Broker(node)))?;
        let constraint = if shard
            .slot(node)
            .is_none_or(|slot| slot.role == Role::Learner)
        {
            Constraint::NoReplica
        } else if known.epoch != report.node_epoch && !mutant!(BrokerEpochUnchecked) {
            Constraint::StaleEpoch
        } else if known.liveness != Liveness::Serving {
            Constraint::NotServing
        } else if known.stopping {
            Constraint::Stopping
        } else {
            return Ok(());
        };
        Err(Rejection::Broker { node, constraint })
    }

    /// The reports that an unclean election should compare. A replica that was out of sync takes part only if it is
    /// known to be ahead of all that were in sync last.
    pub fn contenders(&self, id: ShardId, reports: &[LogReport]) -> Vec<LogReport> {
        let Some((group, shard)) = self.group(id.group).zip(self.shard(id)) else {
            return Vec::new();
        };
        let is_ahead = |report: &LogReport, other: &LogReport| {
            let broker = self.broker(BrokerKey {
                cluster: group.cluster,
                node: other.node,
            });
            if broker.is_some_and(|broker| broker.is_asynchronous) {
                is_known_ahead(report, other)
            } else {
                rank(report) > rank(other)
            }
        };
        let was_in_sync =
            |report: &LogReport| shard.last_known_isr().any(|node| node == report.node);
        let contends = |report: &LogReport| {
            let mut last_in_sync = reports.iter().filter(|other| was_in_sync(other));
            was_in_sync(report)
                || last_in_sync.all(|other| is_ahead(report, other))
                || mutant!(TiesGoByOrder)
        };
        reports.iter().copied().filter(contends).collect()
    }
}

/// An asynchronous program can forget its epoch or its offset in a restart. It then reports 0 for that one, and 0 for
/// both only if it is empty.
fn is_known_ahead(report: &LogReport, other: &LogReport) -> bool {
    let is_comparable = match (other.last_epoch, other.end) {
        (0, 1..) => report.end > 0,
        (1.., 0) => report.last_epoch != other.last_epoch,
        _ => true,
    };
    is_comparable && rank(report) > rank(other)
}

/// Orders logs by last epoch, then by length: a later epoch beats any number of older records.
fn rank(report: &LogReport) -> (u64, u64) {
    if mutant!(LongestLogWins) {
        return (report.end, report.last_epoch);
    }
    (report.last_epoch, report.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_offset_or_epoch_proves_no_lead() {
        let report = |(last_epoch, end)| LogReport {
            node: BrokerId(1),
            node_epoch: 1,
            last_epoch,
            end,
        };
        for (stale, in_sync, expected) in [
            ((5, 800), (5, 0), false),
            ((5, 0), (0, 1), false),
            ((5, 800), (5, 700), true),
            ((6, 0), (5, 0), true),
            ((5, 0), (0, 0), true),
        ] {
            let is_ahead = is_known_ahead(&report(stale), &report(in_sync));
            assert_eq!(is_ahead, expected, "{stale:?} against {in_sync:?}");
        }
    }
}
