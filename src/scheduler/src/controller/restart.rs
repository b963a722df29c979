//! Watches the broker that a rolling restart has restarted, so that a release that fails after a while goes no further.
//!
//! A new version runs on that broker, and also wherever its jobs have gone if it is on those disks already. Both must
//! work for the soak time. A worker returns empty, so it gets canaries: a job of each group that is untested.

use super::health::timing::{REPLACEMENT_MS, SOAK_DEADLINE_PERCENT};
use super::health::{ClusterHealth, Evidence, Runs, ShardHealth};
use super::{Core, Host};
use crate::constraints::Urgency;
use crate::entity::*;
use crate::{Command, Observations, Session};
use std::collections::BTreeSet;

/// The turn of one broker in a rolling restart.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    /// The id of the restart.
    pub restart: u64,
    /// The registration that has to end.
    pub broker: Session,
    /// In log time.
    pub since: Millis,
    /// How long it may take.
    pub timeout: Millis,
    /// How long the broker is watched; `None` for the cluster's setting. With 0, failures are ignored.
    pub soak_ms: Option<Millis>,
    /// Whether no broker follows.
    pub is_last: bool,
}

/// The progress of a [`Turn`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// No new process serves yet.
    #[default]
    Stopping,
    /// It serves, and shards that it has handed over are starting or recovering.
    Returned,
    /// Its canaries are starting.
    Canary,
    /// Everything works, and has to until this time.
    Soaking(Millis),
    /// The broker works, or was scaled in.
    Passed,
    /// The restart does not go on until this failure has ended.
    Failed(String),
}

/// How the last process of the new version has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Shutdown,
    Crash,
}

#[derive(Debug, Default)]
pub(super) struct Restart {
    pub id: u64,
    since: Millis,
    /// The shards that were failing before the restart.
    excused: BTreeSet<ShardId>,
    /// The brokers and the shards that may run the new version.
    brokers: BTreeSet<NodeId>,
    shards: BTreeSet<ShardId>,
    has_reports: bool,
    has_ephemeral: bool,
    /// Whether a broker has passed while it led a shard, or nothing is watched.
    is_tested: bool,
    /// The groups whose canaries have passed.
    tested: BTreeSet<GroupId>,
    /// Whether the previous worker has never returned. A release that cannot start looks the same.
    has_skipped: bool,
    turn: Watch,
}

#[derive(Debug, Default)]
struct Watch {
    broker: Option<Session>,
    phase: Phase,
    /// Its new registration, or that of its replacement, while that serves.
    serving: Option<Session>,
    exit: Option<Exit>,
    /// When the center has forgotten the worker.
    gone_since: Option<Millis>,
    /// The shards that the turn has moved, and those of them that have not started yet.
    moved: BTreeSet<ShardId>,
    starting: BTreeSet<ShardId>,
    /// Whether anything has gone wrong, so that the turn is neither skipped nor cut short.
    has_failed: bool,
}

/// Whether a shard is failing, or keeps crashing.
fn is_broken(shard: &ShardHealth) -> bool {
    !shard.is_trusted() && shard.outage.is_serious
}

impl Restart {
    pub fn new(id: u64, health: &ClusterHealth, evidence: Evidence<'_>) -> Restart {
        let mut restart = Restart {
            id,
            since: evidence.now,
            ..Restart::default()
        };
        if evidence.reports.due_in(evidence.now) > 0 {
            // Only the previous leader of the center knew which jobs have moved.
            let all = evidence.state.walk(evidence.cluster, None);
            let all = all.map(|(cursor, _)| cursor.shard);
            restart.shards.extend(all.filter(|id| evidence.is_job(*id)));
        } else {
            restart.excused = health.shards.select(is_broken);
        }
        restart
    }

    /// Advances the phase. Returns the transfers of canaries.
    pub fn advance(
        &mut self,
        turn: &Turn,
        (health, evidence): (&ClusterHealth, Evidence<'_>),
        observed: &Observations,
        log_time: Millis,
    ) -> Vec<Command> {
        let Evidence { state, now, .. } = evidence;
        self.follow_shards(turn, health, evidence);
        let serving = self.follow_broker(turn, evidence);
        let soak_ms = turn
            .soak_ms
            .unwrap_or(state.restart_soak_ms(evidence.cluster));
        let is_watched = soak_ms > 0 && (self.has_reports || evidence.reports.due_in(now) > 0);
        let is_late = log_time >= turn.since + turn.timeout * SOAK_DEADLINE_PERCENT / 100;
        let trouble = is_watched.then(|| self.trouble(health, evidence)).flatten();
        let mut transfers = Vec::new();
        self.turn.phase = match (trouble, serving, &self.turn.phase) {
            (Some(phase), ..) => phase,
            (_, None, _) => self.while_away(turn, evidence),
            _ if !is_watched => {
                self.is_tested = true;
                Phase::Passed
            }
            (_, _, Phase::Passed) => Phase::Passed,
            (_, Some(node), &Phase::Soaking(until)) => {
                let stopped = health.shards.follower_stops.get(&node);
                let renewed = until.max(stopped.map_or(0, |time| time + soak_ms));
                self.turn.has_failed |= renewed > until;
                if now >= renewed || is_late && !self.turn.has_failed {
                    self.pass(node, evidence)
                } else {
                    Phase::Soaking(renewed)
                }
            }
            (_, _, Phase::Canary) if !self.turn.starting.is_empty() => Phase::Canary,
            _ if !self.turn.starting.is_empty() => Phase::Returned,
            // A transfer can be refused, so the soak begins only when none is missing.
            (_, Some(node), _) => {
                transfers = self.canaries(node, evidence, observed);
                match transfers[..] {
                    [] => Phase::Soaking(now + soak_ms),
                    _ => Phase::Canary,
                }
            }
        };
        self.turn.has_failed |= matches!(self.turn.phase, Phase::Failed(_));
        transfers
    }

    fn follow_shards(&mut self, turn: &Turn, health: &ClusterHealth, evidence: Evidence<'_>) {
        if self.turn.broker != Some(turn.broker) {
            let last = std::mem::take(&mut self.turn);
            self.has_skipped =
                last.broker.is_some() && last.serving.is_none() && last.exit.is_none();
            self.turn.broker = Some(turn.broker);
        }
        let mut reporters = evidence.reporters();
        self.has_reports |= reporters.any(|(_, reported)| !reported.shards.is_empty());
        let mut brokers = evidence.state.nodes(evidence.cluster);
        self.has_ephemeral |= brokers.any(|broker| broker.is_ephemeral);
        let shards = &health.shards;
        self.excused = &self.excused & &shards.select(|shard| !shard.is_trusted());
        for (id, from) in &health.taken_from {
            if from.contains(&turn.broker.node.node) {
                self.shards.insert(*id);
                self.turn.moved.insert(*id);
                self.turn.starting.insert(*id);
            }
        }
        self.turn.starting.retain(|id| {
            evidence.leader(*id).is_some() && !self.excused.contains(id) && !evidence.works(*id)
        });
        let on_new = |shard: &ShardHealth| self.brokers.contains(&shard.outage.broker);
        let stopped = shards.select(|shard| !shard.is_trusted() && on_new(shard));
        self.shards.extend(stopped);
    }

    /// Returns the restarted broker or its replacement, while it serves.
    fn follow_broker(
        &mut self,
        turn: &Turn,
        Evidence { state, .. }: Evidence<'_>,
    ) -> Option<NodeId> {
        let watch = &mut self.turn;
        if let Some(Session { node: key, epoch }) = watch.serving {
            match state.node(key).filter(|broker| broker.epoch == epoch) {
                Some(broker) if broker.may_follow() => return Some(key.node),
                Some(broker) if broker.stopping => watch.exit = Some(Exit::Shutdown),
                _ => watch.exit = Some(Exit::Crash),
            }
            watch.has_failed |= watch.exit == Some(Exit::Crash);
            watch.serving = None;
        }
        let Session { node: old, epoch } = turn.broker;
        let broker = match state.node(old) {
            Some(broker) if broker.may_follow() && broker.epoch > epoch => broker,
            Some(_) => return None,
            None => state.replacement(old, turn.since)?,
        };
        let (node, epoch) = (broker.id, broker.epoch);
        let key = NodeKey { node, ..old };
        watch.serving = Some(Session { node: key, epoch });
        watch.gone_since = None;
        watch.phase = Phase::Returned;
        self.brokers.insert(node);
        Some(node)
    }

    /// The phase while a shard that may run the new version is not trusted, or has failed only on restarted brokers.
    fn trouble(&self, health: &ClusterHealth, evidence: Evidence<'_>) -> Option<Phase> {
        let mut phase = None;
        for (id, shard) in &health.shards.records {
            if !self.shards.contains(id) || self.excused.contains(id) {
                continue;
            }
            let failures = shard.failures.iter();
            let recent = failures.filter(|(_, failure)| failure.time >= self.since);
            let sites = BTreeSet::from_iter(recent.map(|(node, _)| *node));
            let has_escaped = !sites.is_empty()
                && sites.is_subset(&self.brokers)
                && evidence
                    .leader(*id)
                    .is_some_and(|node| !self.brokers.contains(&node));
            if has_escaped || is_broken(shard) {
                return health
                    .shards
                    .outage_summary(evidence, *id)
                    .map(|outage| Phase::Failed(outage.to_string()));
            }
            if !shard.is_trusted() {
                phase = Some(Phase::Returned);
            }
        }
        phase
    }

    /// The phase while no new process serves. An ephemeral worker that is not replaced may have been scaled in.
    fn while_away(&mut self, turn: &Turn, evidence: Evidence<'_>) -> Phase {
        let Evidence { state, now, .. } = evidence;
        let node = turn.broker.node.node;
        if self.turn.exit == Some(Exit::Crash) {
            return Phase::Failed(format!(
                "broker {node} has stopped serving after its restart"
            ));
        }
        if !self.has_ephemeral || self.turn.has_failed || evidence.broker(node).is_some() {
            return Phase::Stopping;
        }
        let brokers = state.nodes(evidence.cluster);
        let has_spare = brokers.filter(|broker| broker.may_follow()).count() > 1;
        let may_skip = !self.has_skipped && (has_spare || turn.is_last && !self.brokers.is_empty());
        let has_waited = now >= *self.turn.gone_since.get_or_insert(now) + REPLACEMENT_MS;
        if has_waited && (self.turn.exit == Some(Exit::Shutdown) || may_skip) {
            Phase::Passed
        } else {
            Phase::Stopping
        }
    }

    fn pass(&mut self, node: NodeId, evidence: Evidence<'_>) -> Phase {
        let shards = evidence.state.walk(evidence.cluster, None);
        for (cursor, _) in shards.filter(|(_, shard)| shard.is_led_by(node)) {
            self.is_tested = true;
            if !self.excused.contains(&cursor.shard) {
                self.tested.insert(cursor.shard.group);
            }
        }
        Phase::Passed
    }

    /// Gives a worker back one job of each untested group, the lowest priority first. If it had none and nothing is
    /// tested, it gets any one job.
    fn canaries(
        &mut self,
        worker: NodeId,
        evidence: Evidence<'_>,
        observed: &Observations,
    ) -> Vec<Command> {
        let is_candidate = |id: &ShardId| {
            evidence.is_job(*id) && !self.excused.contains(id) && !self.tested.contains(&id.group)
        };
        let all = evidence.state.walk(evidence.cluster, None);
        let all = all.map(|(cursor, shard)| (cursor.shard, shard));
        let jobs = Vec::from_iter(all.filter(|(id, _)| is_candidate(id)));
        let own = jobs.iter().filter(|(_, shard)| shard.is_led_by(worker));
        let mut covered = BTreeSet::from_iter(own.map(|(id, _)| id.group));
        let takes_any = !self.is_tested && !self.turn.moved.iter().any(is_candidate);
        let mut targets = observed.targets(evidence.state, evidence.cluster);
        let only_worker = |node| (node == worker).then_some(());
        let mut transfers = Vec::new();
        for (id, shard) in jobs.into_iter().rev() {
            let is_needed = if takes_any {
                covered.is_empty()
            } else {
                self.turn.moved.contains(&id) && !covered.contains(&id.group)
            };
            if is_needed && let Some(to) = targets.leader_by(id, Urgency::Failover, only_worker) {
                covered.insert(id.group);
                self.turn.starting.insert(id);
                transfers.push(Command::transfer(id, shard, to));
            }
        }
        transfers
    }

    /// Whether jobs must stay where they are, because each move could start an untested or bad version.
    pub fn holds_jobs(&self) -> bool {
        !self.is_tested || !matches!(self.turn.phase, Phase::Soaking(_) | Phase::Passed)
    }

    /// Whether a job that it has moved still does not work. Ending a restart does not remove a bad version.
    pub fn has_left_damage(&self, health: &ClusterHealth, evidence: Evidence<'_>) -> bool {
        let records = &health.shards.records;
        let moved = self.shards.difference(&self.excused);
        let mut jobs = moved.filter(|id| evidence.is_job(**id) && evidence.leader(**id).is_some());
        jobs.any(|id| !evidence.works(*id) || records.get(id).is_some_and(|job| !job.is_trusted()))
    }

    pub fn annotate(&self, runs: &mut Runs) {
        runs.excused.clone_from(&self.excused);
        if let Phase::Failed(reason) = &self.turn.phase {
            runs.failed_restart = Some(reason.clone());
        }
    }
}

impl<H: Host> Core<H> {
    /// The phase that the last pass has found for the turn of a registration.
    pub fn phase(&self, broker: Session) -> Phase {
        match self.restarts.lock().get(&broker.node.cluster) {
            Some(restart) if restart.turn.broker == Some(broker) => restart.turn.phase.clone(),
            _ => Phase::default(),
        }
    }

    /// What the turn of a registration is waiting for, for people.
    pub fn awaited(&self, broker: Session) -> String {
        let NodeKey { cluster, node } = broker.node;
        let mut text = match self.phase(broker) {
            Phase::Stopping => format!("waiting for broker {node} to stop and to return"),
            Phase::Returned => format!("waiting for the shards of broker {node} to work"),
            Phase::Canary => format!("waiting for the canary jobs on broker {node} to start"),
            Phase::Soaking(until) => {
                let seconds = until.saturating_sub(self.host.now_ms()).div_ceil(1_000);
                format!("watching broker {node} for another {seconds} s (the soak time)")
            }
            Phase::Passed => "waiting for every shard to have all its replicas in sync".to_owned(),
            Phase::Failed(reason) => reason,
        };
        let all_fail = self.with_health(cluster, |health, evidence| {
            let shards = evidence.state.walk(cluster, None);
            let mut led = shards
                .filter(|(_, shard)| shard.leader.is_some())
                .peekable();
            let broken = health.shards.select(is_broken);
            led.peek().is_some() && led.all(|(cursor, _)| broken.contains(&cursor.shard))
        });
        if all_fail {
            text += "; every shard is failing already, so this restart cannot show whether the new version works";
        }
        text
    }
}
