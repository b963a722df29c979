//! What a rolling restart keeps from turn to turn: where the new version may run, and how far it is tested.

use super::turn::TurnProgress;
use crate::health::{ClusterHealth, Evidence, OutageSummary, ShardHealth};
use placement_model::Command;
use placement_model::entity::*;
use scheduler::{Observations, Urgency};
use std::collections::BTreeSet;

/// How far the new version is tested.
#[derive(Debug)]
enum Release {
    /// No broker has passed its soak while it led a shard. Jobs are not rebalanced, and the next worker gets a canary
    /// even if it had no job.
    Untested,
    /// A broker has passed its soak while it led a shard, or the restart is not watched.
    Tested {
        /// The groups of which a shard has passed a soak, and which therefore need no more canaries.
        groups: BTreeSet<GroupId>,
    },
}

/// What is wrong with the shards that may run the new version.
#[derive(Debug)]
pub(super) enum Trouble {
    /// A shard has stopped, and is not trusted again yet. A single crash may have nothing to do with the version.
    Recovering,
    /// A shard is failing, keeps crashing, or has failed only on restarted brokers.
    Failed(OutageSummary),
}

/// The spread of the new version through a cluster.
#[derive(Debug)]
pub(super) struct Rollout {
    /// When this Raft leader began to watch the restart. Earlier failures are not the new version's.
    since: Millis,
    /// The brokers that have served after their restart.
    restarted: BTreeSet<BrokerId>,
    /// The shards that may run the new version: they were handed over in a turn, or have stopped on a restarted broker.
    exposed: BTreeSet<ShardId>,
    /// The shards that were failing before the restart and have not recovered since. They say nothing about the new
    /// version, so the restart does not wait for them.
    already_failing: BTreeSet<ShardId>,
    release: Release,
}

/// Whether a shard is failing, or keeps crashing.
pub(super) fn is_broken(shard: &ShardHealth) -> bool {
    !shard.is_trusted() && shard.outage.is_serious
}

impl Rollout {
    pub fn new(health: &ClusterHealth, evidence: Evidence<'_>) -> Rollout {
        let mut rollout = Rollout {
            since: evidence.now,
            restarted: BTreeSet::new(),
            exposed: BTreeSet::new(),
            already_failing: BTreeSet::new(),
            release: Release::Untested,
        };
        if evidence.reports.due_in(evidence.now) > 0 {
            // The term has just begun, and only the previous Raft leader knew which jobs the restart has moved.
            rollout.exposed = evidence
                .state
                .walk(evidence.cluster, None)
                .map(|(cursor, _)| cursor.shard)
                .filter(|id| evidence.is_job(*id))
                .collect();
        } else {
            rollout.already_failing = health.shards.select(is_broken);
        }
        rollout
    }

    pub fn already_failing(&self) -> &BTreeSet<ShardId> {
        &self.already_failing
    }

    /// Records that a broker serves with the new version.
    pub fn add_restarted(&mut self, node: BrokerId) {
        self.restarted.insert(node);
    }

    /// Whether any broker has served with the new version, which shows that the version can start.
    pub fn has_restarted_any(&self) -> bool {
        !self.restarted.is_empty()
    }

    /// Updates which shards may run the new version, and which shards `turn` still waits for.
    pub fn track_shards(
        &mut self,
        turn: &mut TurnProgress,
        health: &ClusterHealth,
        evidence: Evidence<'_>,
    ) {
        let untrusted = health.shards.select(|shard| !shard.is_trusted());
        self.already_failing.retain(|id| untrusted.contains(id));
        for (id, old_leaders) in &health.taken_from {
            if old_leaders.contains(&turn.broker.node.node) {
                self.exposed.insert(*id);
                turn.handed_over.insert(*id);
                turn.starting.insert(*id);
            }
        }
        turn.starting.retain(|id| {
            evidence.leader(*id).is_some()
                && !self.already_failing.contains(id)
                && !evidence.works(*id)
        });
        let stopped_on_restarted = health
            .shards
            .select(|shard| !shard.is_trusted() && self.restarted.contains(&shard.outage.broker));
        self.exposed.extend(stopped_on_restarted);
    }

    /// The worst trouble among the shards that may run the new version; `None` if they all work.
    pub fn trouble(&self, health: &ClusterHealth, evidence: Evidence<'_>) -> Option<Trouble> {
        let mut trouble = None;
        for (id, shard) in &health.shards.records {
            if !self.exposed.contains(id) || self.already_failing.contains(id) {
                continue;
            }
            if is_broken(shard) || self.has_left_new_version(shard, evidence.leader(*id)) {
                return health
                    .shards
                    .outage_summary(evidence, *id)
                    .map(Trouble::Failed);
            }
            if !shard.is_trusted() {
                trouble = Some(Trouble::Recovering);
            }
        }
        trouble
    }

    /// Whether a shard has failed only on restarted brokers, and now has a `leader` that is not restarted. Such a shard
    /// may work, but only because it is back on the old version.
    fn has_left_new_version(&self, shard: &ShardHealth, leader: Option<BrokerId>) -> bool {
        let failed_on: BTreeSet<BrokerId> = shard
            .failures
            .iter()
            .filter(|(_, failure)| failure.time >= self.since)
            .map(|(node, _)| *node)
            .collect();
        !failed_on.is_empty()
            && failed_on.is_subset(&self.restarted)
            && leader.is_some_and(|node| !self.restarted.contains(&node))
    }

    /// A job that may run the new version, has an owner, and does not work or is not trusted again yet.
    pub fn failing_job(&self, health: &ClusterHealth, evidence: Evidence<'_>) -> Option<ShardId> {
        let is_untrusted = |id| {
            health
                .shards
                .records
                .get(id)
                .is_some_and(|job| !job.is_trusted())
        };
        self.exposed
            .difference(&self.already_failing)
            .filter(|id| evidence.is_job(**id) && evidence.leader(**id).is_some())
            .find(|id| !evidence.works(**id) || is_untrusted(*id))
            .copied()
    }

    /// Whether the new version has passed a soak with any shard, or needs no test.
    pub fn is_tested(&self) -> bool {
        matches!(self.release, Release::Tested { .. })
    }

    fn is_group_tested(&self, group: GroupId) -> bool {
        matches!(&self.release, Release::Tested { groups } if groups.contains(&group))
    }

    /// Counts the release as tested without a soak, so that a restart that is not watched holds no jobs.
    pub fn waive_tests(&mut self) {
        self.mark_tested(None);
    }

    /// Counts the groups of the shards that broker `node` leads as tested, because the broker has passed its soak.
    pub fn record_tested(&mut self, node: BrokerId, evidence: Evidence<'_>) {
        for (cursor, shard) in evidence.state.walk(evidence.cluster, None) {
            if shard.is_led_by(node) {
                let id = cursor.shard;
                self.mark_tested((!self.already_failing.contains(&id)).then_some(id.group));
            }
        }
    }

    fn mark_tested(&mut self, group: Option<GroupId>) {
        match &mut self.release {
            Release::Tested { groups } => groups.extend(group),
            Release::Untested => {
                self.release = Release::Tested {
                    groups: BTreeSet::from_iter(group),
                }
            }
        }
    }

    /// Returns the transfers that give `worker` back one job of each untested group, the lowest priority first. If the
    /// worker had no such job and the release is untested, the worker gets any one job. `turn` then waits for the jobs.
    pub fn canaries(
        &self,
        worker: BrokerId,
        turn: &mut TurnProgress,
        evidence: Evidence<'_>,
        observed: &Observations,
    ) -> Vec<Command> {
        let is_candidate = |id: &ShardId| {
            evidence.is_job(*id)
                && !self.already_failing.contains(id)
                && !self.is_group_tested(id.group)
        };
        let jobs: Vec<(ShardId, &Shard)> = evidence
            .state
            .walk(evidence.cluster, None)
            .map(|(cursor, shard)| (cursor.shard, shard))
            .filter(|(id, _)| is_candidate(id))
            .collect();
        let mut groups_with_canary: BTreeSet<GroupId> = jobs
            .iter()
            .filter(|(_, shard)| shard.is_led_by(worker))
            .map(|(id, _)| id.group)
            .collect();
        let takes_any = !self.is_tested() && !turn.handed_over.iter().any(is_candidate);
        let mut targets = observed.targets(evidence.state, evidence.cluster);
        let only_worker = |node| (node == worker).then_some(());
        let mut transfers = Vec::new();
        for (id, shard) in jobs.into_iter().rev() {
            let is_needed = if takes_any {
                groups_with_canary.is_empty()
            } else {
                turn.handed_over.contains(&id) && !groups_with_canary.contains(&id.group)
            };
            if is_needed && let Some(to) = targets.leader_by(id, Urgency::Failover, only_worker) {
                groups_with_canary.insert(id.group);
                turn.starting.insert(id);
                transfers.push(Command::transfer(id, shard, to));
            }
        }
        transfers
    }
}
