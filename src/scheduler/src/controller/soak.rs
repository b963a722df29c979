//! Watches the broker that a rolling restart has restarted, so that a release that fails after a while goes no further.
//!
//! A new version runs on that broker, and also wherever its jobs have gone if it is on those disks already. Both must
//! work for the soak time. A worker returns empty, so it gets canaries: a job of each group that is untested.

use super::failures::Failures;
use super::readiness::Runs;
use super::readiness::ShardReports;
use super::{Core, Host};
use crate::constraints::Urgency;
use crate::entity::*;
use crate::{Command, Observations, Session, State};
use std::collections::{BTreeMap, BTreeSet};

/// How long a restart waits for the replacement of an ephemeral worker before it takes it for scaled in.
const REPLACEMENT_MS: Millis = 30_000;
/// A soak ends early when this percentage of the turn's time has passed.
const DEADLINE_PERCENT: u64 = 80;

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
    /// Whether failures are ignored.
    pub is_forced: bool,
    /// Whether no broker follows.
    pub is_last: bool,
}

/// Whether a rolling restart may go on after a [`Turn`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    /// Not yet.
    #[default]
    Pending,
    /// Not until this failure has ended.
    Failed(String),
    /// The broker works, or was scaled in.
    Passed,
}

#[derive(Debug, Default)]
pub(super) struct Soaks(BTreeMap<ClusterId, Soak>);

#[derive(Debug, Default)]
struct Soak {
    restart: u64,
    /// The shards that were failing before the restart.
    excused: BTreeSet<ShardId>,
    /// The brokers and the shards that may run the new version.
    brokers: BTreeSet<NodeId>,
    shards: BTreeSet<ShardId>,
    has_reports: bool,
    has_ephemeral: bool,
    /// Whether a broker has passed while it led a shard.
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
    /// Its latest registration, or that of its replacement.
    returned: Option<Session>,
    /// Whether that one was shut down, or any has ended without a shutdown.
    has_left: bool,
    has_crashed: bool,
    /// The shards that the turn has moved, and those of them that have not started yet.
    moved: BTreeSet<ShardId>,
    starting: BTreeSet<ShardId>,
    working_since: Option<Millis>,
    gone_since: Option<Millis>,
    /// The groups of its canaries; `None` until they are chosen.
    canaries: Option<BTreeSet<GroupId>>,
    /// Whether any verdict was a failure.
    has_failed: bool,
    verdict: Verdict,
}

/// What a pass knows.
pub(super) struct Inputs<'a> {
    pub(super) state: &'a State,
    pub(super) observed: &'a Observations,
    pub(super) reports: &'a ShardReports,
    pub(super) failures: &'a Failures,
    pub(super) now: Millis,
    pub(super) log_time: Millis,
}

impl Soaks {
    /// Returns the transfers of canaries.
    pub(super) fn decide(&mut self, turns: &[Turn], inputs: &Inputs<'_>) -> Vec<Command> {
        self.0
            .retain(|_, soak| turns.iter().any(|turn| turn.restart == soak.restart));
        let mut canaries = Vec::new();
        for turn in turns {
            let soak = self
                .0
                .entry(turn.broker.node.cluster)
                .or_insert_with(|| Soak::new(turn, inputs));
            soak.follow_shards(turn, inputs);
            let serving = soak.follow_broker(turn, inputs.state);
            soak.turn.verdict = soak.judge(turn, serving, inputs, &mut canaries);
            soak.turn.has_failed |= matches!(soak.turn.verdict, Verdict::Failed(_));
        }
        canaries
    }

    /// Whether jobs must stay where they are, because each move could start an untested or bad version.
    pub(super) fn holds_jobs(&self, cluster: ClusterId) -> bool {
        self.0
            .get(&cluster)
            .is_some_and(|soak| !soak.is_tested || soak.turn.working_since.is_none())
    }

    pub(super) fn annotate(&self, cluster: ClusterId, runs: &mut Runs) {
        let Some(soak) = self.0.get(&cluster) else {
            return;
        };
        runs.excused.clone_from(&soak.excused);
        if let Verdict::Failed(reason) = &soak.turn.verdict {
            runs.failed_restart = Some(reason.clone());
        }
    }
}

impl Soak {
    fn new(turn: &Turn, inputs: &Inputs<'_>) -> Soak {
        let cluster = turn.broker.node.cluster;
        let mut soak = Soak {
            restart: turn.restart,
            ..Soak::default()
        };
        soak.turn.broker = Some(turn.broker);
        if inputs.reports.incomplete_for(inputs.now) > 0 {
            // Only the previous leader of the center knew which jobs have moved.
            let all = inputs
                .state
                .walk(cluster, None)
                .map(|(cursor, _)| cursor.shard);
            soak.shards
                .extend(all.filter(|id| inputs.state.options(id.group).is_assignment()));
        } else {
            soak.excused.extend(
                inputs
                    .reports
                    .lapses
                    .open(cluster)
                    .filter(|(_, lapse)| lapse.is_serious)
                    .map(|(id, _)| id),
            );
        }
        soak
    }

    fn follow_shards(&mut self, turn: &Turn, Inputs { state, reports, .. }: &Inputs<'_>) {
        let NodeKey { cluster, node } = turn.broker.node;
        if self.turn.broker != Some(turn.broker) {
            self.has_skipped = self.turn.returned.is_none();
            self.turn = Watch {
                broker: Some(turn.broker),
                ..Watch::default()
            };
        }
        self.has_reports |= reports.covers(cluster);
        self.has_ephemeral |= state.nodes(cluster).any(|broker| broker.is_ephemeral);
        self.excused.retain(|id| {
            reports
                .lapses
                .shards
                .get(id)
                .is_some_and(|lapse| !lapse.is_over)
        });
        for (id, from) in &reports.taken_from {
            if from.contains(&node)
                && state
                    .group(id.group)
                    .is_some_and(|group| group.cluster == cluster)
            {
                self.shards.insert(*id);
                self.turn.moved.insert(*id);
                self.turn.starting.insert(*id);
            }
        }
        let is_led = |id| state.shard(id).is_some_and(|shard| shard.leader.is_some());
        self.turn.starting.retain(|id| {
            is_led(*id) && !self.excused.contains(id) && reports.awaits_leader(state, *id)
        });
        let lapsed = reports
            .lapses
            .open(cluster)
            .filter(|(_, lapse)| self.brokers.contains(&lapse.broker.node));
        self.shards.extend(lapsed.map(|(id, _)| id));
    }

    /// Returns the restarted broker or its replacement, while it serves.
    fn follow_broker(&mut self, turn: &Turn, state: &State) -> Option<NodeKey> {
        let watch = &mut self.turn;
        if let Some(Session { node: key, epoch }) = watch.returned {
            match state.node(key).filter(|broker| broker.epoch == epoch) {
                Some(broker) if broker.may_follow() => return Some(key),
                Some(broker) if broker.stopping => watch.has_left = true,
                _ => {}
            }
            watch.has_crashed = !watch.has_left;
            watch.working_since = None;
        }
        let old = turn.broker.node;
        let broker = match state.node(old) {
            Some(broker) => Some(broker)
                .filter(|broker| broker.may_follow() && broker.epoch > turn.broker.epoch)?,
            None => state.replacement(old, turn.since)?,
        };
        let key = NodeKey {
            node: broker.id,
            ..old
        };
        watch.returned = Some(Session {
            node: key,
            epoch: broker.epoch,
        });
        watch.has_left = false;
        watch.gone_since = None;
        watch.canaries = None;
        watch.working_since = None;
        self.brokers.insert(broker.id);
        Some(key)
    }

    fn judge(
        &mut self,
        turn: &Turn,
        serving: Option<NodeKey>,
        inputs: &Inputs<'_>,
        canaries: &mut Vec<Command>,
    ) -> Verdict {
        let Inputs {
            state,
            reports,
            now,
            ..
        } = *inputs;
        let NodeKey { cluster, node } = turn.broker.node;
        let soak_ms = if turn.is_forced {
            0
        } else {
            state.restart_soak_ms(cluster)
        };
        if soak_ms > 0
            && let Some(verdict) = self.trouble(cluster, inputs)
        {
            self.turn.canaries = None;
            self.turn.working_since = None;
            return verdict;
        }
        let is_late = inputs.log_time >= turn.since + turn.timeout * DEADLINE_PERCENT / 100;
        let has_passed = match serving {
            None => self.is_scaled_in(turn, state, now),
            Some(_) if soak_ms == 0 || !self.has_reports && reports.incomplete_for(now) == 0 => {
                // Nothing is watched, so rebalancing need not wait for the rest of the restart.
                self.is_tested = true;
                self.turn.working_since = Some(now);
                true
            }
            Some(key) => {
                let leads = state.node_load(key).leaders > 0;
                if self.turn.working_since.is_none() && self.turn.starting.is_empty() {
                    match self.turn.canaries {
                        None => canaries.extend(self.choose_canaries(key, inputs)),
                        Some(_) => self.turn.working_since = Some(now),
                    }
                }
                let lapsed = reports
                    .lapses
                    .of_followers
                    .get(&key)
                    .copied()
                    .unwrap_or_default();
                let has_soaked = self.turn.working_since.is_some_and(|since| {
                    now >= since.max(lapsed) + soak_ms
                        || is_late && lapsed <= since && !self.turn.has_crashed
                });
                self.is_tested |= has_soaked && leads;
                self.tested
                    .extend(self.turn.canaries.iter().flatten().filter(|_| has_soaked));
                has_soaked
            }
        };
        if has_passed {
            Verdict::Passed
        } else if self.turn.has_crashed {
            Verdict::Failed(format!(
                "broker {node} has stopped serving after its restart"
            ))
        } else {
            Verdict::Pending
        }
    }

    /// The verdict while a shard that may run the new version is not trusted, or has failed only on restarted brokers.
    fn trouble(&self, cluster: ClusterId, inputs: &Inputs<'_>) -> Option<Verdict> {
        let lapses = inputs
            .reports
            .lapses
            .open(cluster)
            .filter(|(id, _)| self.shards.contains(id) && !self.excused.contains(id));
        if let Some((id, lapse)) = lapses.max_by_key(|(_, lapse)| lapse.is_serious) {
            return Some(if lapse.is_serious {
                Verdict::Failed(lapse.describe(inputs.state, id))
            } else {
                Verdict::Pending
            });
        }
        let is_new = |key: &NodeKey| key.cluster == cluster && self.brokers.contains(&key.node);
        let blamed = inputs
            .failures
            .failed_shards
            .keys()
            .copied()
            .find(is_new)
            .or_else(|| {
                inputs.failures.sites().find_map(|(id, mut sites)| {
                    let first = sites.next().filter(is_new)?;
                    let has_escaped = !self.brokers.contains(&inputs.state.shard(id)?.leader?.node);
                    (has_escaped && !self.excused.contains(&id) && sites.all(|key| is_new(&key)))
                        .then_some(first)
                })
            })?;
        Some(match &self.turn.verdict {
            failed @ Verdict::Failed(_) => failed.clone(),
            _ => Verdict::Failed(format!(
                "shards have failed on broker {} and work elsewhere",
                blamed.node
            )),
        })
    }

    fn is_scaled_in(&mut self, turn: &Turn, state: &State, now: Millis) -> bool {
        let key = turn.broker.node;
        if !self.has_ephemeral
            || self.turn.has_failed
            || self.turn.has_crashed
            || state.node(key).is_some()
        {
            return false;
        }

        let has_spare = state
            .nodes(key.cluster)
            .filter(|broker| broker.may_follow())
            .count()
            > 1;
        let has_waited = now >= *self.turn.gone_since.get_or_insert(now) + REPLACEMENT_MS;
        let may_skip = !self.has_skipped && (has_spare || turn.is_last && !self.brokers.is_empty());
        has_waited && (self.turn.has_left || may_skip)
    }

    /// Gives a worker back one job of each untested group, the lowest priority first. If it had none and nothing is
    /// tested, it gets any one job.
    fn choose_canaries(&mut self, worker: NodeKey, inputs: &Inputs<'_>) -> Vec<Command> {
        let state = inputs.state;
        let is_job = |id: &ShardId| {
            state.options(id.group).is_assignment()
                && !self.excused.contains(id)
                && !self.tested.contains(&id.group)
        };
        let mut jobs = Vec::from_iter(
            state
                .walk(worker.cluster, None)
                .map(|(cursor, shard)| (cursor.shard, shard))
                .filter(|(id, _)| is_job(id)),
        );
        let mut groups = BTreeSet::from_iter(
            jobs.iter()
                .filter(|(_, shard)| shard.is_led_by(worker.node))
                .map(|(id, _)| id.group),
        );
        let takes_any = !self.is_tested && !self.turn.moved.iter().any(is_job);
        jobs.retain(|(id, _)| takes_any || self.turn.moved.contains(id));
        let mut targets = inputs.observed.targets(state, worker.cluster);
        let mut transfers = Vec::new();
        for (id, shard) in jobs.into_iter().rev() {
            let is_needed = if takes_any {
                groups.is_empty()
            } else {
                !groups.contains(&id.group)
            };
            if is_needed
                && let Some(to) = targets.leader_by(id, Urgency::Failover, |node| {
                    (node == worker.node).then_some(())
                })
            {
                groups.insert(id.group);
                self.turn.starting.insert(id);
                transfers.push(Command::transfer(id, shard, to));
            }
        }
        // A transfer can be refused, so the choice stands only once the worker has them all.
        self.turn.canaries = transfers.is_empty().then_some(groups);
        transfers
    }
}

impl<H: Host> Core<H> {
    /// The verdict of the last pass on the turn of a registration.
    pub fn verdict(&self, broker: Session) -> Verdict {
        let soaks = self.soaks.lock();
        let watch = soaks.0.get(&broker.node.cluster).map(|soak| &soak.turn);
        watch
            .filter(|watch| watch.broker == Some(broker))
            .map(|watch| watch.verdict.clone())
            .unwrap_or_default()
    }
}
