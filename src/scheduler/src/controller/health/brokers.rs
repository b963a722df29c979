//! Turns leases, moves, ISRs and probes into the [`Event`]s of a cluster's brokers. The verdicts are replicated, so
//! that every filter sees them.

use super::broker::{BrokerHealth, Event, confirm_ms};
use super::evidence::Evidence;
use super::links::Links;
use super::shards::Shards;
use super::timing::*;
use crate::entity::*;
use crate::{Command, Observations};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Brokers {
    pub records: BTreeMap<NodeId, BrokerHealth>,
    /// Since when each shard has been [`Stranded`], by its leader epoch.
    stranded: BTreeMap<(ShardId, u64), Millis>,
    /// The moves that were running at the last scan.
    moves: Vec<OperatorId>,
    /// When all live replicas were first in sync. An earlier fault may be older than this term.
    in_sync_at: Option<Millis>,
    next_scan: Millis,
}

/// A shard whose leader lives but cannot commit. It has fewer than `min_isr` replicas in sync, so its eligible leader
/// replicas have every committed record.
pub struct Stranded<'a> {
    pub id: ShardId,
    pub shard: &'a Shard,
    pub leader: &'a Node,
    /// Its other replicas that should work.
    pub followers: Vec<&'a Node>,
    pub since: Millis,
}

#[derive(Default)]
pub struct Findings<'a> {
    /// The shards whose leader is at fault.
    pub stranded: Vec<Stranded<'a>>,
    pub probes: BTreeSet<NodeId>,
}

/// The inputs of one scan.
struct Scan<'a, 'b> {
    evidence: Evidence<'a>,
    observed: &'b Observations,
    shards: &'b Shards,
    records: &'b BTreeMap<NodeId, BrokerHealth>,
    live: &'b BTreeMap<NodeId, &'a Node>,
}

impl Brokers {
    pub fn record(&mut self, node: NodeId, event: Event, now: Millis) {
        if let Some(broker) = self.records.get_mut(&node) {
            broker.record(event, now);
        }
    }

    pub(super) fn update<'a>(
        &mut self,
        evidence: Evidence<'a>,
        observed: &Observations,
        shards: &Shards,
    ) -> Findings<'a> {
        let Evidence { state, now, .. } = evidence;
        let is_own = |key: &NodeKey| key.cluster == evidence.cluster;
        let expired = observed.expired.iter().map(|session| session.node);
        let expired = Vec::from_iter(expired.filter(is_own).filter_map(|key| state.node(key)));
        if now < self.next_scan && expired.is_empty() {
            return Findings::default();
        }
        let brokers = || state.nodes(evidence.cluster);
        let is_heard = |broker: &&Node| !observed.silent.contains(&evidence.key(broker.id));
        let serving = || brokers().filter(|broker| broker.may_follow());
        let live = BTreeMap::from_iter(serving().filter(is_heard).map(|live| (live.id, live)));
        // If most brokers are silent at once, the fault is probably the center's.
        if 2 * live.len() >= serving().count() {
            for broker in expired.iter().filter(|broker| broker.may_follow()) {
                self.record(broker.id, Event::LeaseLost(broker.since), now);
            }
        }
        if now < self.next_scan {
            return Findings::default();
        }
        self.next_scan = now + REPORT_INTERVAL_MS;
        self.records
            .retain(|node, _| evidence.broker(*node).is_some());
        for broker in brokers() {
            let entry = self.records.entry(broker.id);
            let health = entry.or_insert_with(|| BrokerHealth::new(broker, now));
            if live.contains_key(&broker.id) {
                health.serve(broker.epoch, state.node_load(evidence.key(broker.id)), now);
            } else {
                health.miss(broker, now);
            }
            // A single shard that fails on a broker may be the shard's fault.
            let blame = shards.blame.get(&broker.id).copied().unwrap_or(0);
            if blame > std::mem::replace(&mut health.blame, blame).max(1) {
                health.record(Event::Confirmed(Symptom::Failing, now), now);
            }
        }
        let running = state.running().filter(|step| evidence.contains(step.shard));
        let before = std::mem::replace(&mut self.moves, running.map(|step| step.id).collect());
        for operator in before.into_iter().filter_map(|id| state.operator(id)) {
            if let (Progress::Expired, Some(to)) = (&operator.progress, operator.to) {
                self.record(to, Event::MoveExpired, now);
            }
        }
        self.scan(evidence, observed, shards, &live)
    }

    /// Looks for faults in the replication between the live brokers.
    fn scan<'a>(
        &mut self,
        evidence: Evidence<'a>,
        observed: &Observations,
        shards: &Shards,
        live: &BTreeMap<NodeId, &'a Node>,
    ) -> Findings<'a> {
        let Evidence { state, now, .. } = evidence;
        let scan = Scan {
            evidence,
            observed,
            shards,
            records: &self.records,
            live,
        };
        let (mut links, mut stranded) = (Links::default(), Vec::new());
        let mut counts = live.keys().map(|node| state.node_load(evidence.key(*node)));
        if counts.any(|count| count.in_sync < count.replicas) {
            links = Links::sample(evidence, |id, leader, slot| scan.is_due(id, leader, slot));
            let unhealthy = state.unhealthy_shards();
            stranded.extend(unhealthy.filter_map(|id| scan.stranded(id, &links)));
        } else {
            self.in_sync_at.get_or_insert(now);
        }
        let mut findings = Findings::default();
        let unreachable = scan.unreachable(&links, &stranded, &mut findings.probes);
        let faults = links.faults(&unreachable);
        for (symptom, showing) in [
            (Symptom::Lagging, &faults.lagging),
            (Symptom::Isolated, &faults.isolated),
            (Symptom::Unreachable, &unreachable),
        ] {
            for (node, broker) in &mut self.records {
                if showing.contains(node) {
                    broker.record(Event::Shows(symptom), now);
                } else {
                    broker.record(Event::Clears(symptom), now);
                }
            }
        }
        let before = std::mem::take(&mut self.stranded);
        for mut shard in stranded {
            let keeps_up = |broker: &&Node| !faults.proven.contains(&broker.id);
            shard.followers.retain(keeps_up);
            let sound = shard.followers.len() + usize::from(keeps_up(&shard.leader));
            let group = state.group(shard.id.group);
            if group.is_none_or(|group| sound < group.policy.min_isr.into()) {
                continue;
            }
            let epoch = (shard.id, shard.shard.leader_epoch);
            shard.since = before.get(&epoch).copied().unwrap_or(now);
            self.stranded.insert(epoch, shard.since);
            let symptom = if unreachable.contains(&shard.leader.id) {
                Symptom::Unreachable
            } else {
                Symptom::Isolated
            };
            if now >= shard.since + confirm_ms(symptom) {
                self.record(shard.leader.id, Event::Confirmed(symptom, shard.since), now);
                findings.stranded.push(shard);
            }
        }
        findings
    }

    /// Adds the verdicts that the replicated state lacks. Returns when the evidence for the newest began, unless that
    /// may be older than this term.
    pub fn verdicts(&self, evidence: Evidence<'_>, commands: &mut Vec<Command>) -> Option<Millis> {
        let has_scanned = self.next_scan == evidence.now + REPORT_INTERVAL_MS;
        let mut onset = None;
        for (node, health) in &self.records {
            if (has_scanned || health.has_record())
                && let Some(broker) = evidence.broker(*node)
                && let verdict = health.verdict(evidence.now)
                && verdict != broker.suspicion.map(|old| (old.symptom, old.probation))
            {
                commands.push(Command::SetSuspicion(evidence.key(*node), verdict));
                onset = onset.max(Some(health.onset));
            }
        }
        onset.filter(|onset| self.in_sync_at.is_some_and(|time| time < *onset))
    }
}

impl<'a> Scan<'a, '_> {
    fn is_settled(&self, node: NodeId, timeout: Millis) -> bool {
        self.live.contains_key(&node) && self.records[&node].is_settled(timeout, self.evidence.now)
    }

    /// Whether a replica fails for a reason of its own. Programs such as Redis also fail if their leader is at fault,
    /// so that takes a full disk, or a broker of the library, which reports only faults of its storage.
    fn is_broken(&self, id: ShardId, broker: &Node) -> bool {
        let watermark = self.evidence.state.watermark(self.evidence.key(broker.id));
        self.evidence.is_failing(id, broker.id)
            && (broker.uses_library() || watermark == Watermark::High)
    }

    /// Whether a follower should be in sync with its leader by now.
    fn is_due(&self, id: ShardId, leader: NodeId, slot: &Slot) -> bool {
        let Some(follower) = self.live.get(&slot.node) else {
            return false;
        };
        // A replica that awaits its replacement would make its broker suspect again after each probation.
        let is_written_off = follower.suspicion.is_none()
            && self.observed.failed_replicas.contains(&(id, slot.node));
        self.live.contains_key(&leader)
            && (slot.sync == InSync::Yes || self.is_settled(slot.node, CATCH_UP_MS))
            && !is_written_off
            && !self.is_broken(id, follower)
            && !self.evidence.is_starting(id, leader)
            && !self.evidence.is_starting(id, slot.node)
    }

    fn stranded(&self, id: ShardId, links: &Links) -> Option<Stranded<'a>> {
        let evidence = self.evidence;
        let shard = evidence.state.shard(id)?;
        shard.elr().next().filter(|_| evidence.contains(id))?;
        let leader = *self.live.get(&shard.acting_leader()?.node)?;
        let stopped_on = self.shards.records.get(&id).map(|own| own.outage.broker);
        let mut followers = Vec::new();
        for node in shard.replicas().filter(|node| *node != leader.id) {
            // No follower needs time to catch up with a leader that it cannot reach.
            let had_time =
                leader.symptom() == Some(Symptom::Unreachable) || self.is_settled(node, REJOIN_MS);
            let fails_alone = evidence.is_failing(id, node)
                && (links.works(leader.id, node) || stopped_on == Some(node));
            if had_time && !fails_alone && !evidence.is_starting(id, node) {
                let follower = self.live.get(&node).copied();
                followers.extend(follower.filter(|follower| !self.is_broken(id, follower)));
            }
        }
        let is_eligible = |broker: &&Node| shard.elr().any(|node| node == broker.id);
        let has_successor = followers.iter().any(is_eligible);
        (has_successor && !evidence.is_starting(id, leader.id)).then_some(Stranded {
            id,
            shard,
            leader,
            followers,
            since: evidence.now,
        })
    }

    /// The brokers that the center cannot reach, and the next `probes`. The center may be unable to reach any broker,
    /// so a leader counts only if one of its followers accepts connections.
    fn unreachable(
        &self,
        links: &Links,
        stranded: &[Stranded<'_>],
        probes: &mut BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let now = self.evidence.now;
        let accepts = |node: &NodeId| self.records[node].accepts(now);
        let mut leaders = links.unfollowed();
        for shard in stranded {
            let followers = || shard.followers.iter().map(|broker| broker.id).collect();
            leaders.entry(shard.leader.id).or_insert_with(followers);
        }
        let mut doubted = BTreeSet::new();
        for (leader, followers) in leaders.iter().take(PROBED_LEADERS_MAX) {
            probes.extend(followers.iter().take(STRIKES).chain([leader]));
            if followers.iter().any(|node| accepts(node) == Some(true)) {
                doubted.insert(*leader);
            }
        }
        let is_known = |node: &&NodeId| self.records[*node].has(Symptom::Unreachable, now);
        doubted.extend(self.live.keys().filter(is_known));
        probes.extend(&doubted);
        doubted.retain(|node| accepts(node) == Some(false));
        doubted
    }
}
