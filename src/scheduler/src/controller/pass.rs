//! One pass of the controller: from what it has observed to the commands that are due.

use super::liveness::{BrokerSnapshot, LivenessReport};
use super::soak::{self, Turn};
use super::{Core, Host, failsafe, succession, suspects};
use crate::entity::{Liveness, Millis};
use crate::load::Figures;
use crate::mutation::mutant;
use crate::{BATCH_MAX, Command, Observations, Session, State};

/// The result of [`Core::pass`].
#[derive(Debug)]
pub struct Pass {
    /// Commands to propose, in order. [`Command::SetSuspicion`] needs data format 3, and may be left out.
    pub commands: Vec<Command>,
    /// How long ago the fault behind the newest of those began; `None` if it may be older than this term.
    pub fault_age_ms: Option<Millis>,
    /// Brokers to probe, each with its addresses. [`Core::probed`] takes the results.
    pub probes: Vec<(Session, Vec<String>)>,
}

impl<H: Host> Core<H> {
    /// Checks liveness and derives the pending commands. `None` if this member no longer leads in `term`.
    pub fn pass(&self, term: u64) -> Option<Pass> {
        let mut figures = self.sampled_figures();
        let turns = self.host.turns();
        self.host.read(|state| {
            let report = self.check_liveness(term, state)?;
            for cluster in state
                .clusters()
                .filter(|cluster| state.cluster_load(cluster.id).is_some())
            {
                figures.entry(cluster.id).or_insert(Figures::Awaited);
            }
            let delays = state
                .clusters()
                .flat_map(|cluster| self.settings.freeze.delays(state, cluster.id));
            let mut observed = Observations {
                expired: report.expired,
                silent: report.silent,
                delays: delays.collect(),
                caught_up: report.caught_up,
                stepped_down: report.stepped_down,
                away: report.away,
                figures,
                ..Observations::default()
            };
            if mutant!(FreezeDelaysFences) {
                let recent = observed
                    .away
                    .values()
                    .filter(|away| **away < self.settings.freeze.window_ms);
                let most = (state.nodes.iter().count() * self.settings.freeze.percent as usize)
                    .div_ceil(100);
                observed
                    .expired
                    .truncate(most.saturating_sub(recent.count()));
            }
            let mut pass = self.decide(state, observed, &turns);
            pass.probes.extend(report.probes.into_iter().map(|session| {
                let serving = state
                    .node(session.node)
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

    fn decide(&self, state: &State, mut observed: Observations, turns: &[Turn]) -> Pass {
        let now = self.host.now_ms();
        let mut reports = self.shard_reports.lock();
        let mut failures = self.failures.lock();
        for broker in self.host.take_uncordoned() {
            failures.pardon(broker);
        }
        let log_time = self.host.log_time_ms();
        let mut log_ends = self.log_ends.lock();
        observed.copying = reports.update(state, now);
        self.copies.lock().update(state, &observed, now);
        observed.failed_replicas = reports.failed_replicas(state, now);
        observed.refusals = reports.refusals.keys().copied().collect();
        let wait_ms = self.settings.position_wait_ms;
        let mut failsafe = self.failsafe.lock();
        let inputs = succession::Inputs {
            vacant: &failsafe.survey(state, now),
            state,
            observed: &observed,
            log_ends: &log_ends,
            reports: &reports,
            now,
            wait_ms,
            log_time,
        };
        let successions = self.successions.lock().decide(&inputs);
        observed.compared = successions.compared;
        let findings = self.suspects.lock().decide(&suspects::Evidence {
            state,
            observed: &observed,
            reports: &reports,
            failed_shards: &failures.failed_shards,
            slow: &successions.slow,
            now,
        });
        // The verdicts come first, so that no election repeats a choice that has just failed.
        let mut commands = findings.verdicts;
        let choices = [successions.choices, findings.takeovers].concat();
        commands.extend(
            choices
                .chunks(BATCH_MAX)
                .map(|batch| Command::ChooseLeaders(batch.to_vec())),
        );
        let rescues = failures.decide(state, &reports, &mut observed, now);
        let mut soaks = self.soaks.lock();
        observed.stranded.retain(|id, _| {
            state
                .group(id.group)
                .is_some_and(|group| !soaks.holds_jobs(group.cluster))
        });
        let checked = crate::checkers(state, &observed, log_time);
        commands.extend(
            checked
                .into_iter()
                .filter(|command| !succession::deposes(state, command, &successions.resting)),
        );
        commands.extend(rescues);
        let inputs = soak::Inputs {
            state,
            observed: &observed,
            reports: &reports,
            failures: &failures,
            now,
            log_time,
        };
        commands.extend(soaks.decide(turns, &inputs));
        let unclean = log_ends.decide(state, now, self.settings.unclean_wait_ms);
        commands.extend(unclean.into_iter().map(Command::ApproveUnclean));
        let inputs = failsafe::Inputs {
            state,
            log_ends: &log_ends,
            silent: &observed.silent,
            applied: &|key| self.sessions.lock().applied_revision(key),
            now,
        };
        failsafe.restrain(&inputs, &mut commands);
        self.removals
            .lock()
            .restrain(state, &reports, now, &mut commands);
        commands.extend(self.consumers.lock().decide(
            state,
            &self.extents.lock(),
            &observed.silent,
            self.settings.liveness.lease_ms,
            now,
            log_time,
        ));
        let probes = findings.probes.into_iter().filter_map(|node| {
            let broker = state
                .node(node)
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
            fault_age_ms: findings.onset.map(|onset| now.saturating_sub(onset)),
            probes: probes
                .filter(|_| self.settings.liveness.probe_ms > 0)
                .collect(),
        }
    }

    /// Checks broker liveness against the current `state`. With an older state, a broker that was just removed would
    /// not be tracked as one that may still act as a shard leader.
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
