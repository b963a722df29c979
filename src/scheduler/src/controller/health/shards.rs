//! The shards of a cluster that have stopped working, and whether a broker was at fault. It was if the shard then works
//! on another one, unless shards have stopped on both: that points to a common cause, such as their database.

use super::evidence::Evidence;
use super::reports::{Reported, ShardState, ShardStatus};
use super::shard::{Condition, Failure, ShardHealth};
use super::timing::*;
use crate::entity::*;
use crate::mutation::mutant;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Shards {
    /// A shard without an entry is healthy.
    pub records: BTreeMap<ShardId, ShardHealth>,
    /// How often each shard was restarted after a crash or a failure.
    pub restarts: BTreeMap<ShardId, u32>,
    /// For each broker, the number of shards that have failed on it and work elsewhere.
    pub blame: BTreeMap<NodeId, usize>,
    /// When a follower has last stopped on each broker.
    pub follower_stops: BTreeMap<NodeId, Millis>,
    /// When an outage has last begun on each broker.
    onsets: BTreeMap<NodeId, Millis>,
    /// When a failure on each broker was first put down to another cause. The broker is blamed for the next one.
    acquittals: BTreeMap<NodeId, Millis>,
}

impl Shards {
    /// Compares a broker's new status of a shard with its `previous` report, if this term has seen one.
    pub(super) fn compare(
        &mut self,
        evidence: Evidence<'_>,
        (id, node): (ShardId, NodeId),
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
            self.onsets.insert(node, evidence.now);
        }
        let was_ready = before == ShardState::Ready;
        shard.stop(node, &status.detail, was_ready, evidence.now);
        shard.outage.is_serious |= is_failing;
    }

    /// Returns the shards that have just begun to work again, each with the broker on which it was failing.
    pub(super) fn update(&mut self, evidence: Evidence<'_>) -> Vec<(ShardId, NodeId)> {
        let Evidence { state, now, .. } = evidence;
        for (id, shard, leader) in evidence.failing_leaders() {
            let failure = Failure {
                time: now,
                node_epoch: leader.epoch,
                leader_epoch: shard.leader_epoch,
                cause: evidence.detail(id, leader.id).to_owned(),
            };
            self.records.entry(id).or_default().fail(leader.id, failure);
        }
        let mut resumed = Vec::new();
        self.blame.clear();
        for (id, mut shard) in std::mem::take(&mut self.records) {
            let works = evidence.works(id);
            resumed.extend(shard.failing_on().filter(|_| works).map(|node| (id, node)));
            shard.advance(works, now);
            // A replica was running before it took over, so only a job has to prove itself.
            if works && (shard.is_trusted() || !evidence.is_job(id)) {
                self.assign_blame(&mut shard, evidence.leader(id), now);
            }
            let (failures, is_open) = (&mut shard.failures, shard.origin.is_some());
            failures.retain(|node, failure| {
                let epoch = evidence.broker(*node).map(|broker| broker.epoch);
                epoch == Some(failure.node_epoch) && (is_open || now < failure.time + MEMORY_MS)
            });
            shard.origin.take_if(|_| failures.is_empty());
            shard.blamed.retain(|node, _| failures.contains_key(node));
            let is_forgotten = shard.condition == Condition::Healthy && failures.is_empty();
            if state.shard(id).is_some() && !is_forgotten {
                for node in shard.blamed.keys() {
                    *self.blame.entry(*node).or_default() += 1;
                }
                self.records.insert(id, shard);
            }
        }
        self.restarts.retain(|id, _| state.shard(*id).is_some());
        self.acquittals.retain(|_, time| now < *time + MEMORY_MS);
        for times in [&mut self.onsets, &mut self.follower_stops] {
            times.retain(|node, _| evidence.broker(*node).is_some());
        }
        resumed
    }

    fn assign_blame(&mut self, shard: &mut ShardHealth, leader: Option<NodeId>, now: Millis) {
        let Some((origin, leader)) = shard.origin.take().zip(leader) else {
            return;
        };
        let outage = &shard.outage;
        if leader == outage.broker || self.is_affected(leader, outage.onset) {
            return;
        }
        let mut others = self.onsets.keys().filter(|node| **node != origin);
        let is_clear = outage.broker == origin
            && outage.time < outage.onset + CHRONIC_MS
            && !others.any(|node| self.is_affected(*node, outage.onset));
        if is_clear || *self.acquittals.entry(origin).or_insert(now) < outage.onset {
            shard.blamed.insert(origin, leader);
        }
    }

    /// Whether an outage has begun on a broker shortly before `onset`, or since.
    pub fn is_affected(&self, node: NodeId, onset: Millis) -> bool {
        let own = self.onsets.get(&node);
        own.is_some_and(|own| own + CRASH_LOOP_MS >= onset)
    }

    /// Forgets the failures on a broker that an administrator has repaired.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.acquittals.remove(&node);
        for shard in self.records.values_mut() {
            shard.failures.remove(&node);
        }
    }

    /// The shards that meet a condition.
    pub fn select(&self, wanted: impl Fn(&ShardHealth) -> bool) -> BTreeSet<ShardId> {
        let selected = self.records.iter().filter(|(_, shard)| wanted(shard));
        selected.map(|(id, _)| *id).collect()
    }

    /// The brokers that get a shard only if no other can take it: those that were at fault, and those that may be.
    pub fn avoided(&self, now: Millis) -> BTreeSet<NodeId> {
        let open = self.records.values().filter(|shard| !shard.is_chronic(now));
        let origins = open.filter_map(|shard| shard.origin);
        origins.chain(self.blame.keys().copied()).collect()
    }

    /// Where and why a shard has last stopped, for people.
    pub fn describe(&self, evidence: Evidence<'_>, id: ShardId) -> Option<String> {
        let outage = &self.records.get(&id)?.outage;
        let group = &evidence.state.group(id.group)?.name;
        let mut text = format!("shard {group}/{} has failed", id.number);
        if outage.stops > 1 {
            text += &format!(" {} times in a row, last", outage.stops);
        }
        text += &format!(" on broker {}", outage.broker);
        if !outage.cause.is_empty() {
            text += &format!(": {}", outage.cause);
        }
        Some(text)
    }
}
