//! One reconcile pass of the controller: from what the Raft leader has observed to the commands that are due.

use super::crashes::silence::Hearing;
use super::health::Health;
use super::liveness::{BrokerSnapshot, LivenessReport};
use super::restart::{self, Restart, Turn};
use super::term::{PassMemory, TermMemory};
use super::{Core, Host, elections, enforced_min_isr, failover, failsafe, old_owners};
use mutants::mutant;
use placement_model::entity::{BrokerKey, Liveness};
use placement_model::{BATCH_MAX, Command, LeaderChoice, Session, State};
use scheduler::Observations;
use scheduler::load::Figures;
use scheduler::verdict::{PeerSign, Signs, Verdicts};
use std::collections::{BTreeMap, BTreeSet};

/// The result of [`Core::pass`].
#[derive(Debug)]
pub struct Pass {
    /// Commands to propose, in order.
    pub commands: Vec<Command>,
    /// Brokers to probe, each with its addresses. [`Core::probed`] takes the results.
    pub probes: Vec<(Session, Vec<String>)>,
    /// Brokers that may have crashed, each with addresses to probe. [`Core::record_refusal`] takes it if all refuse.
    pub crash_probes: Vec<(Session, Vec<String>)>,
}

/// The commands and probes that follow from the health of all clusters.
#[derive(Default)]
struct Findings {
    /// The changes of the brokers' replicated suspicions.
    suspicions: Vec<Command>,
    /// New leaders for the shards that cannot commit under a suspect leader.
    stuck_elections: Vec<LeaderChoice>,
    /// The leadership transfers of failing or rebuilding shards, and of canaries.
    transfers: Vec<Command>,
    /// The brokers that the center should try to connect to, to find unreachable leaders.
    probes: Vec<BrokerKey>,
}

impl<H: Host> Core<H> {
    /// Checks liveness and derives the pending commands. `None` if this member no longer leads in `term`.
    pub fn pass(&self, term: u64) -> Option<Pass> {
        let memory = self.memory();
        let mut figures = self.sampled_figures();
        let turns = self.host.turns();
        self.host.read(|state| {
            let mut report = self.check_liveness(term, state)?;
            for cluster in state
                .clusters()
                .filter(|cluster| state.cluster_load(cluster.id).is_some())
            {
                figures.entry(cluster.id).or_insert(Figures::Awaited);
            }
            let delays = state.clusters().flat_map(|cluster| {
                scheduler::freeze_delays(self.settings.freeze, state, cluster.id)
            });
            if mutant!(FreezeDelaysFences) {
                let freeze = self.settings.freeze;
                let recent = report
                    .away
                    .values()
                    .filter(|away| **away < freeze.window_ms);
                let fences_max =
                    (state.all_brokers().count() * freeze.percent as usize).div_ceil(100);
                report
                    .expired
                    .truncate(fences_max.saturating_sub(recent.count()));
            }
            let crashes = memory.crashes.lock().evaluate(
                state,
                std::mem::take(&mut report.disconnected),
                |session| self.sessions.lock().is_connected(session),
                self.host.now_ms(),
            );
            let peers = self.with_hearing(|hearing| {
                let silences = &mut memory.crashes.lock().silences;
                silences.evaluate(state, hearing, &crashes.crashed, self.host.now_ms())
            });
            let observed = Observations {
                verdicts: verdicts(state, &report, &crashes.crashed, &peers),
                delays: delays.collect(),
                caught_up: report.caught_up,
                stepped_down: report.stepped_down,
                away: report.away,
                figures,
                ..Observations::default()
            };
            let mut pass = self.decide(&memory, state, observed, &turns);
            pass.crash_probes = crashes.probes;
            pass.probes.extend(report.probes.into_iter().map(|session| {
                let serving = state
                    .broker(session.node)
                    .filter(|broker| broker.liveness == Liveness::Serving);
                (
                    session,
                    serving
                        .map(|broker| broker.addresses.clone())
                        .unwrap_or_default(),
                )
            }));
            Some(pass)
        })
    }

    /// Runs each part of the controller, and puts their commands into the order in which they must be proposed.
    fn decide(
        &self,
        memory: &TermMemory,
        state: &State,
        mut observed: Observations,
        turns: &[Turn],
    ) -> Pass {
        let now = self.host.now_ms();
        let mut pass_memory = memory.pass.lock();
        let PassMemory {
            health,
            copies,
            elections,
            failsafe,
            removals,
        } = &mut *pass_memory;
        health.prune(state, self.host.take_uncordoned());
        let mut isr_shrinks = Vec::new();
        for cluster in state.clusters() {
            let (health, evidence) = health.of(state, cluster.id, now);
            for (id, deposed) in health.update_shards(evidence, &mut observed) {
                isr_shrinks.extend(failover::drop_deposed_from_isr(evidence, id, deposed));
            }
        }
        let log_time = self.host.log_time_ms();
        let mut log_ends = memory.log_ends.lock();
        copies.update(state, &observed, now);
        let wait_ms = self.settings.position_wait_ms;
        let inputs = elections::Inputs {
            vacant: &failsafe.find_vacancies(state, now),
            state,
            observed: &observed,
            log_ends: &log_ends,
            reports: &health.reports,
            now,
            wait_ms,
            log_time,
        };
        let elections = elections.decide(&inputs);
        observed.compared = elections.compared;
        let findings = self.evaluate_clusters(state, health, &mut observed, &elections.slow, turns);
        // The suspicions come first, so that no election repeats a choice that has just failed.
        let mut commands = findings.suspicions;
        self.with_hearing(|hearing| {
            let mut crashes = memory.crashes.lock();
            commands.extend(crashes.decide(state, &observed, hearing.is_heard_after, now));
            commands.extend(crashes.silences.decide(state, &observed, hearing, now));
        });
        let choices = [elections.choices, findings.stuck_elections].concat();
        commands.extend(
            choices
                .chunks(BATCH_MAX)
                .map(|batch| Command::ChooseLeaders(batch.to_vec())),
        );
        let checked = scheduler::checkers(state, &observed, log_time);
        commands.extend(
            checked
                .into_iter()
                .filter(|command| !elections::deposes(state, command, &elections.backed_off)),
        );
        commands.extend(isr_shrinks);
        commands.extend(findings.transfers);
        let unclean = log_ends.decide(state, now, self.settings.unclean_wait_ms);
        commands.extend(unclean.into_iter().map(Command::ApproveUnclean));
        let inputs = failsafe::Inputs {
            state,
            log_ends: &log_ends,
            verdicts: &observed.verdicts,
            applied_revision: &|key| self.sessions.lock().applied_revision(key),
            now,
        };
        failsafe.filter_commands(&inputs, &mut commands);
        removals.filter_commands(state, &health.reports, now, &mut commands);
        for cluster in state.clusters() {
            commands.extend(enforced_min_isr::decide(state, &health.reports, cluster.id));
        }
        commands.extend(old_owners::decide(state, inputs.applied_revision));
        commands.extend(memory.consumers.lock().decide(
            state,
            &memory.extents.lock(),
            &observed.verdicts,
            self.settings.liveness.lease_ms,
            now,
            log_time,
        ));
        let probes = findings.probes.into_iter().filter_map(|node| {
            let broker = state
                .broker(node)
                .filter(|broker| !broker.addresses.is_empty())?;
            Some((
                Session {
                    node,
                    epoch: broker.epoch,
                },
                broker.addresses.clone(),
            ))
        });
        Pass {
            commands,
            crash_probes: Vec::new(),
            probes: probes
                .filter(|_| self.settings.liveness.probe_ms > 0)
                .collect(),
        }
    }

    /// Lets `work` look up the brokers' last heartbeats. Each lookup locks the sessions anew, so that none waits long.
    fn with_hearing<T>(&self, work: impl FnOnce(&Hearing<'_>) -> T) -> T {
        let now = self.host.now_ms();
        work(&Hearing {
            is_silent: &|key| self.sessions.lock().is_silent(key, now),
            is_heard_after: &|key, time| self.sessions.lock().is_heard_after(key, time),
        })
    }

    /// Updates the states of each cluster's brokers, fails shards over, and advances the rolling restarts.
    fn evaluate_clusters(
        &self,
        state: &State,
        health: &mut Health,
        observed: &mut Observations,
        slow: &BTreeSet<BrokerKey>,
        turns: &[Turn],
    ) -> Findings {
        let mut findings = Findings::default();
        let memory = self.memory();
        let mut restarts = memory.restarts.lock();
        restarts.retain(|cluster, _| state.cluster(*cluster).is_some());
        for cluster in state.clusters().map(|cluster| cluster.id) {
            let (health, evidence) = health.of(state, cluster, self.host.now_ms());
            let found = health.update_brokers(evidence, observed, slow);
            let stuck_elections =
                failover::elect_for_stuck_shards(evidence, &mut health.brokers, &found.stuck);
            findings.stuck_elections.extend(stuck_elections);
            let probes = found.probes.into_iter().map(|node| evidence.key(node));
            findings.probes.extend(probes);
            let states = health.broker_states(evidence.now);
            health
                .brokers
                .propose_suspicions(evidence, &states, &mut findings.suspicions);
            let failovers =
                failover::move_failing_shards(evidence, &health.shards, &states, observed);
            findings.transfers.extend(failovers);
            findings
                .transfers
                .extend(failover::move_rebuilding_shards(evidence, observed));
            let previous = restarts.remove(&cluster);
            let restart = match turns
                .iter()
                .find(|turn| turn.broker.node.cluster == cluster)
            {
                Some(turn) => {
                    let inputs = restart::Inputs {
                        turn,
                        health,
                        evidence,
                        observed,
                        log_time: self.host.log_time_ms(),
                    };
                    let mut restart = previous
                        .filter(|restart| restart.id == turn.restart)
                        .unwrap_or_else(|| Restart::new(inputs));
                    findings.transfers.extend(restart.advance(inputs));
                    Some(restart)
                }
                None => previous.and_then(|restart| restart.end(health, evidence)),
            };
            // A failing job must not displace others now, because each of those could start the new version.
            if restart.as_ref().is_some_and(Restart::holds_jobs) {
                observed.stranded.retain(|id, _| !evidence.contains(*id));
            }
            restarts.extend(restart.map(|restart| (cluster, restart)));
        }
        findings
    }

    /// Checks broker liveness against the current `state`. With an older state, the sessions would not know that a
    /// broker that was just removed may still act as a shard leader.
    fn check_liveness(&self, term: u64, state: &State) -> Option<LivenessReport> {
        let is_current = self.sessions.lock().is_current(state);
        let snapshot = (!is_current).then(|| BrokerSnapshot::take(state));
        let mut sessions = self.sessions.lock();
        if sessions.term() != Some(term) {
            return None;
        }
        let now = self.host.now_ms();
        if let Some(snapshot) = snapshot {
            sessions.update(snapshot, now);
        }
        for key in self.host.take_restarted() {
            sessions.restarted(key);
        }
        Some(sessions.check(now))
    }
}

/// The verdict on each broker about which one of the three detectors has found something.
fn verdicts(
    state: &State,
    liveness: &LivenessReport,
    crashed: &BTreeSet<BrokerKey>,
    peers: &BTreeMap<BrokerKey, PeerSign>,
) -> Verdicts {
    let expired = BTreeMap::from_iter(
        liveness
            .expired
            .iter()
            .map(|session| (session.node, session.epoch)),
    );
    let named = expired
        .keys()
        .chain(&liveness.silent)
        .chain(liveness.unheard.keys());
    let named = named.chain(crashed).chain(peers.keys());
    let signs = |key: &BrokerKey| Signs {
        may_follow: state.broker(*key).is_some_and(|broker| broker.may_follow()),
        expired: expired.get(key).copied(),
        is_late: liveness.silent.contains(key),
        unheard_ms: liveness.unheard.get(key).copied(),
        has_crashed: crashed.contains(key),
        peers: peers.get(key).copied(),
    };
    named.map(|key| (*key, signs(key))).collect()
}
