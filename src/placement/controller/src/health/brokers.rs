//! Turns leases, moves, ISRs and probes into the [`Event`]s of a cluster's brokers. The resulting suspicions are
//! replicated, so that every placement filter sees them.

use super::broker::{BrokerHealth, Event, confirm_ms};
use super::broker_state::BrokerStates;
use super::evidence::Evidence;
use super::links::Links;
use super::shards::Shards;
use super::timing::*;
use placement_model::Command;
use placement_model::entity::*;
use scheduler::Observations;
use std::collections::{BTreeMap, BTreeSet};

/// The symptoms of a cluster's brokers, and what one scan has to remember for the next.
#[derive(Debug, Default)]
pub struct Brokers {
    pub records: BTreeMap<BrokerId, BrokerHealth>,
    /// Since when each shard has been a [`StuckShard`], by shard and leader epoch.
    stuck: BTreeMap<(ShardId, u64), Millis>,
    /// The moves that were running at the last scan.
    moves: Vec<OperatorId>,
    /// When the brokers were last scanned for symptoms; `None` before the first scan of this term.
    pub(super) last_scan: Option<Millis>,
}

/// A shard whose leader is alive but cannot commit. The shard has fewer than `min_isr` replicas in sync, so its
/// eligible leader replicas have every committed record.
pub struct StuckShard<'a> {
    pub id: ShardId,
    pub shard: &'a Shard,
    pub leader: &'a Broker,
    /// The live brokers of the shard's other replicas, without those that have a fault of their own or are starting.
    pub followers: Vec<&'a Broker>,
    /// Since when the shard has been stuck under this leader.
    pub since: Millis,
}

/// What a scan leaves for the pass to act on.
#[derive(Default)]
pub struct Findings<'a> {
    /// The stuck shards whose leader is confirmed to be at fault.
    pub stuck: Vec<StuckShard<'a>>,
    /// The brokers that the center should try to connect to.
    pub probes: BTreeSet<BrokerId>,
}

/// The inputs of one scan.
struct Scan<'a, 'b> {
    evidence: Evidence<'a>,
    observed: &'b Observations,
    shards: &'b Shards,
    records: &'b BTreeMap<BrokerId, BrokerHealth>,
    /// The brokers that serve, are not stopping, and send heartbeats.
    live: &'b BTreeMap<BrokerId, &'a Broker>,
}

impl Brokers {
    /// Records evidence against a broker. A broker that no scan has seen yet is ignored.
    pub fn record(&mut self, node: BrokerId, event: Event, now: Millis) {
        if let Some(broker) = self.records.get_mut(&node) {
            broker.record(event, now);
        }
    }

    /// Records expired leases and crashes in every pass, and scans for the other symptoms once per
    /// [`REPORT_INTERVAL_MS`].
    pub(super) fn update<'a>(
        &mut self,
        evidence: Evidence<'a>,
        observed: &Observations,
        shards: &Shards,
    ) -> Findings<'a> {
        let Evidence { state, now, .. } = evidence;
        let verdicts = observed.verdicts.iter();
        let verdicts = verdicts.filter(|(key, _)| key.cluster == evidence.cluster);
        let lost = verdicts
            .clone()
            .filter(|(_, verdict)| verdict.loss.is_some());
        let expired = Vec::from_iter(lost.filter_map(|(key, _)| state.broker(key)));
        for (key, _) in verdicts.filter(|(_, verdict)| verdict.is_reported) {
            self.record(key.node, Event::Silent, now);
        }
        let is_scan_due = self
            .last_scan
            .is_none_or(|last| now >= last + REPORT_INTERVAL_MS);
        if !is_scan_due && expired.is_empty() {
            return Findings::default();
        }
        let brokers = || state.brokers(evidence.cluster);
        let is_responsive =
            |broker: &&Broker| !observed.verdicts.is_silent(evidence.key(broker.id));
        let serving = || brokers().filter(|broker| broker.may_follow());
        let live = BTreeMap::from_iter(serving().filter(is_responsive).map(|live| (live.id, live)));
        // If most brokers miss their heartbeats at once, the fault is probably the center's.
        if 2 * live.len() >= serving().count() {
            for broker in expired.iter().filter(|broker| broker.may_follow()) {
                self.record(broker.id, Event::LeaseLost(broker.since), now);
            }
        }
        if !is_scan_due {
            return Findings::default();
        }
        self.last_scan = Some(now);
        self.records
            .retain(|node, _| evidence.broker(*node).is_some());
        for broker in brokers() {
            let entry = self.records.entry(broker.id);
            let health = entry.or_insert_with(|| BrokerHealth::new(broker, now));
            if live.contains_key(&broker.id) {
                health.record_progress(
                    broker.epoch,
                    state.broker_counts(evidence.key(broker.id)),
                    now,
                );
            } else {
                health.record_absence(broker, now);
            }
            // A single shard that fails on a broker may be the shard's fault.
            let blamed_shards = shards.blame.get(&broker.id).copied().unwrap_or(0);
            let blamed_before = std::mem::replace(&mut health.blamed_shards, blamed_shards);
            if blamed_shards > blamed_before.max(1) {
                health.record(Event::Confirmed(Symptom::Failing), now);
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

    /// Checks the replication between the live brokers for faults.
    fn scan<'a>(
        &mut self,
        evidence: Evidence<'a>,
        observed: &Observations,
        shards: &Shards,
        live: &BTreeMap<BrokerId, &'a Broker>,
    ) -> Findings<'a> {
        let Evidence { state, now, .. } = evidence;
        let scan = Scan {
            evidence,
            observed,
            shards,
            records: &self.records,
            live,
        };
        let (mut links, mut stuck) = (Links::default(), Vec::new());
        let mut counts = live
            .keys()
            .map(|node| state.broker_counts(evidence.key(*node)));
        if counts.any(|count| count.in_sync < count.replicas) {
            links = Links::sample(evidence, |id, leader, slot| {
                scan.should_be_in_sync(id, leader, slot)
            });
            let unhealthy = state.unhealthy_shards();
            stuck.extend(unhealthy.filter_map(|id| scan.stuck(id, &links)));
        }
        let mut findings = Findings::default();
        let unreachable = scan.unreachable(&links, &stuck, &mut findings.probes);
        let faults = links.faults(&unreachable);
        for (symptom, showing) in [
            (Symptom::Lagging, &faults.lagging),
            (Symptom::Isolated, &faults.isolated),
            (Symptom::Unreachable, &unreachable),
        ] {
            for (node, broker) in &mut self.records {
                if showing.contains(node) {
                    broker.record(Event::Shows(symptom), now);
                } else if symptom != Symptom::Lagging || live.contains_key(node) {
                    // A broker that misses its heartbeats has not caught up, or freezing would hide its lag.
                    broker.record(Event::Clears(symptom), now);
                }
            }
        }
        let before = std::mem::take(&mut self.stuck);
        for mut shard in stuck {
            let keeps_up = |broker: &&Broker| !faults.confirmed_lagging.contains(&broker.id);
            shard.followers.retain(keeps_up);
            let working = shard.followers.len() + usize::from(keeps_up(&shard.leader));
            let group = state.group(shard.id.group);
            // With too few working replicas, the shard would be stuck under any leader.
            if group.is_none_or(|group| working < group.policy.min_isr.into()) {
                continue;
            }
            let epoch = (shard.id, shard.shard.leader_epoch);
            shard.since = before.get(&epoch).copied().unwrap_or(now);
            self.stuck.insert(epoch, shard.since);
            let symptom = if unreachable.contains(&shard.leader.id) {
                Symptom::Unreachable
            } else {
                Symptom::Isolated
            };
            if now >= shard.since + confirm_ms(symptom) {
                self.record(shard.leader.id, Event::Confirmed(symptom), now);
                findings.stuck.push(shard);
            }
        }
        findings
    }

    /// Adds a command for each broker whose replicated suspicion differs from its state in `states`.
    pub fn propose_suspicions(
        &self,
        evidence: Evidence<'_>,
        states: &BrokerStates,
        commands: &mut Vec<Command>,
    ) {
        let has_scanned = self.last_scan == Some(evidence.now);
        for (node, health) in &self.records {
            if (has_scanned || health.has_had_probation())
                && let Some(broker) = evidence.broker(*node)
                && let suspicion = states.get(*node).suspicion()
                && suspicion != broker.suspicion.map(|old| (old.symptom, old.probation))
            {
                commands.push(Command::SetSuspicion(evidence.key(*node), suspicion));
            }
        }
    }
}

impl<'a> Scan<'a, '_> {
    /// Whether a broker is live, and has had its time to catch up; see [`BrokerHealth::is_settled`].
    fn is_settled(&self, node: BrokerId, timeout: Millis) -> bool {
        self.live.contains_key(&node) && self.records[&node].is_settled(timeout, self.evidence.now)
    }

    /// Whether a replica fails for a reason of its own. Programs such as Redis also report a failure if their leader is
    /// at fault. The report therefore counts only with a full disk, or from a broker built on the library, which
    /// reports only faults of its storage.
    fn has_own_fault(&self, id: ShardId, broker: &Broker) -> bool {
        let watermark = self.evidence.state.watermark(self.evidence.key(broker.id));
        self.evidence.is_failing(id, broker.id)
            && (broker.uses_library() || watermark == Watermark::High)
    }

    /// Whether a follower should be in sync with its leader by now.
    fn should_be_in_sync(&self, id: ShardId, leader: BrokerId, slot: &Slot) -> bool {
        let Some(follower) = self.live.get(&slot.node) else {
            return false;
        };
        // A replica that awaits its replacement would make its broker suspect again after each probation.
        let awaits_replacement = follower.suspicion.is_none()
            && self.observed.failed_replicas.contains(&(id, slot.node));
        self.live.contains_key(&leader)
            && (slot.sync == InSync::Yes || self.is_settled(slot.node, CATCH_UP_MS))
            && !awaits_replacement
            && !self.has_own_fault(id, follower)
            && !self.evidence.is_starting(id, leader)
            && !self.evidence.is_starting(id, slot.node)
    }

    /// Returns the shard as stuck if it is below `min_isr` under a live leader, and an eligible leader replica works.
    fn stuck(&self, id: ShardId, links: &Links) -> Option<StuckShard<'a>> {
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
                followers.extend(follower.filter(|follower| !self.has_own_fault(id, follower)));
            }
        }
        let is_eligible = |broker: &&Broker| shard.elr().any(|node| node == broker.id);
        let has_successor = followers.iter().any(is_eligible);
        (has_successor && !evidence.is_starting(id, leader.id)).then_some(StuckShard {
            id,
            shard,
            leader,
            followers,
            since: evidence.now,
        })
    }

    /// Returns the leaders that the center cannot reach, and adds the brokers to probe next to `probes`. The center may
    /// be unable to reach any broker, so a leader counts only if one of its followers accepts connections.
    fn unreachable(
        &self,
        links: &Links,
        stuck: &[StuckShard<'_>],
        probes: &mut BTreeSet<BrokerId>,
    ) -> BTreeSet<BrokerId> {
        let now = self.evidence.now;
        let accepts = |node: &BrokerId| self.records[node].accepts(now);
        let mut leaders = links.unfollowed();
        for shard in stuck {
            let followers = || shard.followers.iter().map(|broker| broker.id).collect();
            leaders.entry(shard.leader.id).or_insert_with(followers);
        }
        let mut candidates = BTreeSet::new();
        for (leader, followers) in leaders.iter().take(PROBED_LEADERS_MAX) {
            probes.extend(followers.iter().take(PATTERN_COUNT).chain([leader]));
            if followers.iter().any(|node| accepts(node) == Some(true)) {
                candidates.insert(*leader);
            }
        }
        let is_known =
            |node: &&BrokerId| self.records[*node].has_symptom(Symptom::Unreachable, now);
        candidates.extend(self.live.keys().filter(is_known));
        probes.extend(&candidates);
        candidates.retain(|node| accepts(node) == Some(false));
        candidates
    }
}
