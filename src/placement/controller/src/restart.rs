//! Watches the broker that a rolling restart has restarted, so that a release that fails after a while goes no further.
//!
//! The new version runs on that broker. It also runs wherever the broker's jobs have gone, if it is already installed
//! there. Both must work for the soak time. A worker returns empty, so it gets canaries: one job of each group that is
//! untested.
//!
//! `turn` has the states of one broker's turn, and `rollout` has what lasts from turn to turn. This file moves a turn
//! from state to state, and reports its [`Phase`]. The registry decides when a turn begins and ends.

mod rollout;
#[cfg(test)]
mod tests;
mod turn;

use super::health::timing::{REPLACEMENT_MS, SOAK_DEADLINE_PERCENT};
use super::health::{ClusterHealth, Evidence, OutageSummary};
use super::{Core, Host};
use crate::wording::PausedBalancing;
use placement_model::entity::*;
use placement_model::unlogged::health::Runs;
use placement_model::unlogged::intents::Intent;
use placement_model::{Command, Session};
use rollout::{Rollout, Trouble, is_broken};
use scheduler::Observations;
use std::fmt;
use turn::{History, PreviousTurn, Stage, TurnProgress, TurnState};

/// The turn of one broker in a rolling restart.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    pub restart: u64,
    /// The broker's registration from before the restart, which has to end.
    pub broker: Session,
    /// When the turn began, in log time.
    pub since: Millis,
    /// How long the turn may take.
    pub timeout: Millis,
    /// How long the broker is watched; `None` for the cluster's setting. With 0, failures are ignored.
    pub soak_ms: Option<Millis>,
    /// Whether this is the last turn of the restart.
    pub is_last: bool,
}

/// The progress of a [`Turn`], as the controller reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// No new process of the broker serves yet.
    #[default]
    Stopping,
    /// Shards that the broker has handed over, or that may run the new version, are starting or recovering.
    Returned,
    /// The broker's canaries are starting.
    Canary,
    /// The broker and the shards work, and have to keep working until this time.
    Soaking(Millis),
    /// The broker works, or was scaled in.
    Passed,
    /// The restart does not go on until this failure has ended.
    Failed(RestartFailure),
}

/// Why a rolling restart does not trust the new version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestartFailure {
    /// A shard that may run the new version is failing, keeps crashing, or has failed only on restarted brokers.
    Shard(OutageSummary),
    /// The broker's new process has stopped serving without a shutdown.
    BrokerCrashed(BrokerId),
}

impl fmt::Display for RestartFailure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RestartFailure::Shard(outage) => outage.fmt(formatter),
            RestartFailure::BrokerCrashed(node) => {
                write!(
                    formatter,
                    "broker {node} has stopped serving after its restart"
                )
            }
        }
    }
}

/// The evidence that shows whether a cluster's new version works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Monitoring {
    /// No broker has reported on a shard during the restart, so a soak could find nothing.
    HeartbeatsOnly,
    /// A broker has reported on a shard. This state is final, because the only reporter may be restarting.
    ShardReports,
}

/// Whether a cluster's brokers can leave for good without an administrator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Membership {
    /// No ephemeral worker was seen during the restart, so every broker has to return.
    Fixed,
    /// An ephemeral worker was seen. This state is final, because the center deletes a worker that exits.
    Ephemeral,
}

/// What the Raft leader knows about the rolling restart of one cluster. A new leader starts the current turn's watch
/// again.
#[derive(Debug)]
pub(super) struct Restart {
    pub id: u64,
    monitoring: Monitoring,
    membership: Membership,
    rollout: Rollout,
    /// The current turn, or the last turn if the restart has ended.
    turn: TurnProgress,
    /// Whether the restart is over, and is kept only because of failing jobs; see [`Restart::end`].
    has_ended: bool,
    /// The result of the last pass. No transition depends on it.
    phase: Phase,
}

/// The inputs of one pass over a turn.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub turn: &'a Turn,
    pub health: &'a ClusterHealth,
    pub evidence: Evidence<'a>,
    pub observed: &'a Observations,
    pub log_time: Millis,
}

impl Inputs<'_> {
    fn soak_ms(self) -> Millis {
        let Evidence { state, cluster, .. } = self.evidence;
        self.turn.soak_ms.unwrap_or(state.restart_soak_ms(cluster))
    }

    /// Whether the turn is so close to its timeout that a soak without failures ends early.
    fn is_near_timeout(self) -> bool {
        self.log_time >= self.turn.since + self.turn.timeout * SOAK_DEADLINE_PERCENT / 100
    }
}

impl Restart {
    /// Begins to watch a restart, at the first turn that this Raft leader sees.
    pub fn new(inputs: Inputs<'_>) -> Restart {
        Restart {
            id: inputs.turn.restart,
            monitoring: Monitoring::HeartbeatsOnly,
            membership: Membership::Fixed,
            rollout: Rollout::new(inputs.health, inputs.evidence),
            turn: TurnProgress::first(inputs.turn.broker),
            has_ended: false,
            phase: Phase::Stopping,
        }
    }

    /// Advances the current turn. Returns the transfers that give a worker its canaries.
    pub fn advance(&mut self, inputs: Inputs<'_>) -> Vec<Command> {
        self.observe(inputs);
        let Inputs {
            health, evidence, ..
        } = inputs;
        let trouble = if self.is_watched(inputs) {
            self.rollout.trouble(health, evidence)
        } else {
            None
        };
        let mut canaries = Vec::new();
        self.phase = match (trouble, self.turn.state) {
            (Some(trouble), _) => {
                self.turn.enter(Stage::AwaitingShards);
                match trouble {
                    Trouble::Recovering => Phase::Returned,
                    Trouble::Failed(outage) => Phase::Failed(RestartFailure::Shard(outage)),
                }
            }
            (None, TurnState::Serving { process, stage }) => {
                let stage = self.next_stage(process.node.node, stage, inputs, &mut canaries);
                self.turn.enter(stage);
                stage.into()
            }
            (None, TurnState::Stopping { previous, .. }) => {
                let may_skip = self.may_skip(previous, inputs);
                if self.seems_scaled_in(evidence) && may_skip {
                    Phase::Passed
                } else {
                    Phase::Stopping
                }
            }
            // The new version has served, so the worker's absence does not hide a release that cannot start.
            (None, TurnState::ShutDown { .. }) => {
                if self.seems_scaled_in(evidence) {
                    Phase::Passed
                } else {
                    Phase::Stopping
                }
            }
            (None, TurnState::Crashed) => {
                Phase::Failed(RestartFailure::BrokerCrashed(self.turn.broker.node.node))
            }
        };
        if matches!(self.phase, Phase::Failed(_)) {
            self.turn.history = History::Failed;
        }
        canaries
    }

    /// Records what has changed in the cluster since the last pass.
    fn observe(&mut self, inputs: Inputs<'_>) {
        let Inputs {
            turn,
            health,
            evidence,
            ..
        } = inputs;
        if self.turn.broker != turn.broker {
            self.turn = self.turn.next(turn.broker);
        }
        if evidence
            .reporters()
            .any(|(_, reported)| !reported.shards.is_empty())
        {
            self.monitoring = Monitoring::ShardReports;
        }
        if evidence
            .state
            .brokers(evidence.cluster)
            .any(|broker| broker.is_ephemeral)
        {
            self.membership = Membership::Ephemeral;
        }
        self.rollout.track_shards(&mut self.turn, health, evidence);
        self.turn.track_process(evidence.state, turn.since);
        if let TurnState::Serving { process, .. } = self.turn.state {
            self.rollout.add_restarted(process.node.node);
        }
    }

    /// Whether failures of shards hold the turn up. Early in a term, the brokers may not have reported yet.
    fn is_watched(&self, inputs: Inputs<'_>) -> bool {
        let Evidence { reports, now, .. } = inputs.evidence;
        inputs.soak_ms() > 0
            && (self.monitoring == Monitoring::ShardReports || reports.due_in(now) > 0)
    }

    /// The stage that follows `stage` while the restarted broker `node` serves and no shard is in trouble. Adds the
    /// transfers of missing canaries to `canaries`.
    fn next_stage(
        &mut self,
        node: BrokerId,
        stage: Stage,
        inputs: Inputs<'_>,
        canaries: &mut Vec<Command>,
    ) -> Stage {
        if !self.is_watched(inputs) {
            self.rollout.waive_tests();
            return Stage::Passed;
        }
        let Inputs {
            evidence, observed, ..
        } = inputs;
        match stage {
            Stage::Passed => Stage::Passed,
            Stage::Soaking { until } => self.soak(node, until, inputs),
            Stage::AwaitingShards | Stage::AwaitingCanaries if !self.turn.starting.is_empty() => {
                stage
            }
            Stage::AwaitingShards | Stage::AwaitingCanaries => {
                canaries.extend(
                    self.rollout
                        .canaries(node, &mut self.turn, evidence, observed),
                );
                // A transfer can be rejected, so the soak begins only in a pass that finds no canary missing.
                if canaries.is_empty() {
                    Stage::Soaking {
                        until: evidence.now + inputs.soak_ms(),
                    }
                } else {
                    Stage::AwaitingCanaries
                }
            }
        }
    }

    /// Continues the soak of broker `node`. The soak starts over whenever one of the broker's followers stops.
    fn soak(&mut self, node: BrokerId, mut until: Millis, inputs: Inputs<'_>) -> Stage {
        if let Some(stopped_at) = inputs.health.shards.follower_stops.get(&node)
            && stopped_at + inputs.soak_ms() > until
        {
            until = stopped_at + inputs.soak_ms();
            self.turn.history = History::Failed;
        }
        let ends_early = inputs.is_near_timeout() && self.turn.history == History::Clean;
        if inputs.evidence.now < until && !ends_early {
            return Stage::Soaking { until };
        }
        self.rollout.record_tested(node, inputs.evidence);
        Stage::Passed
    }

    /// Whether the turn's worker has been deleted for [`REPLACEMENT_MS`] without a replacement, in a turn without
    /// failures. The first call that finds the worker deleted starts that time.
    fn seems_scaled_in(&mut self, evidence: Evidence<'_>) -> bool {
        let (TurnState::Stopping { deleted_at, .. } | TurnState::ShutDown { deleted_at }) =
            &mut self.turn.state
        else {
            return false;
        };
        self.membership == Membership::Ephemeral
            && self.turn.history == History::Clean
            && evidence.broker(self.turn.broker.node.node).is_none()
            && evidence.now >= *deleted_at.get_or_insert(evidence.now) + REPLACEMENT_MS
    }

    /// Whether the restart may go on without a worker that has never returned. A release that cannot start looks the
    /// same as a scale-in, so the restart neither skips two workers in a row nor goes on to the only worker left.
    fn may_skip(&self, previous: PreviousTurn, inputs: Inputs<'_>) -> bool {
        let Evidence { state, cluster, .. } = inputs.evidence;
        let has_spare = state
            .brokers(cluster)
            .filter(|broker| broker.may_follow())
            .count()
            > 1;
        previous != PreviousTurn::NeverReturned
            && (has_spare || inputs.turn.is_last && self.rollout.has_restarted_any())
    }

    /// Whether jobs must stay where they are, because each move could start an untested or bad version.
    pub fn holds_jobs(&self) -> bool {
        !self.rollout.is_tested() || !matches!(self.phase, Phase::Soaking(_) | Phase::Passed)
    }

    /// Marks the restart as ended, and returns it if it must be kept. Ending does not remove a bad version, so the
    /// controller keeps the restart while a job that may run the new version does not work.
    pub fn end(mut self, health: &ClusterHealth, evidence: Evidence<'_>) -> Option<Restart> {
        self.has_ended = true;
        self.rollout.failing_job(health, evidence).map(|_| self)
    }

    /// Adds the restart's failure, and the shards that the restart does not wait for, to a summary.
    pub fn annotate(&self, runs: &mut Runs) {
        runs.already_failing
            .clone_from(self.rollout.already_failing());
        if let Phase::Failed(failure) = &self.phase {
            runs.failed_restart = Some(failure.to_string());
        }
    }
}

impl<H: Host> Core<H> {
    /// The phase that the last pass has found for the turn of a registration.
    pub fn phase(&self, broker: Session) -> Phase {
        match self.memory().restarts.lock().get(&broker.node.cluster) {
            Some(restart) if restart.turn.broker == broker => restart.phase.clone(),
            _ => Phase::default(),
        }
    }

    /// The status of a balancing of jobs that a stopped restart holds back.
    pub(super) fn paused_balancing(&self, cluster: ClusterId) -> Option<Intent> {
        let (id, job) = self.with_health(cluster, |health, evidence| {
            let memory = self.memory();
            let restarts = memory.restarts.lock();
            let restart = restarts
                .get(&cluster)
                .filter(|restart| restart.has_ended && restart.holds_jobs())?;
            let ShardId { group, number } = restart.rollout.failing_job(health, evidence)?;
            let job = format!("{}/{number}", evidence.state.group(group)?.name);
            Some((restart.id, job))
        })?;
        Some(Intent::paused_balancing(PausedBalancing {
            restart: id,
            job,
        }))
    }

    /// Describes for people what the turn of a registration is waiting for.
    pub fn awaited(&self, broker: Session) -> String {
        let BrokerKey { cluster, node } = broker.node;
        let mut text = match self.phase(broker) {
            Phase::Stopping => format!("waiting for broker {node} to stop and to return"),
            Phase::Returned => format!("waiting for the shards of broker {node} to work"),
            Phase::Canary => format!("waiting for the canary jobs on broker {node} to start"),
            Phase::Soaking(until) => {
                let seconds = until.saturating_sub(self.host.now_ms()).div_ceil(1_000);
                format!("watching broker {node} for another {seconds} s (the soak time)")
            }
            Phase::Passed => {
                "waiting for every shard to have all its replicas in sync and started".to_owned()
            }
            Phase::Failed(failure) => failure.to_string(),
        };
        let all_fail = self.with_health(cluster, |health, evidence| {
            let mut led = evidence
                .state
                .walk(cluster, None)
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
