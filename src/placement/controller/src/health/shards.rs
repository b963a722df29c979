//! Tracks the shards of a cluster that have stopped working, and decides whether a broker was at fault. A broker is
//! blamed if the shard then works on another broker, unless shards have stopped on both: that points to a common cause,
//! such as their database.

use super::evidence::Evidence;
use super::reports::Reported;
use super::shard::{Condition, Failure, ShardHealth};
use super::summary::OutageSummary;
use super::timing::*;
use mutants::mutant;
use placement_model::entity::*;
use placement_model::unlogged::health::{ShardState, ShardStatus};
use std::collections::{BTreeMap, BTreeSet};

/// The stops and failures of a cluster's shards, and the brokers that are blamed for them.
#[derive(Debug, Default)]
pub struct Shards {
    /// The history of each shard that has stopped or failed lately. A shard without an entry is healthy.
    pub records: BTreeMap<ShardId, ShardHealth>,
    /// How often each shard was restarted after a crash or a failure.
    pub restarts: BTreeMap<ShardId, u32>,
    /// For each broker, the number of shards that have failed on it and work elsewhere.
    pub blame: BTreeMap<BrokerId, usize>,
    /// When a follower has last stopped on each broker.
    pub follower_stops: BTreeMap<BrokerId, Millis>,
    /// The replicas that have been failing since a time at which they did not lead.
    pub failed_as_followers: BTreeSet<(ShardId, BrokerId)>,
    /// When an outage has last begun on each broker.
    last_outages: BTreeMap<BrokerId, Millis>,
    /// When a failure on each broker was first attributed to another cause. The broker is blamed for the next outage
    /// that begins on it.
    unblamed_at: BTreeMap<BrokerId, Millis>,
}

impl Shards {
    /// Records a stop of a shard, if a broker's new `status` shows one in comparison with its `previous` report. There
    /// is no previous report at the start of a term or of a registration.
    pub(super) fn record_status(
        &mut self,
        evidence: Evidence<'_>,
        id: ShardId,
        node: BrokerId,
        status: &ShardStatus,
        previous: Option<&Reported>,
    ) {
        let is_failing = status.state == ShardState::Failing;
        let is_current = |shard: &Shard| shard.leader_epoch == status.leader_epoch;
        if status.state == ShardState::Ready && status.restarts == 0
            || !is_failing && mutant!(LateCrashesIgnored)
            || !(evidence.contains(id) && evidence.state.shard(id).is_some_and(is_current))
        {
            return;
        }
        let known = previous.and_then(|previous| previous.shards.get(&id));
        let before = known
            .filter(|known| known.leader_epoch == status.leader_epoch)
            .map_or(ShardState::Starting, |known| known.state);
        let is_worse = status.state > before;
        let restarts = match status.restarts {
            // A worker that counts no restarts starts a failing job again all the same.
            0 => u32::from(is_worse && is_failing && evidence.is_job(id)),
            count => count.saturating_sub(known.map_or(0, |known| known.restarts)),
        };
        if restarts > 0 {
            let total = self.restarts.entry(id).or_default();
            *total = total.saturating_add(restarts);
        }
        // The restarts in the first report of a term may be long past.
        if !is_worse && (restarts == 0 || previous.is_none()) {
            return;
        }
        if evidence.leader(id) != Some(node) {
            self.follower_stops.insert(node, evidence.now);
            return;
        }
        let shard = self.records.entry(id).or_default();
        if shard.is_trusted() {
            self.last_outages.insert(node, evidence.now);
        }
        let was_ready = before == ShardState::Ready;
        shard.stop(node, &status.detail.to_string(), was_ready, evidence.now);
        shard.outage.is_serious |= is_failing;
    }

    /// Advances the condition of every shard, and assigns the blame for failures that have ended. Returns the shards
    /// that have just begun to work again, each with the broker on which it was failing.
    pub(super) fn update(&mut self, evidence: Evidence<'_>) -> Vec<(ShardId, BrokerId)> {
        let Evidence { state, now, .. } = evidence;
        let known = std::mem::take(&mut self.failed_as_followers);
        self.failed_as_followers = evidence
            .failing_by_themselves()
            .filter(|&(id, node)| evidence.leader(id) != Some(node) || known.contains(&(id, node)))
            .collect();
        for (id, shard, leader) in evidence.failing_leaders() {
            let failure = Failure {
                time: now,
                node_epoch: leader.epoch,
                leader_epoch: shard.leader_epoch,
                cause: evidence.detail(id, leader.id).to_string(),
            };
            self.records.entry(id).or_default().fail(leader.id, failure);
        }
        let mut resumed = Vec::new();
        self.blame.clear();
        for (id, mut shard) in std::mem::take(&mut self.records) {
            let works = evidence.works(id);
            resumed.extend(shard.failing_on().filter(|_| works).map(|node| (id, node)));
            shard.advance(works, now);
            // A replica was already running before it took over, so only a job must first run for a while.
            if works && (shard.is_trusted() || !evidence.is_job(id)) {
                self.assign_blame(&mut shard, evidence.leader(id), now);
            }
            let (failures, is_undecided) = (&mut shard.failures, shard.first_failed_on.is_some());
            failures.retain(|node, failure| {
                let epoch = evidence.broker(*node).map(|broker| broker.epoch);
                epoch == Some(failure.node_epoch)
                    && (is_undecided || now < failure.time + MEMORY_MS)
            });
            shard.first_failed_on.take_if(|_| failures.is_empty());
            shard.blamed.retain(|node, _| failures.contains_key(node));
            let is_obsolete = shard.condition == Condition::Healthy && failures.is_empty();
            if state.shard(id).is_some() && !is_obsolete {
                for node in shard.blamed.keys() {
                    *self.blame.entry(*node).or_default() += 1;
                }
                self.records.insert(id, shard);
            }
        }
        self.restarts.retain(|id, _| state.shard(*id).is_some());
        self.unblamed_at.retain(|_, time| now < *time + MEMORY_MS);
        for times in [&mut self.last_outages, &mut self.follower_stops] {
            times.retain(|node, _| evidence.broker(*node).is_some());
        }
        resumed
    }

    /// Decides whether the broker on which a shard first failed was at fault, now that the shard works on `leader`.
    fn assign_blame(&mut self, shard: &mut ShardHealth, leader: Option<BrokerId>, now: Millis) {
        let Some((first_failed_on, leader)) = shard.first_failed_on.take().zip(leader) else {
            return;
        };
        let outage = &shard.outage;
        // The move proves nothing if the shard has stopped on its new leader too, or other shards have.
        if leader == outage.broker || self.is_affected(leader, outage.began_at) {
            return;
        }
        let mut others = self
            .last_outages
            .keys()
            .filter(|node| **node != first_failed_on);
        let is_only_site = outage.broker == first_failed_on
            && outage.time < outage.began_at + CHRONIC_MS
            && !others.any(|node| self.is_affected(*node, outage.began_at));
        // If the evidence is mixed, the broker is blamed only from its second outage on.
        if is_only_site || *self.unblamed_at.entry(first_failed_on).or_insert(now) < outage.began_at
        {
            shard.blamed.insert(first_failed_on, leader);
        }
    }

    /// Whether an outage has begun on a broker shortly before `began_at`, or since.
    pub fn is_affected(&self, node: BrokerId, began_at: Millis) -> bool {
        let own = self.last_outages.get(&node);
        own.is_some_and(|own| own + CRASH_LOOP_MS >= began_at)
    }

    /// Drops the failures on a broker that an administrator has repaired.
    pub(super) fn clear_failures_on(&mut self, node: BrokerId) {
        self.unblamed_at.remove(&node);
        for shard in self.records.values_mut() {
            shard.failures.remove(&node);
        }
    }

    /// The shards that meet a condition.
    pub fn select(&self, wanted: impl Fn(&ShardHealth) -> bool) -> BTreeSet<ShardId> {
        let selected = self.records.iter().filter(|(_, shard)| wanted(shard));
        selected.map(|(id, _)| *id).collect()
    }

    /// The brokers that a failover takes only if no other can take the shard: the blamed brokers, and the brokers on
    /// which a shard has first failed and that may yet be blamed.
    pub(super) fn avoided_by_failovers(&self, now: Millis) -> BTreeSet<BrokerId> {
        self.undecided(now)
            .filter_map(|shard| shard.first_failed_on)
            .chain(self.blame.keys().copied())
            .collect()
    }

    /// The brokers that plans give nothing: the blamed brokers, and all brokers on which a shard has failed for which
    /// the blame is undecided. A broker that a failing shard has left only seems to have room.
    pub(super) fn avoided_by_plans(&self, now: Millis) -> BTreeSet<BrokerId> {
        self.undecided(now)
            .flat_map(|shard| shard.failures.keys())
            .chain(self.blame.keys())
            .copied()
            .collect()
    }

    /// The shards whose failure may still turn out to be a broker's fault. A chronic shard is at fault itself.
    fn undecided(&self, now: Millis) -> impl Iterator<Item = &ShardHealth> {
        self.records
            .values()
            .filter(move |shard| shard.first_failed_on.is_some() && !shard.is_chronic(now))
    }

    /// Where and why a shard last stopped; `None` if the shard has no history, or its group is deleted.
    pub fn outage_summary(&self, evidence: Evidence<'_>, id: ShardId) -> Option<OutageSummary> {
        let outage = &self.records.get(&id)?.outage;
        Some(OutageSummary {
            group: evidence.state.group(id.group)?.name.clone(),
            number: id.number,
            stops: outage.stops,
            broker: outage.broker,
            cause: outage.cause.clone(),
        })
    }
}
