//! Log ends that brokers report for shards without an acting leader, held in memory on the Raft leader as input for
//! unclean elections and for `elections`. Brokers repeat their reports, so a new Raft leader receives them again.
//!
//! A log does not shrink without a leader, so a report stays valid until the leader epoch changes.

use conventions::bound::Bound;
use placement_model::entity::{Broker, BrokerId, BrokerKey, ClusterId, Liveness, ShardId, Unclean};
use placement_model::unlogged::offsets::LogEnd;
use placement_model::{LogReport, Recovery, Session, State};
use std::collections::BTreeMap;

/// The longest time between two scans. Below this limit, the time is a millisecond for each shard with reports.
const SCAN_INTERVAL_MAX_MS: u64 = 1_000;
/// The most unclean elections per scan, because each takes a command and delays other commands.
const DECISIONS_MAX: usize = 256;
/// How long a shard waits after a restore for brokers that received its replicas after the backup.
const CLAIM_WAIT_MS: u64 = 5_000;

/// The end of a log. A later epoch beats any number of older records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) last_epoch: u64,
    /// The offset after the last record; 0 if the log is empty or its end is unknown.
    pub(super) end: u64,
}

/// The log ends that brokers have reported, by shard.
#[derive(Debug, Default)]
pub struct LogEnds {
    shards: BTreeMap<ShardId, ReportedEnds>,
    last_scan: u64,
}

/// The log ends reported for one shard in one leader epoch.
#[derive(Debug, Default)]
struct ReportedEnds {
    /// When the first report arrived.
    first_report_at: u64,
    leader_epoch: u64,
    reports: Vec<LogReport>,
    /// When each broker's report arrived.
    received: BTreeMap<BrokerId, u64>,
    /// The bounds that brokers have reported in place of a log end, which is then 0 in `reports`.
    bounds: BTreeMap<BrokerId, Bound>,
}

impl ReportedEnds {
    /// The reports of the replicas that could lead now.
    ///
    /// A leader that has forgotten its end claims the next epoch, so that it wins against its followers. That claim
    /// passes to the follower with the highest bound if the leader is known to have lost records, or has not reported.
    fn valid(&self, state: &State, id: ShardId) -> Vec<LogReport> {
        let mut reports = state.valid_reports(id, &self.reports);
        let bound = |report: &LogReport| self.bounds.get(&report.node).copied();
        let newest = reports.iter().map(|report| report.last_epoch).max();
        let newest = newest.unwrap_or_default();
        let claims = || reports.iter().filter(|report| report.last_epoch == newest);
        let (epoch, to_beat) = match Vec::from_iter(claims().map(bound))[..] {
            [Some(Bound::AtMost(end))] => (newest.saturating_sub(1), end),
            [_, _, ..] if claims().all(|report| bound(report).is_some()) => (newest, 0),
            _ => return reports,
        };
        let ahead = reports.iter().filter_map(|report| match bound(report) {
            Some(Bound::AtLeast(end)) if report.last_epoch == epoch && end > to_beat => {
                Some((end, report.node))
            }
            _ => None,
        });
        if let Some((_, best)) = ahead.max() {
            for report in reports
                .iter_mut()
                .filter(|report| report.last_epoch >= epoch)
            {
                report.last_epoch = epoch + u64::from(report.node == best);
            }
        }
        reports
    }
}

impl LogEnds {
    /// Records a broker's reports, ignoring those that do not match the placement state. At most one report is kept per
    /// replica of a leaderless shard.
    pub fn record(&mut self, state: &State, session: Session, logs: &[LogEnd], now: u64) {
        let Session { node, epoch } = session;
        if state.broker(node).is_none_or(|known| known.epoch != epoch) {
            return;
        }
        for log in logs {
            if !is_leaderless_in_epoch(state, log.shard, log.leader_epoch)
                || !has_replica(state, session, log.shard)
            {
                continue;
            }
            let reported = self.shards.entry(log.shard).or_default();
            if reported.leader_epoch != log.leader_epoch {
                *reported = ReportedEnds {
                    first_report_at: now,
                    leader_epoch: log.leader_epoch,
                    ..ReportedEnds::default()
                };
            }
            reported.received.insert(node.node, now);
            reported.reports.retain(|report| report.node != node.node);
            let bound = Bound::of_end(log.end);
            reported.bounds.remove(&node.node);
            reported
                .bounds
                .extend(bound.map(|bound| (node.node, bound)));
            reported.reports.push(LogReport {
                node: node.node,
                node_epoch: epoch,
                last_epoch: log.last_epoch,
                end: bound.map_or(log.end, |_| 0),
            });
        }
    }

    /// The log end that a broker has reported for a shard and leader epoch, at `since` or later.
    pub(super) fn position(
        &self,
        (shard, leader_epoch): (ShardId, u64),
        broker: &Broker,
        since: u64,
    ) -> Option<Position> {
        let reported = self
            .shards
            .get(&shard)
            .filter(|reported| reported.leader_epoch == leader_epoch)?;
        let is_own =
            |report: &&LogReport| report.node == broker.id && report.node_epoch == broker.epoch;
        let LogReport {
            last_epoch, end, ..
        } = *reported.reports.iter().find(is_own)?;
        (*reported.received.get(&broker.id)? >= since).then_some(Position { last_epoch, end })
    }

    /// The reports of a leaderless shard's replicas that could lead now.
    pub fn of(&self, state: &State, shard: ShardId) -> Vec<LogReport> {
        let reported = self
            .shards
            .get(&shard)
            .filter(|reported| is_leaderless_in_epoch(state, shard, reported.leader_epoch));
        reported.map_or(Vec::new(), |reported| reported.valid(state, shard))
    }

    /// Returns the unclean elections that are due and allowed by group policy: every live or last in-sync replica has
    /// reported, or `wait` milliseconds have passed since the first report. Also returns those that
    /// [lose nothing](lossless_recovery) which any replica has.
    pub fn decide(&mut self, state: &State, now: u64, wait: u64) -> Vec<Recovery> {
        let interval = SCAN_INTERVAL_MAX_MS.min(self.shards.len() as u64);
        if self.shards.is_empty() || now < self.last_scan + interval {
            return Vec::new();
        }
        self.last_scan = now;
        self.shards
            .retain(|shard, reported| is_leaderless_in_epoch(state, *shard, reported.leader_epoch));
        let mut has_fenced = BTreeMap::new();
        let due = self.shards.iter_mut().filter_map(|(shard, reported)| {
            let group = state.group(shard.group)?;
            if group.policy.unclean != Unclean::Allow
                && may_be_elsewhere(state, *shard, &reported.reports)
                && *has_fenced
                    .entry(group.cluster)
                    .or_insert_with(|| fenced(state, group.cluster).next().is_some())
            {
                // The wait begins when the last broker is back, which then needs time to claim its replica.
                reported.first_report_at = now;
                return None;
            }
            let elapsed = now.saturating_sub(reported.first_report_at);
            let waited = elapsed >= wait;
            // After a restore, empty logs may mean that all replicas have moved, so they get the whole wait.
            let has_records = reported.reports.iter().any(|report| report.end > 0);
            let is_settled = waited || has_records && elapsed >= CLAIM_WAIT_MS;
            if !is_settled && state.shard(*shard)?.is_unverified() {
                return None;
            }
            if are_empty(&reported.reports) && awaits_asynchronous(state, *shard) {
                return None;
            }
            let reports = reported.valid(state, *shard);
            if !are_comparable(state, *shard, &reports) {
                return None;
            }
            let allowed = state.recovery(*shard, &reports, waited);
            allowed.or_else(|| lossless_recovery(state, *shard, &reports))
        });
        let due: Vec<Recovery> = due.take(DECISIONS_MAX).collect();
        if due.len() == DECISIONS_MAX {
            // More elections may be due, so do not delay the next scan.
            self.last_scan = 0;
        }
        due
    }
}

fn are_empty(reports: &[LogReport]) -> bool {
    reports
        .iter()
        .all(|report| (report.last_epoch, report.end) == (0, 0))
}

/// Whether any broker may have the records of a shard: the center was restored, and no reported log has them.
fn may_be_elsewhere(state: &State, id: ShardId, reports: &[LogReport]) -> bool {
    state.shard(id).is_some_and(|shard| shard.is_unverified()) && are_empty(reports)
}

fn fenced(state: &State, cluster: ClusterId) -> impl Iterator<Item = BrokerId> {
    let brokers = state.brokers(cluster);
    brokers.filter_map(|broker| (broker.liveness == Liveness::Fenced).then_some(broker.id))
}

/// The brokers that are down, if a restored center has found only empty logs of a shard. They may have its records,
/// which an election would discard.
pub fn possible_holders(state: &State, id: ShardId, reports: &[LogReport]) -> Vec<BrokerId> {
    let cluster = state
        .cluster_of(id)
        .filter(|_| may_be_elsewhere(state, id, reports));
    cluster.map_or_else(Vec::new, |cluster| fenced(state, cluster).collect())
}

/// Whether the replica behind a report acknowledges records before its followers have them.
fn is_asynchronous(state: &State, id: ShardId, report: &LogReport) -> bool {
    let node = report.node;
    let broker = state
        .cluster_of(id)
        .and_then(|cluster| state.broker(BrokerKey { cluster, node }));
    broker.is_some_and(|broker| broker.is_asynchronous)
}

/// Whether the ranking of the `reports` can be trusted. A Redis that has loaded its append-only file knows only its
/// epoch, and would lose to one that has loaded a much older snapshot with its offset. After a restore of the center,
/// the offsets are those of servers that have kept running.
fn are_comparable(state: &State, id: ShardId, reports: &[LogReport]) -> bool {
    let has_epoch =
        |report: &LogReport| report.last_epoch > 0 && is_asynchronous(state, id, report);
    let lacks_offset = |report: &LogReport| has_epoch(report) && report.end == 0;
    let has_offset = |report: &LogReport| has_epoch(report) && report.end > 0;
    !reports.iter().any(lacks_offset)
        || !state.contenders(id, reports).iter().any(has_offset)
        || state.shard(id).is_some_and(|shard| shard.is_unverified())
}

/// The election that an administrator of a group with [`Unclean::Ask`] could only approve: every replica is
/// asynchronous, and so never counts as complete after a restart, and has reported data of a known epoch. An empty
/// replica may lack only its disk.
fn lossless_recovery(state: &State, id: ShardId, reports: &[LogReport]) -> Option<Recovery> {
    let (group, shard) = state.group(id.group).zip(state.shard(id))?;
    let has_known_data = |node: BrokerId| {
        let report = reports.iter().find(|report| report.node == node);
        report.is_some_and(|report| report.last_epoch > 0 && is_asynchronous(state, id, report))
    };
    let is_due = group.policy.unclean == Unclean::Ask
        && shard.replicas().all(has_known_data)
        && state.recovery_leader(id, reports).is_ok();
    is_due.then(|| Recovery {
        shard: id,
        expected: shard.shard_epoch,
        reports: state.contenders(id, reports),
        waited: false,
        approved: true,
    })
}

/// Whether a shard is in `leader_epoch`, and has no leader or is in a handover that compares logs.
fn is_leaderless_in_epoch(state: &State, shard: ShardId, leader_epoch: u64) -> bool {
    let known = state.shard(shard);
    known.is_some_and(|known| {
        (known.leader.is_none() || known.compares_logs()) && known.leader_epoch == leader_epoch
    })
}

/// Whether an eligible replica of an asynchronous program is away. Such programs often restart empty, and an empty
/// leader would wipe that replica when it returns.
fn awaits_asynchronous(state: &State, id: ShardId) -> bool {
    state
        .group(id.group)
        .zip(state.shard(id))
        .is_some_and(|(group, shard)| {
            let mut eligible = shard.elr().filter_map(|node| {
                state.broker(BrokerKey {
                    cluster: group.cluster,
                    node,
                })
            });
            eligible.any(|broker| broker.is_asynchronous)
        })
}

fn has_replica(state: &State, session: Session, shard: ShardId) -> bool {
    let group = state.group(shard.group);
    group.is_some_and(|group| group.cluster == session.node.cluster)
        && state
            .shard(shard)
            .is_some_and(|known| known.slot(session.node.node).is_some())
}

#[cfg(test)]
mod tests;
