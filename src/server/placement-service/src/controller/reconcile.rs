//! Runs the controller's passes while this member is the Raft leader, and proposes their commands: fencing, elections
//! and operator steps.

use super::throttle::ElectionThrottle;
use super::{Controller, closed_streams, probe};
use crate::Placement;
use consensus::Role;
use controller::Host;
use controller::liveness::ProbeOutcome;
use futures::future::BoxFuture;
use placement_model::entity::{BrokerKey, ClusterId, Millis, Symptom};
use placement_model::{Command, Recovery, Session, State};
use state_machine::machine::{self, Reply};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Interval between passes when nothing changes. It adds to the failover time.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum pause between passes, so that a burst of changes is handled in a few passes.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The pause is this many times as long as the pass took, because a pass blocks commands from being applied.
const PAUSE_FACTOR: u32 = 2;
/// Maximum commands in flight. Elections are limited by [`ElectionThrottle`] instead.
const COMMANDS_MAX: usize = 128;
/// Time spent proposing elections before the next pass, since more brokers may have failed meanwhile.
const ELECTION_TIME_SLICE: Duration = Duration::from_millis(200);
/// Maximum commands per pass. The next pass finds the rest again, after any that have become more urgent.
const COMMANDS_PER_PASS_MAX: usize = 512;
/// Time limit for a proposal. The next pass derives the command again only if it was not applied.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a new leader to apply the entries of earlier terms. It then retries.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum concurrent probes. Further brokers count as unreachable without a probe.
const PROBES_MAX: usize = 256;

/// Runs the controller until `stop` is cancelled.
pub fn run_controller(
    placement: Arc<Placement>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(async move {
        tokio::select! {
            () = stop.cancelled() => Ok(()),
            never = run_passes(&placement) => Err(never),
            never = closed_streams::report(&placement) => Err(never),
        }
    })
}

/// Reconciles after every change, and at least once in each [`RECONCILE_INTERVAL`].
async fn run_passes(placement: &Placement) -> ! {
    let controller = &placement.controller;
    let mut changes = controller.core.host.placement.subscribe();
    let mut probes = JoinSet::new();
    let mut pause = Duration::ZERO;
    loop {
        tokio::time::sleep(pause.max(PAUSE_MIN)).await;
        tokio::select! {
            () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
            () = controller.handle.leader_changed() => {}
            () = controller.has_news.notified() => {}
            Ok(()) = changes.changed() => {}
        }
        changes.mark_unchanged();
        pause = PAUSE_FACTOR * controller.reconcile(&mut probes).await;
    }
}

impl Controller {
    /// Runs passes and proposes their commands until no follow-up work remains. Returns the longest time that a pass
    /// locked the placement state.
    async fn reconcile(&self, probes: &mut JoinSet<()>) -> Duration {
        while probes.try_join_next().is_some() {}
        let Some(term) = self.follow_leadership().await else {
            return Duration::ZERO;
        };
        let mut lock_time = Duration::ZERO;
        let mut throttle = ElectionThrottle::default();
        loop {
            let pass = self.blocking(move |core| {
                let started = Instant::now();
                Some((core.pass(term)?, started.elapsed()))
            });
            // Leadership was lost, or the pass panicked; the next call retries.
            let Some(Some((result, took))) = pass.await else {
                return lock_time;
            };
            let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            self.counters.passes.fetch_add(1, Relaxed);
            self.counters.pass_micros.fetch_add(micros, Relaxed);
            lock_time = lock_time.max(took);
            self.probe(result.probes, probes);
            self.probe_crashes(result.crash_probes, probes);
            let mut commands = result.commands;
            let has_more = commands.len() > COMMANDS_PER_PASS_MAX;
            commands.truncate(COMMANDS_PER_PASS_MAX);
            let has_follow_up = has_more || commands.iter().any(may_need_elections);
            if !commands.iter().any(is_bulk_change) {
                // Reset the schedule, so that later elections do not start out behind it.
                throttle = ElectionThrottle::default();
            }
            let changed = self.propose(term, commands, &mut throttle).await;
            if !(has_follow_up && changed) {
                return lock_time;
            }
        }
    }

    /// Starts tracking brokers when this member becomes the Raft leader, and stops when it steps down. Returns the term
    /// while it is the leader.
    async fn follow_leadership(&self) -> Option<u64> {
        let status = self.handle.status();
        let tracked_term = self.core.term();
        if status.role != Role::Leader {
            if tracked_term.is_some() {
                self.core.demote();
            }
            return None;
        }
        if tracked_term == Some(status.term) {
            return tracked_term;
        }
        // The broker list is complete only after the entries of earlier terms are applied.
        let caught_up = timeout(CATCH_UP_TIMEOUT, self.handle.read_barrier()).await;
        if !matches!(caught_up, Ok(Ok(()))) || !self.leads_in(status.term) {
            return None;
        }
        self.core.promote(status.term);
        let count: usize = self.core.host.read(|state| {
            let clusters = state.clusters();
            clusters
                .map(|cluster| state.brokers(cluster.id).count())
                .sum()
        });
        if count > 0 {
            log::info!("tracking {count} brokers as leader of term {}", status.term);
        }
        Some(status.term)
    }

    /// Proposes `commands` in order, in limited batches. Returns whether any changed the state.
    async fn propose(
        &self,
        term: u64,
        commands: Vec<Command>,
        throttle: &mut ElectionThrottle,
    ) -> bool {
        let mut elections_start: Option<Instant> = None;
        let mut changed = false;
        for mut run in commands.chunk_by(|one, next| is_bulk_change(one) == is_bulk_change(next)) {
            while let Some(first) = run.first() {
                let count = if !is_bulk_change(first) {
                    run.len().min(COMMANDS_MAX)
                } else if elections_start.get_or_insert_with(Instant::now).elapsed()
                    <= ELECTION_TIME_SLICE
                {
                    throttle.due(run.len()).await
                } else {
                    return changed;
                };
                let (batch, rest) = run.split_at(count);
                match self.propose_batch(term, batch).await {
                    Some(batch_changed) => changed |= batch_changed,
                    None => return false,
                }
                run = rest;
            }
        }
        changed
    }

    /// Proposes `commands` together and waits for all of them. Returns whether any changed the state, or `None` after a
    /// lost leadership, a failed proposal or a timeout.
    pub(super) async fn propose_batch(&self, term: u64, commands: &[Command]) -> Option<bool> {
        // A decision made in one term must not be proposed in another.
        if !self.leads_in(term) {
            return None;
        }
        let submit = |command| self.handle.submit(machine::encode_placement(command));
        let pending: Vec<_> = commands.iter().map(submit).collect();
        let mut changed = false;
        for (command, pending) in commands.iter().zip(pending) {
            let reply = async { pending?.await };
            match timeout(PROPOSAL_TIMEOUT, reply).await {
                Ok(Ok(Reply::PlacementReply(applied))) => {
                    changed |= self.record_outcome(command, &applied.reply)
                }
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    log::debug!("placement controller: proposal failed: {error}");
                    return None;
                }
                Err(_) => {
                    log::warn!("placement controller: proposal timed out");
                    return None;
                }
            }
        }
        Some(changed)
    }

    /// Logs and counts the outcome of a command. Returns whether it changed the state.
    fn record_outcome(&self, command: &Command, reply: &placement_model::Reply) -> bool {
        self.counters.commands.fetch_add(1, Relaxed);
        match (command, reply) {
            (_, placement_model::Reply::Refused(rejection)) => {
                log::debug!("{command:?} was rejected: {rejection}");
                return false;
            }
            (Command::FenceBroker(session), _) if session.node.cluster == ClusterId::CONSUMERS => {
                log::info!("the lease of consumer {} has expired", session.node.node)
            }
            (Command::FenceBroker(session), _) => {
                self.counters.fenced.fetch_add(1, Relaxed);
                let is_stopping = |state: &State| {
                    (state.broker(session.node)).is_some_and(|broker| broker.stopping)
                        && !state.is_being_replaced(session.node)
                };
                let broker = broker_label(session.node);
                if self.core.host.read(is_stopping) {
                    log::info!("broker {broker} has shut down");
                } else {
                    log::warn!("fenced broker {broker}: heartbeat lease expired");
                }
            }
            (Command::ApproveUnclean(Recovery { shard, .. }), _) => log::warn!(
                "shard {}/{} is led by the replica with the longest log, which may lack records",
                shard.group.0,
                shard.number
            ),
            (Command::SetConfig(change), _)
                if let Some((key, evidence)) = change.recorded_crash() =>
            {
                let is_false_sign = !evidence.is_unresponsive();
                (self.counters.false_signs).fetch_add(is_false_sign.into(), Relaxed);
                log::warn!("broker {} {}", broker_label(key), evidence.describe())
            }
            (Command::SetSuspicion(key, verdict), _) => log_verdict(*key, *verdict),
            (Command::ServeBroker(session), _) => {
                log::info!("broker {} is serving", broker_label(session.node))
            }
            (Command::StoreLoadPlan(new), placement_model::Reply::Plan(id)) => log::info!(
                "plan {} balances the load of cluster {} with {} moves: highest utilization from {} to {} permille \
                 (lower bound: {})",
                id.0,
                new.plan.cluster.0,
                new.plan.moves.len(),
                new.effect.before_permille,
                new.effect.after_permille,
                new.effect.lower_bound_permille
            ),
            (Command::SetWatermark(key, watermark), _) => log::info!(
                "disk watermark of broker {} of cluster {}: {}",
                key.node,
                key.cluster.0,
                watermark.name()
            ),
            (Command::Rebalance(plan), placement_model::Reply::Plan(id)) => log::info!(
                "plan {} rebalances cluster {} with {} moves (lower bound: {})",
                id.0,
                plan.cluster.0,
                plan.moves.len(),
                plan.lower_bound
            ),
            (
                _,
                placement_model::Reply::Batch {
                    changed,
                    unavailable,
                    ..
                },
            ) => {
                if *unavailable > 0 {
                    log::warn!(
                        "{unavailable} shards have no leader: no in-sync or eligible replica is live"
                    );
                }
                return *changed > 0;
            }
            _ => {}
        }
        true
    }

    /// Starts a TCP probe of each broker. A probe ends before the lease does unless the name lookup is slow, in which
    /// case the broker gets another `probe_ms`.
    fn probe(&self, brokers: Vec<(Session, Vec<String>)>, probes: &mut JoinSet<()>) {
        for (broker, addresses) in brokers {
            if probes.len() >= PROBES_MAX || addresses.is_empty() {
                self.core.probed(broker, ProbeOutcome::Unanswered);
                continue;
            }
            let (core, time) = (Arc::clone(&self.core), self.lease / 3);
            probes.spawn(async move {
                core.probed(broker, probe::connect(addresses, time).await);
            });
        }
    }

    /// Starts a TCP probe of each broker that may have crashed. Only a refusal counts, and has the next pass run at
    /// once.
    fn probe_crashes(&self, brokers: Vec<(Session, Vec<String>)>, probes: &mut JoinSet<()>) {
        for (broker, addresses) in brokers
            .into_iter()
            .take(PROBES_MAX.saturating_sub(probes.len()))
        {
            let (core, has_news, time) = (
                Arc::clone(&self.core),
                Arc::clone(&self.has_news),
                self.lease / 3,
            );
            probes.spawn(async move {
                if probe::connect(addresses, time).await == ProbeOutcome::Refused {
                    core.record_refusal(broker);
                    has_news.notify_one();
                }
            });
        }
    }
}

/// Whether applying the command can leave further elections pending.
fn may_need_elections(command: &Command) -> bool {
    is_bulk_change(command) || matches!(command, Command::FenceBroker(_))
}

/// Whether the command changes many shards, and is therefore throttled.
fn is_bulk_change(command: &Command) -> bool {
    matches!(
        command,
        Command::ElectBatch { .. }
            | Command::ShrinkBatch { .. }
            | Command::ChooseLeaders(_)
            | Command::Elect { .. }
            | Command::FinishHandovers { .. }
    )
}

fn broker_label(node: BrokerKey) -> String {
    format!("{} of cluster {}", node.node, node.cluster.0)
}

fn log_verdict(key: BrokerKey, verdict: Option<(Symptom, Millis)>) {
    let broker = broker_label(key);
    match verdict {
        Some((symptom, probation)) => log::warn!(
            "broker {broker} is suspect, with a probation of {probation} ms: {}",
            symptom.reason()
        ),
        None => log::info!("broker {broker} is no longer suspect"),
    }
}
