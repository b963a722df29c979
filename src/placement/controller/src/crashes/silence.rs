//! Acts on a broker that its peers report as silent, before its lease has expired.
//!
//! Silence is weaker evidence than a refusal, so it takes two sources: a follower and the center, or all followers. It
//! moves only the shards that can go on without the broker, and never counts as flapping. The brake for a broker that
//! keeps pausing is with the reporters, where it outlasts a term.

use super::is_widespread;
use super::reports::{REPORT_VALID_MS, Reporters, Reports};
use super::takeover::Takeover;
use mutants::mutant;
use placement_model::entity::*;
use placement_model::{BATCH_MAX, Command, CrashEvidence, Session, State};
use scheduler::Observations;
use scheduler::verdict::PeerSign;
use std::collections::{BTreeMap, BTreeSet};

/// A broker is silent to the center once it has sent nothing for this many intervals of its heartbeats.
pub(crate) const SILENT_HEARTBEATS: Millis = 2;
/// How long the reports of a broker's other peers are awaited. They notice its silence, and the end of it, at slightly
/// different times.
const SETTLE_MS: Millis = 300;
/// A shard is taken over only if this many followers remain, and min ISR. Its next leader could otherwise not drop the
/// silent broker from the ISR, and would wait for it all the same.
const SURVIVORS_MIN: usize = 2;

/// The shards of a leader are searched in each pass for this long, and then once in each such time. A partition can
/// keep many brokers reported that lose no shard.
const SEARCH_MS: Millis = 1_000;

/// The signs of silence in this term.
#[derive(Debug, Default)]
pub(crate) struct Silences {
    pub(super) reports: Reports,
    /// The serving brokers that a peer reports.
    cases: BTreeMap<BrokerKey, Case>,
    /// The time of the term's first pass. Until all reports have arrived, their absence says nothing.
    began_at: Option<Millis>,
}

/// One registration that a peer reports as silent.
#[derive(Debug)]
struct Case {
    epoch: BrokerEpoch,
    reported_at: Millis,
    /// Since when several peers report the broker, although the center hears it.
    disputed_at: Option<Millis>,
    /// Set while the signs suffice.
    evidence: Option<CrashEvidence>,
    sign: PeerSign,
    /// When the signs began to suffice, and when the broker's shards were last searched.
    searches: Option<(Millis, Millis)>,
    takeover: Takeover,
}

impl Case {
    /// The evidence, if the broker's shards are to be searched now.
    fn begin_search(&mut self, now: Millis) -> Option<CrashEvidence> {
        let known = self.searches.take();
        let evidence = self.evidence?;
        let (first, last) = known.unwrap_or((now, now));
        let is_due = now < first + SEARCH_MS || now >= last + SEARCH_MS || !self.takeover.is_idle();
        self.searches = Some((first, if is_due { now } else { last }));
        is_due.then_some(evidence)
    }
}

/// What the center itself hears of the brokers.
pub(crate) struct Hearing<'a> {
    /// Whether a broker is silent to the center.
    pub(crate) is_silent: &'a dyn Fn(BrokerKey) -> bool,
    /// Whether a broker has sent a heartbeat after a time.
    pub(crate) is_heard_after: &'a dyn Fn(BrokerKey, Millis) -> bool,
}

impl Silences {
    /// Weighs the reports, and returns what they mean for each broker that they name.
    pub(crate) fn evaluate(
        &mut self,
        state: &State,
        hearing: &Hearing<'_>,
        crashed: &BTreeSet<BrokerKey>,
        now: Millis,
    ) -> BTreeMap<BrokerKey, PeerSign> {
        self.began_at.get_or_insert(now);
        self.reports.expire(now);
        let mut before = std::mem::take(&mut self.cases);
        let mut signs = BTreeMap::new();
        let mut widespread = BTreeMap::new();
        for ((key, epoch), reporters) in self.reports.by_subject() {
            let broker = state.broker(key);
            if !broker.is_some_and(|broker| broker.epoch == epoch && broker.may_follow()) {
                continue;
            }
            let known = before.remove(&key).filter(|case| case.epoch == epoch);
            let mut case = known.unwrap_or(Case {
                epoch,
                reported_at: now,
                disputed_at: None,
                evidence: None,
                sign: PeerSign::Unconfirmed,
                searches: None,
                takeover: Takeover::default(),
            });
            let is_silent = (hearing.is_silent)(key) || mutant!(OneReportSuffices);
            let is_disputed = !is_silent && reporters.len() >= SURVIVORS_MIN;
            case.disputed_at = case.disputed_at.or(Some(now)).filter(|_| is_disputed);
            let is_cut_off = case.disputed_at.is_some_and(|since| {
                now >= since + SETTLE_MS && (hearing.is_heard_after)(key, since)
            });
            let is_widespread = *widespread.entry(key.cluster).or_insert_with(|| {
                let serving = state
                    .brokers(key.cluster)
                    .filter(|broker| broker.may_follow());
                let keys = serving.map(|broker| BrokerKey {
                    node: broker.id,
                    ..key
                });
                let lost = keys.filter(|key| (hearing.is_silent)(*key) || crashed.contains(key));
                is_widespread(state, key.cluster, lost.count())
            });
            case.evidence = match (is_silent, is_cut_off) {
                _ if is_widespread || crashed.contains(&key) => None,
                (true, _) => Some(CrashEvidence::Silent),
                (_, true) => Some(CrashEvidence::CutOff),
                _ => None,
            };
            case.sign = if case.evidence == Some(CrashEvidence::Silent) {
                PeerSign::Confirmed
            } else if is_disputed && state.crash_evidence(key) == Some(CrashEvidence::CutOff) {
                PeerSign::CutOff
            } else {
                PeerSign::Unconfirmed
            };
            signs.insert(key, case.sign);
            self.cases.insert(key, case);
        }
        signs
    }

    /// What the reports on a cluster's brokers meant in the last pass.
    pub(crate) fn signs(&self, cluster: ClusterId) -> impl Iterator<Item = (Session, PeerSign)> {
        let cases = self
            .cases
            .iter()
            .filter(move |(key, _)| key.cluster == cluster);
        cases.map(|(&node, &Case { epoch, sign, .. })| (Session { node, epoch }, sign))
    }

    /// The commands for the brokers that [`Silences::evaluate`] has found, and for those whose silence has ended.
    pub(crate) fn decide(
        &mut self,
        state: &State,
        observed: &Observations,
        hearing: &Hearing<'_>,
        now: Millis,
    ) -> Vec<Command> {
        let mut commands = self.record_returns(state, hearing, now);
        for (&node, case) in &mut self.cases {
            let session = Session {
                node,
                epoch: case.epoch,
            };
            let mut reporters = self.reports.about(session);
            reporters.retain(|(_, peer)| peer.always_confirms);
            let mut choices = case.takeover.finish_handovers(state, session, &reporters);
            if let Some(evidence) = case.begin_search(now) {
                let signs = Signs {
                    state,
                    hearing,
                    reports: &self.reports,
                    reporters: &reporters,
                    evidence,
                    has_settled: now >= case.reported_at + SETTLE_MS,
                };
                let successors = |id, witnesses: &[Session]| signs.successors(id, witnesses);
                let deposed = case.takeover.depose(state, observed, session, successors);
                let recorded = state.crash_evidence(node);
                // A broker that its peers report is not at fault for that alone: those may be the ones that are cut
                // off.
                let is_news = evidence == CrashEvidence::Silent
                    || !deposed.is_empty()
                    || recorded == Some(CrashEvidence::Silent);
                let is_crash = matches!(
                    recorded,
                    Some(CrashEvidence::Refused | CrashEvidence::Restarted)
                );
                if is_news && !is_crash && recorded != Some(evidence) {
                    commands.push(session.record_crash(evidence));
                }
                choices.extend(deposed);
            }
            let batches = choices.chunks(BATCH_MAX);
            commands.extend(batches.map(|batch| Command::ChooseLeaders(batch.to_vec())));
        }
        commands
    }

    /// Records the end of each silence that the state has, even one from before a fence or from an earlier term.
    fn record_returns(&self, state: &State, hearing: &Hearing<'_>, now: Millis) -> Vec<Command> {
        let Some(began_at) = self.began_at.filter(|time| now >= time + REPORT_VALID_MS) else {
            return Vec::new();
        };
        let returned = state.all_broker_entries().filter(|(key, entry)| {
            let case = self.cases.get(key);
            let has_ended = || match state.crash_evidence(**key) {
                Some(CrashEvidence::Silent) => {
                    case.is_none_or(|case| case.disputed_at.is_none() && case.evidence.is_none())
                }
                // One of the reporters may only have restarted, and a drained broker has no peer that could report it.
                Some(CrashEvidence::CutOff) => case.is_none() && entry.broker_counts.in_sync > 0,
                _ => false,
            };
            entry.node.uses_library()
                && entry.node.may_follow()
                && has_ended()
                && (hearing.is_heard_after)(**key, began_at)
                && !(hearing.is_silent)(**key)
        });
        let sessions = returned.map(|(&node, entry)| Session {
            node,
            epoch: entry.node.epoch,
        });
        Vec::from_iter(sessions.map(|session| session.record_crash(CrashEvidence::Heard)))
    }
}

/// All that is known about one silent leader.
struct Signs<'a> {
    state: &'a State,
    hearing: &'a Hearing<'a>,
    reports: &'a Reports,
    reporters: &'a Reporters<'a>,
    evidence: CrashEvidence,
    /// Whether every peer has had the time to report.
    has_settled: bool,
}

impl Signs<'_> {
    /// The followers that may take a shard. Each misses the leader, and reaches enough others to commit without it.
    fn successors(&self, id: ShardId, witnesses: &[Session]) -> Vec<BrokerId> {
        let is_reporter = |witness: &Session| {
            let mut reporters = self.reporters.iter();
            reporters.any(|(report, _)| report.reporter == *witness)
        };
        let heard = witnesses.iter().copied();
        let heard = Vec::from_iter(heard.filter(|witness| !(self.hearing.is_silent)(witness.node)));
        let suffices = match self.evidence {
            CrashEvidence::CutOff if mutant!(AnyFollowersSuffice) => true,
            CrashEvidence::CutOff => {
                heard.len() == witnesses.len() && heard.iter().all(is_reporter)
            }
            // Otherwise the follower that reports first would get all shards.
            _ => self.has_settled || heard.iter().all(is_reporter),
        };
        let group = self.state.group(id.group);
        let min_isr = group.map_or(0, |group| usize::from(group.policy.min_isr));
        let successors = heard.iter().filter(|successor| {
            let reached = heard.iter();
            let reached = reached.filter(|other| !self.reports.are_separated(**successor, **other));
            suffices && is_reporter(successor) && reached.count() >= min_isr.max(SURVIVORS_MIN)
        });
        successors.map(|successor| successor.node.node).collect()
    }
}
