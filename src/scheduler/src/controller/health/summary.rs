//! What the reports of a cluster's brokers add up to, for statuses.

use super::evidence::Evidence;
use super::timing::{DETAILS_MAX, EVIDENCE_VALID_MS, STRIKES};
use super::{ClusterHealth, ShardState};
use crate::entity::{NodeId, Shard, ShardId};
use input::detail::{Detail, Warning};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a cluster's shards, as far as it is reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    /// The live brokers that report. The shards that they lead are ready, unless they are listed.
    pub reporting: BTreeSet<NodeId>,
    /// Sorted by shard.
    pub unready: Vec<Unready>,
    /// The brokers that have handed each shard over since it last worked.
    pub taken_from: BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// What the current states do not show.
    pub runs: Runs,
}

/// A shard that does not work on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unready {
    /// The shard.
    pub shard: ShardId,
    /// The broker.
    pub node: NodeId,
    /// Whether the broker is the shard's leader.
    pub leads: bool,
    /// Starting or failing. A ready replica is listed only for its [warning](Unready::warning), and not as leading.
    pub state: ShardState,
    /// See [`super::ShardStatus::detail`].
    pub detail: String,
}

/// What has happened to a cluster's shards under this leader of the center.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Runs {
    /// How often each shard was restarted after a crash or a failure.
    pub restarts: BTreeMap<ShardId, u32>,
    /// The shards that keep failing after a while, each with a description.
    pub unstable: BTreeMap<ShardId, String>,
    /// The brokers on which shards have failed that work elsewhere.
    pub blamed: BTreeSet<NodeId>,
    /// Why a rolling restart does not trust the broker that it has restarted.
    pub failed_restart: Option<String>,
    /// The shards that were failing before that restart.
    pub excused: BTreeSet<ShardId>,
}

impl Unready {
    /// What its broker finds wrong with itself although the replica works, such as its clock.
    pub fn warning(&self) -> Option<Warning<'_>> {
        match (self.state, Detail::parse(&self.detail)) {
            (ShardState::Ready, Detail::Warning(warning)) => Some(warning),
            _ => None,
        }
    }

    fn of(evidence: Evidence<'_>, id: ShardId, shard: &Shard, node: NodeId) -> Option<Unready> {
        let received = evidence.reports.brokers.get(&evidence.key(node))?.received;
        let silent_ms = evidence.now.saturating_sub(received);
        let mut state = evidence.reported(id, node)?;
        let mut detail = evidence.detail(id, node).to_owned();
        if shard.is_led_by(node) && silent_ms > EVIDENCE_VALID_MS {
            state = ShardState::Failing;
            detail = format!("no report for {} s", silent_ms / 1_000);
        } else if let Some(handover) = shard.handover.as_ref().filter(|_| shard.is_led_by(node)) {
            detail = format!("waits for broker {} to stop", handover.from.node);
        }
        let unready = Unready {
            shard: id,
            node,
            leads: shard.is_led_by(node) && state != ShardState::Ready,
            state,
            detail,
        };
        (state != ShardState::Ready || unready.warning().is_some()).then_some(unready)
    }
}

impl Readiness {
    /// The worst report on a shard, and of equal ones the leader's.
    pub fn worst(&self, id: ShardId) -> Option<&Unready> {
        let rest = &self.unready[self.unready.partition_point(|report| report.shard < id)..];
        let own = rest.iter().take_while(|report| report.shard == id);
        own.filter(|report| report.state != ShardState::Ready)
            .max_by_key(|report| (report.state, report.leads))
    }

    /// A shard that a broker has handed over or leads, and that does not work on its leader. A rolling restart waits
    /// for it, so that a program that cannot start is not rolled out to every broker.
    pub fn unready_after_restart(&self, broker: NodeId) -> Option<&Unready> {
        let was_its = |id| {
            self.taken_from
                .get(id)
                .is_some_and(|from| from.contains(&broker))
        };
        self.unready
            .iter()
            .filter(|unready| unready.leads && (unready.node == broker || was_its(&unready.shard)))
            .filter(|unready| !self.runs.excused.contains(&unready.shard))
            .max_by_key(|unready| unready.state)
    }

    /// The [worst](Readiness::worst) report of each shard that is in this state.
    pub fn shards(&self, state: ShardState) -> impl Iterator<Item = &Unready> {
        let shards = self.unready.chunk_by(|one, next| one.shard == next.shard);
        let worst = shards.filter_map(|reports| self.worst(reports[0].shard));
        worst.filter(move |report| report.state == state)
    }
}

impl ClusterHealth {
    pub(super) fn summary(&self, evidence: Evidence<'_>, reporting: BTreeSet<NodeId>) -> Readiness {
        let mut summary = Readiness::default();
        let mut details: BTreeMap<ShardState, usize> = BTreeMap::new();
        let shards = evidence.state.walk(evidence.cluster, None);
        for (cursor, shard) in shards.take_while(|_| !reporting.is_empty()) {
            let deposed = shard.handover.as_ref().map(|handover| handover.from.node);
            let nodes = shard.slots().iter().map(|slot| slot.node);
            let nodes = nodes.chain(deposed.filter(|node| shard.slot(*node).is_none()));
            let nodes = nodes.filter(|node| reporting.contains(node));
            for mut found in
                nodes.filter_map(|node| Unready::of(evidence, cursor.shard, shard, node))
            {
                self.add_last_failure(evidence, &mut found);
                let count = details.entry(found.state).or_default();
                *count += 1;
                if *count > DETAILS_MAX {
                    found.detail = String::new();
                }
                summary.unready.push(found);
            }
        }
        summary.unready.sort_by_key(|unready| unready.shard);
        summary.reporting = reporting;
        summary.taken_from = self.taken_from.clone();
        summary.taken_from.retain(|id, _| !evidence.works(*id));
        let shards = &self.shards;
        let unstable = shards.select(|shard| !shard.is_trusted() && shard.outage.stops >= STRIKES);
        let unstable = unstable.into_iter().take(DETAILS_MAX);
        let unstable = unstable.filter_map(|id| Some((id, shards.describe(evidence, id)?)));
        summary.runs.unstable = unstable.collect();
        summary.runs.restarts = shards.restarts.clone();
        summary.runs.blamed = shards.blame.keys().copied().collect();
        summary
    }

    /// A shard that has failed and is starting on the next broker has not worked yet, so it still counts as failing.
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
            if unready.detail.is_empty() {
                unready.detail.push_str("starting");
            }
            unready.detail += &format!(", after it has failed on broker {node}");
        }
    }
}
