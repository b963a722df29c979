//! Decides which brokers are suspect, from lost leases, ISRs, probes, shard reports and moves that have timed out.
//! The verdict is replicated, so that every filter sees it; the evidence stays on the Raft leader.
//!
//! It also takes the shards that refuse writes from a suspect leader. Such a shard has fewer than `min_isr` replicas in
//! sync, so its eligible leader replicas have every committed record.

mod history;
mod links;

use super::readiness::{ShardReports, ShardState};
use crate::constraints::Rank;
use crate::entity::*;
use crate::mutation::mutant;
use crate::{Command, LeaderChoice, Observations, Session, State};
use history::{History, confirm_ms};
use links::Links;
use std::collections::{BTreeMap, BTreeSet};

const SCAN_INTERVAL_MS: Millis = 1_000;
/// How long a broker that has returned may take from one replica in sync to the next.
const CATCH_UP_MS: Millis = 60_000;
/// How long a replica that has every committed record may take to rejoin the ISR.
const REJOIN_MS: Millis = 10_000;
/// How long a shard refuses writes before it tries a leader that is as suspect as its current one.
const RETRY_MS: Millis = 60_000;
/// One shard that fails on a broker may be the shard's fault.
const FAILED_SHARDS_MIN: usize = 2;
/// Most leaders of a cluster that one scan probes, and most followers with each.
const PROBED_LEADERS_MAX: usize = 16;
const PROBED_FOLLOWERS_MAX: usize = 3;

/// The evidence of this term.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    brokers: BTreeMap<NodeKey, History>,
    /// Since when each shard has been [stranded](Evidence::stranded), by its leader epoch.
    stranded: BTreeMap<(ShardId, u64), Millis>,
    /// The moves that were running at the last scan.
    moves: Vec<OperatorId>,
    first_scan: Option<Millis>,
    next_scan: Millis,
}

/// What a pass knows.
pub(super) struct Evidence<'a> {
    pub(super) state: &'a State,
    pub(super) observed: &'a Observations,
    pub(super) reports: &'a ShardReports,
    /// For each broker, the number of shards that have failed on it and work elsewhere.
    pub(super) failed_shards: &'a BTreeMap<NodeKey, usize>,
    /// Successors that did not catch up in time.
    pub(super) slow: &'a BTreeSet<NodeKey>,
    pub(super) now: Millis,
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) verdicts: Vec<Command>,
    /// When the evidence for the newest verdict began; `None` if the faults may be older than this term.
    pub(super) onset: Option<Millis>,
    pub(super) takeovers: Vec<LeaderChoice>,
    pub(super) probes: BTreeSet<NodeKey>,
}

/// A shard whose leader lives but cannot commit, and that another live replica could lead.
struct Stranded<'a> {
    id: ShardId,
    shard: &'a Shard,
    min_isr: usize,
    leader: &'a Node,
    /// Its other live replicas.
    followers: Vec<&'a Node>,
}

impl Suspects {
    pub(super) fn probed(&mut self, session: Session, accepts: bool, now: Millis) {
        if let Some(history) = self.brokers.get_mut(&session.node) {
            history.probe = Some((now, accepts));
        }
    }

    pub(super) fn decide(&mut self, evidence: &Evidence<'_>) -> Findings {
        let Evidence {
            state,
            observed,
            now,
            ..
        } = *evidence;
        let mut findings = Findings::default();
        let is_due = now >= self.next_scan;
        let has_suspects = || {
            state
                .nodes
                .iter()
                .any(|(_, entry)| entry.node.suspicion.is_some())
        };
        if !is_due && !has_suspects() && evidence.slow.is_empty() && observed.expired.is_empty()
            || mutant!(NeverSuspects)
        {
            return findings;
        }
        let first_scan = *self.first_scan.get_or_insert(now);
        self.note_incidents(evidence);
        if is_due {
            self.next_scan = now + SCAN_INTERVAL_MS;
            self.update(evidence);
            let before = std::mem::take(&mut self.stranded);
            for cluster in state.clusters() {
                self.scan(evidence, cluster.id, &before, &mut findings);
            }
        }
        for (key, history) in &mut self.brokers {
            let Some(broker) = state.node(*key) else {
                continue;
            };
            let verdict = history.reconcile(broker, now);
            if verdict
                != broker
                    .suspicion
                    .map(|suspicion| (suspicion.symptom, suspicion.probation))
            {
                findings.verdicts.push(Command::SetSuspicion(*key, verdict));
                let is_new = history.onset > first_scan && !history.is_inherited;
                findings.onset = findings.onset.max(is_new.then_some(history.onset));
            }
        }
        findings
    }

    fn note_incidents(&mut self, evidence: &Evidence<'_>) {
        let Evidence {
            state,
            observed,
            now,
            ..
        } = *evidence;
        // If most brokers are silent at once, the fault is probably the center's.
        let mut is_heard = BTreeMap::new();
        for Session { node: key, .. } in &observed.expired {
            let is_heard = *is_heard.entry(key.cluster).or_insert_with(|| {
                let silent = observed
                    .silent
                    .iter()
                    .filter(|other| other.cluster == key.cluster);
                evidence.live(key.cluster).count() >= silent.count()
            });
            let failed = state
                .node(*key)
                .filter(|broker| is_heard && broker.may_follow());
            if let Some((history, broker)) = self.brokers.get_mut(key).zip(failed) {
                history.lose_lease(broker, now);
            }
        }
        let moves = std::mem::replace(
            &mut self.moves,
            state.running().map(|operator| operator.id).collect(),
        );
        let timed_out = moves.into_iter().filter_map(|id| {
            let operator = state
                .operator(id)
                .filter(|operator| operator.progress == Progress::Expired)?;
            Some(NodeKey {
                cluster: state.group(operator.shard.group)?.cluster,
                node: operator.to?,
            })
        });
        for key in timed_out {
            self.brokers
                .entry(key)
                .and_modify(|history| history.time_out(now));
        }
        for key in evidence.slow {
            self.brokers
                .entry(*key)
                .and_modify(|history| history.confirm(Symptom::Slow, now, now));
        }
    }

    fn update(&mut self, evidence: &Evidence<'_>) {
        let Evidence { state, now, .. } = *evidence;
        self.brokers.retain(|key, _| state.node(*key).is_some());
        for (key, entry) in state.nodes.iter() {
            let history = self
                .brokers
                .entry(*key)
                .or_insert_with(|| History::new(&entry.node, now));
            history.update(
                &entry.node,
                entry.node_load,
                evidence.is_live(*key, &entry.node),
                now,
            );
            let failed = evidence.failed_shards.get(key).copied().unwrap_or(0);
            if failed > std::mem::replace(&mut history.failed_shards, failed)
                && failed >= FAILED_SHARDS_MIN
            {
                history.confirm(Symptom::Failing, now, now);
            }
        }
    }

    /// Looks for faults in the replication between the live brokers of a cluster.
    fn scan(
        &mut self,
        evidence: &Evidence<'_>,
        cluster: ClusterId,
        before: &BTreeMap<(ShardId, u64), Millis>,
        findings: &mut Findings,
    ) {
        let Evidence {
            state,
            observed,
            now,
            ..
        } = *evidence;
        let key = |node| NodeKey { cluster, node };
        let live: BTreeMap<NodeId, &Node> = evidence
            .live(cluster)
            .map(|broker| (broker.id, broker))
            .collect();
        let mut counts = live.keys().map(|node| state.node_load(key(*node)));
        let has_gaps = counts.any(|count| count.in_sync < count.replicas);
        let is_settled = |node, timeout| {
            live.contains_key(&node) && self.brokers[&key(node)].is_settled(timeout, now)
        };
        let should_replicate = |id, leader, slot: &Slot| {
            let timeout = if slot.sync == InSync::Yes {
                0
            } else {
                CATCH_UP_MS
            };
            // A replica that awaits its replacement would make its broker suspect again after each probation.
            let is_written_off = observed.failed_replicas.contains(&(id, slot.node))
                && live
                    .get(&slot.node)
                    .is_some_and(|broker| broker.suspicion.is_none());
            live.contains_key(&leader)
                && is_settled(slot.node, timeout)
                && !is_written_off
                && !evidence.is_starting(id, leader)
                && !evidence.is_starting(id, slot.node)
        };
        let mut links = Links::default();
        let mut stranded = Vec::new();
        if has_gaps {
            links = Links::sample(state, cluster, should_replicate);
            let may_rejoin = |node| is_settled(node, REJOIN_MS);
            stranded.extend(
                state
                    .unhealthy_shards()
                    .filter_map(|id| evidence.stranded(cluster, id, &live, &links, may_rejoin)),
            );
        }
        let mut doubted = links.unfollowed();
        for Stranded {
            leader, followers, ..
        } in &stranded
        {
            doubted
                .entry(leader.id)
                .or_insert_with(|| followers.iter().map(|broker| broker.id).collect());
        }
        let unreachable = self.unreachable(evidence, cluster, &doubted, &mut findings.probes);
        let blame = links.blame(&unreachable);
        let is_first_scan = self.first_scan == Some(now);
        for node in state.nodes(cluster).map(|broker| broker.id) {
            let Some(history) = self.brokers.get_mut(&key(node)) else {
                continue;
            };
            history.is_inherited = has_gaps && (is_first_scan || history.is_inherited);
            history.observe(Symptom::Lagging, blame.lagging.contains(&node), now);
            history.observe(Symptom::Isolated, blame.deserted.contains(&node), now);
            history.observe(Symptom::Unreachable, unreachable.contains(&node), now);
        }
        let mut gained = BTreeMap::new();
        for mut shard in stranded {
            let lags = |broker: &Node| blame.proven.contains(&broker.id);
            shard.followers.retain(|broker| !lags(broker));
            if shard.followers.len() + usize::from(!lags(shard.leader)) < shard.min_isr {
                continue;
            }
            let epoch = (shard.id, shard.shard.leader_epoch);
            let since = before.get(&epoch).copied().unwrap_or(now);
            self.stranded.insert(epoch, since);
            let successor = self.successor(evidence, cluster, &shard, since, &gained);
            let leader = self.brokers.get_mut(&key(shard.leader.id));
            let symptom = if unreachable.contains(&shard.leader.id) {
                Symptom::Unreachable
            } else {
                Symptom::Isolated
            };
            let Some(history) = leader.filter(|_| now >= since + confirm_ms(symptom)) else {
                continue;
            };
            history.confirm(symptom, since, now);
            if let Some(to) = successor {
                history.depose(now);
                *gained.entry(to).or_default() += 1;
                let expected = shard.shard.shard_epoch;
                findings.takeovers.push(LeaderChoice {
                    shard: shard.id,
                    expected,
                    to,
                    ends_handover: false,
                });
            }
        }
    }

    /// The brokers that the center cannot reach, and the next `probes`. The center may be unable to reach any broker,
    /// so a `doubted` leader counts only if one of its followers accepts connections.
    fn unreachable(
        &self,
        evidence: &Evidence<'_>,
        cluster: ClusterId,
        doubted: &BTreeMap<NodeId, Vec<NodeId>>,
        probes: &mut BTreeSet<NodeKey>,
    ) -> BTreeSet<NodeId> {
        let key = |node| NodeKey { cluster, node };
        let accepts = |node| self.brokers[&key(node)].accepts(evidence.now);
        let mut unreachable = BTreeSet::new();
        for (leader, followers) in doubted.iter().take(PROBED_LEADERS_MAX) {
            probes.extend(
                followers
                    .iter()
                    .take(PROBED_FOLLOWERS_MAX)
                    .chain([leader])
                    .copied()
                    .map(key),
            );
            if accepts(*leader) == Some(false)
                && followers
                    .iter()
                    .any(|follower| accepts(*follower) == Some(true))
            {
                unreachable.insert(*leader);
            }
        }
        for node in evidence.live(cluster).map(|broker| broker.id) {
            if self.brokers[&key(node)].has(Symptom::Unreachable, evidence.now) {
                probes.insert(key(node));
                unreachable.extend((accepts(node) == Some(false)).then_some(node));
            }
        }
        unreachable
    }

    /// The replica that takes over a shard. `gained` counts the shards that this scan has given to each broker.
    fn successor(
        &self,
        evidence: &Evidence<'_>,
        cluster: ClusterId,
        stranded: &Stranded<'_>,
        since: Millis,
        gained: &BTreeMap<NodeId, u32>,
    ) -> Option<NodeId> {
        let Stranded {
            shard,
            leader,
            followers,
            ..
        } = stranded;
        let symptom = leader
            .symptom()
            .filter(|symptom| *symptom >= Symptom::Isolated)?;
        // An asynchronous leader that clients can reach has their writes, and no other replica does.
        let is_asynchronous = followers
            .iter()
            .chain([leader])
            .any(|broker| broker.is_asynchronous);
        if is_asynchronous && symptom != Symptom::Unreachable && !leader.draining {
            return None;
        }
        let candidates = followers.iter().filter(|broker| {
            let is_better = broker.symptom() < Some(symptom) || evidence.now >= since + RETRY_MS;
            is_better
                && broker.symptom() != Some(Symptom::Unreachable)
                && shard.is_complete_on(broker.id)
        });
        let best = candidates.min_by_key(|broker| {
            let key = NodeKey {
                cluster,
                node: broker.id,
            };
            let leaders =
                evidence.state.node_load(key).leaders + gained.get(&broker.id).unwrap_or(&0);
            (
                self.brokers[&key].deposed_at,
                !broker.may_lead(),
                Rank::new(broker, 0, leaders),
            )
        });
        best.map(|broker| broker.id)
    }
}

impl<'a> Evidence<'a> {
    fn is_live(&self, key: NodeKey, broker: &Node) -> bool {
        broker.may_follow() && !self.observed.silent.contains(&key)
    }

    fn live(&self, cluster: ClusterId) -> impl Iterator<Item = &'a Node> {
        self.state.nodes(cluster).filter(move |broker| {
            self.is_live(
                NodeKey {
                    cluster,
                    node: broker.id,
                },
                broker,
            )
        })
    }

    fn is_starting(&self, id: ShardId, node: NodeId) -> bool {
        self.reports.state(self.state, id, node) == Some(ShardState::Starting)
    }

    fn stranded(
        &self,
        cluster: ClusterId,
        id: ShardId,
        live: &BTreeMap<NodeId, &'a Node>,
        links: &Links,
        may_rejoin: impl Fn(NodeId) -> bool,
    ) -> Option<Stranded<'a>> {
        let shard = self
            .state
            .shard(id)
            .filter(|shard| shard.elr().next().is_some())?;
        let group = self
            .state
            .group(id.group)
            .filter(|group| group.cluster == cluster)?;
        let leader = *live.get(&shard.acting_leader()?.node)?;
        // No follower needs time to catch up with a leader that it cannot reach.
        let may_rejoin = |node| leader.symptom() == Some(Symptom::Unreachable) || may_rejoin(node);
        // A replica also reports a failure if its leader is at fault, so that alone proves nothing.
        let is_broken = |node| {
            self.reports.state(self.state, id, node) == Some(ShardState::Failing)
                && (links.works(leader.id, node)
                    || self
                        .reports
                        .lapses
                        .shards
                        .get(&id)
                        .is_some_and(|lapse| lapse.broker.node == node))
        };
        let others = shard.replicas().filter(|node| {
            *node != leader.id
                && !is_broken(*node)
                && may_rejoin(*node)
                && !self.is_starting(id, *node)
        });
        let followers: Vec<&Node> = others.filter_map(|node| live.get(&node).copied()).collect();
        let has_eligible = shard
            .elr()
            .any(|node| followers.iter().any(|broker| broker.id == node));
        (has_eligible && !self.is_starting(id, leader.id)).then(|| Stranded {
            id,
            shard,
            min_isr: group.policy.min_isr.into(),
            leader,
            followers,
        })
    }
}
