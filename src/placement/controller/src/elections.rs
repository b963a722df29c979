//! Chooses leaders by log position where replication is asynchronous, so that replicas in the ISR can differ.
//!
//! `apply` elects a successor as usual, but holds it in a handover. Meanwhile the replicas report their log ends:
//!
//! * If the old leader reports its log end too, the successor starts when it has reached that end. If the successor
//!   does not catch up in time, the old leader resumes.
//! * Otherwise the most advanced replica starts, once all have reported or the time is up.

use super::health::Reports;
use super::log_ends::{LogEnds, Position};
use mutants::mutant;
use placement_model::constraints::{Candidate, Duty};
use placement_model::entity::*;
use placement_model::{Command, LeaderChoice, Session, State};
use scheduler::Observations;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A leader that shuts down cannot resume, so its followers get this many times the usual wait.
const SHUTDOWN_FACTOR: u64 = 2;

/// The first pause before the center again takes a shard from a leader whose transfer has failed through no fault of
/// the successor. The pause doubles with each further failure, because each failure stops the shard's writes for a
/// while.
const BACKOFF_MIN_MS: Millis = 20_000;
/// The longest pause after a failed transfer. A leader's failures are forgotten this long after its last pause.
const BACKOFF_MAX_MS: Millis = 3_600_000;

/// What the elections by log position remember from pass to pass.
#[derive(Debug, Default)]
pub(super) struct Elections {
    /// Since when each shard has taken no writes, by its leader epoch.
    stopped_since: BTreeMap<(ShardId, u64), Millis>,
    /// The pause after each leader's failed transfers. It is kept by registration, since a new process may have another
    /// configuration.
    backoffs: BTreeMap<(BrokerKey, BrokerEpoch), Backoff>,
}

/// A pause in which the center takes no leadership from a broker.
#[derive(Debug, Default)]
struct Backoff {
    length_ms: Millis,
    until: Millis,
}

/// What a pass knows about the brokers and their logs.
pub(super) struct Inputs<'a> {
    pub(super) state: &'a State,
    pub(super) observed: &'a Observations,
    pub(super) log_ends: &'a LogEnds,
    pub(super) reports: &'a Reports,
    /// The shards in failsafe mode that have lost their leader; see `failsafe`. They get a leader only by a comparison
    /// of logs.
    pub(super) vacant: &'a BTreeSet<ShardId>,
    pub(super) now: Millis,
    /// How long an election waits for replicas to report or to catch up.
    pub(super) wait_ms: Millis,
    pub(super) log_time: Millis,
}

/// What the elections of one pass have decided.
#[derive(Debug, Default)]
pub(super) struct Decisions {
    pub(super) choices: Vec<LeaderChoice>,
    /// Successors that did not catch up in time.
    pub(super) slow: BTreeSet<BrokerKey>,
    /// Leaders that resume although their successor is not to blame.
    resumed: BTreeSet<(BrokerKey, BrokerEpoch)>,
    /// Leaders from which the center takes nothing for now, unless they fail or stop.
    pub(super) backed_off: BTreeSet<BrokerKey>,
    /// Leaderless shards that the checkers must leave to this module.
    pub(super) compared: BTreeSet<ShardId>,
}

impl Elections {
    /// Chooses a leader for each shard whose logs are compared, once its replicas have reported or the time is up.
    pub(super) fn decide(&mut self, inputs: &Inputs<'_>) -> Decisions {
        let state = inputs.state;
        let before = std::mem::take(&mut self.stopped_since);
        let mut decisions = Decisions {
            compared: inputs.vacant.clone(),
            ..Decisions::default()
        };
        if !state.all_brokers().any(|(_, broker)| is_compared(broker))
            && before.is_empty()
            && state.deposed_leaders().next().is_none()
        {
            return decisions;
        }
        let handovers = state
            .deposed_leaders()
            .flat_map(|(from, _)| state.handovers_from(from, u64::MAX));
        let handovers = handovers.filter(|id| state.shard(*id).is_some_and(Shard::compares_logs));
        for id in handovers.chain(state.leaderless()) {
            let Some((group, shard)) = state.group(id.group).zip(state.shard(id)) else {
                continue;
            };
            let election = Election {
                inputs,
                id,
                group,
                shard,
            };
            if election.awaits_eligible_replica() || election.awaits_old_leader() {
                decisions.compared.insert(id);
                continue;
            }
            let key = (id, shard.leader_epoch);
            let Some(since) = before
                .get(&key)
                .copied()
                .or_else(|| election.has_begun().then_some(inputs.now))
            else {
                continue;
            };
            self.stopped_since.insert(key, since);
            if shard.leader.is_none() {
                decisions.compared.insert(id);
            }
            let chosen = match election.final_position() {
                Some((old, target)) => election.after_catch_up(old, target, since, &mut decisions),
                None => election.most_advanced(since),
            };
            decisions.choices.extend(chosen.map(|to| LeaderChoice {
                shard: id,
                expected: shard.shard_epoch,
                to,
                ends_handover: shard.handover.is_some(),
            }));
        }
        self.back_off(inputs, &mut decisions);
        decisions
    }

    /// Begins a pause for each leader that resumes, and lists the leaders whose pause is running.
    fn back_off(&mut self, inputs: &Inputs<'_>, decisions: &mut Decisions) {
        let now = inputs.now;
        for leader in &decisions.resumed {
            let backoff = self.backoffs.entry(*leader).or_default();
            if now >= backoff.until {
                backoff.length_ms = (2 * backoff.length_ms).clamp(BACKOFF_MIN_MS, BACKOFF_MAX_MS);
                backoff.until = now + backoff.length_ms;
            }
        }
        self.backoffs.retain(|(key, epoch), backoff| {
            let works = |broker: &Broker| {
                broker.epoch == *epoch
                    && broker.may_follow()
                    && broker.symptom() != Some(Symptom::Unreachable)
            };
            now < backoff.until + BACKOFF_MAX_MS && inputs.state.broker(*key).is_some_and(works)
        });
        let running = self
            .backoffs
            .iter()
            .filter(|(_, backoff)| now < backoff.until);
        decisions.backed_off = running.map(|((key, _), _)| *key).collect();
    }
}

/// Whether the logs of a broker's leaderless shards are compared.
fn is_compared(broker: &Broker) -> bool {
    broker.is_asynchronous || broker.compares_logs
}

/// Whether a checker's command may take a leadership from any of `brokers`.
pub(super) fn deposes(state: &State, command: &Command, brokers: &BTreeSet<BrokerKey>) -> bool {
    brokers.iter().any(|broker| {
        let leads = |id: ShardId| {
            state
                .group(id.group)
                .is_some_and(|group| group.cluster == broker.cluster)
                && state
                    .shard(id)
                    .is_some_and(|shard| shard.is_led_by(broker.node))
        };
        match command {
            Command::ElectBatch { node, .. } => node == broker,
            Command::TransferLeader { shard, .. } => leads(*shard),
            Command::StepOperator { operator, .. } => state.running().any(|running| {
                running.id == *operator && running.from == Some(broker.node) && leads(running.shard)
            }),
            Command::AdvancePlan { plan } => {
                state.active_plan(broker.cluster).is_some_and(|active| {
                    let transfers =
                        |step: &Move| matches!(step, Move::Leader { shard, .. } if leads(*shard));
                    active.id == *plan && active.moves.iter().any(transfers)
                })
            }
            _ => false,
        }
    })
}

/// The choice of one shard's leader.
struct Election<'a> {
    inputs: &'a Inputs<'a>,
    id: ShardId,
    group: &'a Group,
    shard: &'a Shard,
}

impl Election<'_> {
    fn key(&self, node: BrokerId) -> BrokerKey {
        BrokerKey {
            cluster: self.group.cluster,
            node,
        }
    }

    fn broker(&self, node: BrokerId) -> Option<&Broker> {
        self.inputs.state.broker(self.key(node))
    }

    /// The broker's log end, if it was reported at `since` or later.
    fn position(&self, broker: &Broker, since: Millis) -> Option<Position> {
        self.inputs
            .log_ends
            .position((self.id, self.shard.leader_epoch), broker, since)
    }

    /// The deposed leader, unless it has restarted.
    fn old_leader(&self) -> Option<&Broker> {
        let from = self.shard.handover.as_ref()?.from;
        self.broker(from.node)
            .filter(|broker| broker.epoch == from.epoch)
    }

    /// Whether a leaderless shard waits for an eligible replica that is away. The disks of those that have returned may
    /// have been restored from a snapshot, and as the leader such a replica would make the others truncate. So the wait
    /// lasts while one has returned alone, and could commit nothing anyway, or while they are behind another replica.
    /// The wait ends when the absent brokers are due for replacement.
    fn awaits_eligible_replica(&self) -> bool {
        let brokers = || self.shard.replicas().filter_map(|node| self.broker(node));
        let is_silent =
            |broker: &Broker| self.inputs.observed.verdicts.is_silent(self.key(broker.id));
        let has_returned = |broker: &Broker| broker.may_follow() && !is_silent(broker);
        let returned = || brokers().filter(|broker| has_returned(broker));
        let wait_ms = self
            .inputs
            .state
            .cluster(self.group.cluster)
            .map_or(0, |cluster| cluster.limits.replace_after);
        let is_expected = |broker: &Broker| {
            self.shard.is_complete_on(broker.id)
                && !has_returned(broker)
                && broker.liveness != Liveness::Removed
                && !broker.draining
        };
        let is_behind = || {
            let position = |broker: &Broker| self.position(broker, 0);
            let best = self.candidates().filter_map(position).max();
            best.is_some()
                && best < brokers().filter_map(position).max()
                && !mutant!(AnyLogIsSecond)
        };
        self.shard.leader.is_none()
            && self.group.policy.min_isr > 1
            && brokers().any(is_expected)
            && returned().any(|broker| {
                broker.compares_logs && self.inputs.log_time < broker.since.saturating_add(wait_ms)
            })
            && (returned().count() == 1 || is_behind())
    }

    /// Whether a leaderless shard has logs to compare once its last leader, which was stopping, is known to have
    /// stepped down. No successor could start earlier.
    fn awaits_old_leader(&self) -> bool {
        let eligible = || self.shard.elr().filter_map(|node| self.broker(node));
        self.shard.leader.is_none()
            && self.shard.handover.is_some()
            && !self.shard.compares_logs()
            && eligible().count() > 1
            && eligible().any(|broker| broker.compares_logs)
            && !mutant!(ElectsDuringHandover)
    }

    /// Whether no leader takes writes, and there are logs to compare.
    fn has_begun(&self) -> bool {
        let can_be_filled =
            self.inputs.vacant.contains(&self.id) && self.candidates().next().is_some();
        let Some(handover) = &self.shard.handover else {
            let mut eligible = self.shard.elr().filter_map(|node| self.broker(node));
            return can_be_filled
                || eligible.any(is_compared) && self.candidates().next().is_some();
        };
        let from = Session {
            node: self.key(handover.from.node),
            epoch: handover.from.epoch,
        };
        let mut stepped_down = self.inputs.observed.stepped_down.iter();
        // An asynchronous broker reports a log end only after it has stepped down, whatever its other shards do.
        let has_reported = |old: &Broker| old.is_asynchronous && self.position(old, 0).is_some();
        (handover.compares_logs || can_be_filled)
            && (stepped_down
                .any(|(session, revision)| *session == from && *revision >= handover.revision)
                || self.old_leader().is_some_and(has_reported))
    }

    /// The live replicas that have every committed record.
    fn candidates(&self) -> impl Iterator<Item = &Broker> {
        let complete = self.shard.isr().chain(self.shard.elr());
        let responsive =
            complete.filter(|node| !self.inputs.observed.verdicts.is_silent(self.key(*node)));
        responsive
            .filter_map(|node| self.broker(node))
            .filter(|broker| broker.may_follow())
    }

    /// The old leader, if its followers can still get records from it.
    fn source(&self) -> Option<&Broker> {
        self.old_leader().filter(|old| {
            old.liveness == Liveness::Serving
                && (old.stopping || self.shard.isr().any(|node| node == old.id))
                && !mutant!(HandoverSkipsCatchUp)
        })
    }

    /// The old leader and the end of its log, if followers can still get records from that leader and it has reported
    /// the end.
    fn final_position(&self) -> Option<(&Broker, Position)> {
        let old = self.source()?;
        Some((
            old,
            self.position(old, 0).filter(|position| position.end > 0)?,
        ))
    }

    /// Decides a planned transfer from the leader `old`, whose log ends at `target`. Returns the successor once that
    /// has caught up, and `None` while there is still time. After that, the old leader resumes unless it is unreachable
    /// or stopping.
    fn after_catch_up(
        &self,
        old: &Broker,
        target: Position,
        since: Millis,
        decisions: &mut Decisions,
    ) -> Option<BrokerId> {
        let successor = self.shard.leader?.node;
        let caught_up = || {
            self.candidates()
                .filter(|broker| broker.id != old.id && self.position(broker, 0) >= Some(target))
        };
        if caught_up().any(|broker| broker.id == successor) {
            return Some(successor);
        }
        let waited = self.inputs.now.saturating_sub(since);
        if waited < self.inputs.wait_ms {
            return None;
        }
        if old.symptom() == Some(Symptom::Unreachable) {
            return self.best(self.candidates());
        }
        let status = self.inputs.reports.status(self.key(old.id), self.id);
        if status.is_some_and(|status| status.needs_administrator) {
            decisions.resumed.insert((self.key(old.id), old.epoch));
        } else {
            decisions.slow.insert(self.key(successor));
        }
        if old.stopping {
            let is_due =
                caught_up().next().is_some() || waited >= SHUTDOWN_FACTOR * self.inputs.wait_ms;
            return self.best(self.candidates()).filter(|_| is_due);
        }
        // The old leader resumes. The drain, move or plan behind the transfer tries again, after a backoff or with
        // another successor.
        Some(old.id)
    }

    /// Decides an election without the old leader's log end. Returns the best candidate once all expected replicas have
    /// reported, or the wait that began at `since` is over.
    fn most_advanced(&self, since: Millis) -> Option<BrokerId> {
        // A leader that was deposed for a fault has records that it can never commit.
        let deposed = self.old_leader().filter(|old| {
            self.source().is_some() || old.suspicion.is_some() || mutant!(HandoverSkipsCatchUp)
        });
        let candidates = || {
            self.candidates()
                .filter(|broker| deposed.is_none_or(|old| old.id != broker.id))
        };
        let expected = match self.shard.leader {
            Some(_) => candidates().count(),
            // Brokers that have failed together often return together.
            None => self.shard.elr().count(),
        };
        let reported = candidates().filter(|broker| self.position(broker, since).is_some());
        let awaits_source = self
            .source()
            .is_some_and(|old| self.position(old, 0).is_none());
        let is_complete = !awaits_source && (expected <= 1 || reported.count() == expected);
        self.best(candidates())
            .filter(|_| is_complete || self.inputs.now >= since + self.inputs.wait_ms)
    }

    /// The best of `brokers`: reachable if possible, and with the newest log. Among equals, the elected successor wins,
    /// and then the broker with the best rank.
    fn best<'a>(&self, brokers: impl Iterator<Item = &'a Broker>) -> Option<BrokerId> {
        let best = brokers.min_by_key(|broker| {
            let counts = self.inputs.state.broker_counts(self.key(broker.id));
            let candidate = Candidate::new(broker, &self.group.options.rules)
                .holding(counts.replicas, counts.leaders);
            (
                broker.symptom() == Some(Symptom::Unreachable),
                Reverse(
                    self.position(broker, 0)
                        .filter(|_| !mutant!(PositionsIgnored)),
                ),
                !self.shard.is_led_by(broker.id),
                candidate.rank(Duty::Leader, counts.leaders),
            )
        });
        best.map(|broker| broker.id)
    }
}
