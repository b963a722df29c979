//! Summarizes the brokers' reports and the history of failures for health and status responses. [`Readiness`] is sent
//! between members, so this is where the controller's causes become text.

use super::ClusterHealth;
use super::evidence::Evidence;
use super::timing::{DETAILS_MAX, EVIDENCE_VALID_MS, PATTERN_COUNT};
use conventions::detail::{Detail, Warning};
use placement_model::State;
use placement_model::entity::{Broker, BrokerId, BrokerKey, Millis, Shard, ShardId};
use placement_model::unlogged::health::{Readiness, ShardState, Unready};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Where and why a shard last stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutageSummary {
    /// The name of the shard's group.
    pub(super) group: String,
    pub(super) number: u32,
    /// How often the shard has stopped in a row.
    pub(super) stops: usize,
    pub(super) broker: BrokerId,
    /// The cause, in the broker's words. Empty if the broker gave none.
    pub(super) cause: String,
}

impl fmt::Display for OutageSummary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "shard {}/{} has failed", self.group, self.number)?;
        if self.stops > 1 {
            write!(formatter, " {} times in a row, last", self.stops)?;
        }
        write!(formatter, " on broker {}", self.broker)?;
        if !self.cause.is_empty() {
            write!(formatter, ": {}", self.cause)?;
        }
        Ok(())
    }
}

/// Why a replica is listed as [`Unready`].
#[derive(Clone, Copy, Debug)]
pub(super) enum UnreadyCause<'a> {
    /// The broker has reported this detail.
    Reported(&'a Detail),
    /// The shard's leader has stopped reporting, so its last status no longer counts.
    NoReport { age_ms: Millis },
    /// The shard's leader gets no layouts, so it may wait for a follower that has left the ISR.
    StaleLayout { age_ms: Millis },
    /// The shard's new leader may not start before this deposed leader has stepped down.
    AwaitsHandover(BrokerId),
    /// The shard is starting, and has not worked since it failed on a broker.
    StartingAfterFailure {
        progress: &'a Detail,
        failed_on: BrokerId,
    },
}

impl From<UnreadyCause<'_>> for Detail {
    fn from(cause: UnreadyCause<'_>) -> Detail {
        match cause {
            UnreadyCause::Reported(detail) => detail.clone(),
            found => Detail::Other(found.to_string()),
        }
    }
}

impl fmt::Display for UnreadyCause<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            UnreadyCause::Reported(detail) => detail.fmt(formatter),
            UnreadyCause::NoReport { age_ms } => {
                write!(formatter, "no report for {} s", age_ms / 1_000)
            }
            UnreadyCause::StaleLayout { age_ms } => {
                write!(formatter, "its layout is {} s behind", age_ms / 1_000)
            }
            UnreadyCause::AwaitsHandover(deposed) => {
                write!(formatter, "waits for broker {deposed} to stop")
            }
            UnreadyCause::StartingAfterFailure {
                progress,
                failed_on,
            } => {
                let progress = if *progress == Detail::NONE {
                    "starting".to_owned()
                } else {
                    progress.to_string()
                };
                write!(
                    formatter,
                    "{progress}, after it has failed on broker {failed_on}"
                )
            }
        }
    }
}

impl ClusterHealth {
    /// Summarizes the cluster's shards, as far as they are on the `reporting` brokers.
    pub(super) fn summary(
        &self,
        evidence: Evidence<'_>,
        reporting: BTreeSet<BrokerId>,
    ) -> Readiness {
        let mut summary = Readiness::default();
        let mut details: BTreeMap<ShardState, usize> = BTreeMap::new();
        let shards = evidence.state.walk(evidence.cluster, None);
        for (cursor, shard) in shards.take_while(|_| !reporting.is_empty()) {
            let deposed = shard.handover.as_ref().map(|handover| handover.from.node);
            let nodes = shard
                .slots()
                .iter()
                .map(|slot| slot.node)
                .chain(deposed.filter(|node| shard.slot(*node).is_none()))
                .filter(|node| reporting.contains(node));
            for mut found in
                nodes.filter_map(|node| unready_replica(evidence, cursor.shard, shard, node))
            {
                self.add_last_failure(evidence, &mut found);
                let count = details.entry(found.state).or_default();
                *count += 1;
                if *count > DETAILS_MAX {
                    found.detail = Detail::NONE;
                }
                summary.unready.push(found);
            }
        }
        summary.unready.extend(super::lost::lost_shards(evidence));
        summary.unready.sort_by_key(|unready| unready.shard);
        summary.reporting = reporting;
        summary.taken_from = self.taken_from.clone();
        summary.taken_from.retain(|id, _| !evidence.works(*id));
        let shards = &self.shards;
        summary.runs.unstable = shards
            .select(|shard| !shard.is_trusted() && shard.outage.stops >= PATTERN_COUNT)
            .into_iter()
            .take(DETAILS_MAX)
            .filter_map(|id| Some((id, shards.outage_summary(evidence, id)?.to_string())))
            .collect();
        summary.runs.restarts = shards.restarts.clone();
        summary.runs.blamed = shards.blame.keys().copied().collect();
        summary
    }

    /// Lists a shard as failing while it starts after a failure, because it has not worked yet.
    fn add_last_failure(&self, evidence: Evidence<'_>, unready: &mut Unready) {
        if unready.leads
            && unready.state == ShardState::Starting
            && let Some(node) = self
                .shards
                .records
                .get(&unready.shard)
                .and_then(|shard| shard.failing_on())
            && (node == unready.node || !evidence.is_failing(unready.shard, node))
        {
            unready.state = ShardState::Failing;
            let cause = UnreadyCause::StartingAfterFailure {
                progress: &unready.detail,
                failed_on: node,
            };
            unready.detail = cause.into();
        }
    }
}

/// A fault that the broker has found in itself although the replica works, such as a wrong clock.
pub fn warning(unready: &Unready) -> Option<&Warning> {
    match (unready.state, &unready.detail) {
        (ShardState::Ready, Detail::Warning(warning)) => Some(warning),
        _ => None,
    }
}

/// Describes the replica on `node`; `None` if the replica is not reported, or works without a warning.
fn unready_replica(
    evidence: Evidence<'_>,
    id: ShardId,
    shard: &Shard,
    node: BrokerId,
) -> Option<Unready> {
    let report = evidence.reports.brokers.get(&evidence.key(node))?;
    let age_ms = evidence.now.saturating_sub(report.received);
    let reported = evidence.reported(id, node)?;
    let is_leader = shard.is_led_by(node);
    let (state, cause) = match &shard.handover {
        _ if is_leader && age_ms > EVIDENCE_VALID_MS => {
            (ShardState::Failing, UnreadyCause::NoReport { age_ms })
        }
        Some(handover) if is_leader => (reported, UnreadyCause::AwaitsHandover(handover.from.node)),
        // Only the library is known to report each revision that it sees.
        _ if is_leader
            && reported == ShardState::Ready
            && report.behind_ms() > EVIDENCE_VALID_MS
            && evidence.broker(node).is_some_and(Broker::uses_library) =>
        {
            (
                ShardState::Starting,
                UnreadyCause::StaleLayout {
                    age_ms: report.behind_ms(),
                },
            )
        }
        _ => (reported, UnreadyCause::Reported(evidence.detail(id, node))),
    };
    let unready = Unready {
        shard: id,
        node,
        leads: is_leader && state != ShardState::Ready,
        state,
        detail: cause.into(),
    };
    (state != ShardState::Ready || warning(&unready).is_some()).then_some(unready)
}

/// A shard that a broker has handed over or leads, and that does not work on its leader. A rolling restart waits
/// for it, so that a program that cannot start is not rolled out to every broker.
pub fn unready_after_restart(readiness: &Readiness, broker: BrokerId) -> Option<&Unready> {
    let was_taken_from_broker = |id| {
        readiness
            .taken_from
            .get(id)
            .is_some_and(|from| from.contains(&broker))
    };
    readiness
        .unready
        .iter()
        .filter(|unready| {
            unready.leads && (unready.node == broker || was_taken_from_broker(&unready.shard))
        })
        .filter(|unready| !readiness.runs.already_failing.contains(&unready.shard))
        .max_by_key(|unready| unready.state)
}

/// The report of the replica on broker `to`, if that is failing while another in-sync replica of the shard is not.
pub fn failing_successor<'a>(
    readiness: &'a Readiness,
    id: ShardId,
    shard: &Shard,
    to: BrokerId,
) -> Option<&'a Unready> {
    let has_capable = shard.isr().any(|node| !readiness.is_failing(id, node));
    let mut reports = readiness.unready.iter();
    reports
        .find(|report| (report.shard, report.node) == (id, to))
        .filter(|report| report.state == ShardState::Failing && has_capable)
}

/// Whether a broker of the library is still rebuilding the state of an in-sync replica, and so could not take over.
pub fn has_rebuilding(readiness: &Readiness, state: &State) -> bool {
    readiness.unready.iter().any(
        |&Unready {
             shard: id,
             node,
             state: reported,
             ..
         }| {
            let broker = state
                .cluster_of(id)
                .and_then(|cluster| state.broker(BrokerKey { cluster, node }));
            reported == ShardState::Starting
                && broker.is_some_and(Broker::uses_library)
                && state
                    .shard(id)
                    .is_some_and(|shard| shard.is_complete_on(node))
        },
    )
}
