//! Has done what the model asks for, on the leader of the center: one task that looks, proposes, and looks again.
//! It remembers nothing of importance between two looks, so a new leader goes on where the old one stopped.

use super::pace::Pace;
use super::{Brokers, probe};
use crate::machine::{self, Reply};
use crate::placement::{Census, LogEnds, Verdict};
use consensus::Role;
use scheduler::entity::{ClusterId, Liveness};
use scheduler::{Command, Recovery, Session, Soft, State};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// How often silence is looked at: what a dead broker may lead too long.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Least time between two looks, so that a stream of changes is looked at a few times and not at each one.
const REST_MIN: Duration = Duration::from_millis(5);
/// After a look through the model the task rests for this many times as long, because commands wait meanwhile.
const REST_SHARE: u32 = 2;
/// Commands under way at once. Elections have their own [`Pace`].
const COMMANDS_MAX: usize = 128;
/// Elections are proposed for so long before the next look: others may have fallen silent meanwhile.
const ELECTIONS_TIME: Duration = Duration::from_millis(200);
/// Commands of one look. What comes behind is found again by the next, after what became urgent meanwhile.
const COMMANDS_PER_LOOK_MAX: usize = 512;
/// Commands that are not answered in this time are looked at again: what was done is not asked for a second time.
const PROPOSAL_TIME: Duration = Duration::from_secs(5);
/// How long a new leader may take to learn what was committed before it led; then it tries again.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// Brokers that are tried at the same time; the others are given up on without a trial.
const PROBES_MAX: usize = 256;

/// What a look has brought.
struct Findings {
    /// What the model asks for.
    commands: Vec<Command>,
    /// See [`Verdict::suspects`].
    suspects: Vec<Session>,
    /// See [`Verdict::frozen`].
    frozen: BTreeMap<ClusterId, usize>,
    /// How long the model was held.
    took: Duration,
}

/// Steers until stopped.
pub async fn steer(brokers: Arc<Brokers>, stop: CancellationToken) -> Result<(), Infallible> {
    let mut changes = brokers.published.subscribe();
    let mut probes = JoinSet::new();
    let mut rest = Duration::ZERO;
    loop {
        let woken = async {
            tokio::time::sleep(rest.max(REST_MIN)).await;
            tokio::select! {
                () = tokio::time::sleep(LOOK_INTERVAL) => {}
                () = brokers.handle.leader_changed() => {}
                () = brokers.ceased.notified() => {}
                Ok(()) = changes.changed() => {}
            }
        };
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = woken => {}
        }
        changes.mark_unchanged();
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            took = brokers.turn(&mut probes) => rest = took * REST_SHARE,
        }
    }
}

impl Brokers {
    /// Looks once, and has done what is due. Returns how long the model was held.
    async fn turn(self: &Arc<Self>, probes: &mut JoinSet<()>) -> Duration {
        while probes.try_join_next().is_some() {}
        let Some(term) = self.follow_leadership().await else {
            return Duration::ZERO;
        };
        let mut held = Duration::ZERO;
        let mut pace = Pace::default();
        loop {
            let brokers = Arc::clone(self);
            let looking = tokio::task::spawn_blocking(move || brokers.look(term));
            // This member judges no more; or a panic is in the log, and the next turn looks again.
            let Ok(Some(findings)) = looking.await else {
                return held;
            };
            held = held.max(findings.took);
            self.tell_of_frozen(findings.frozen);
            self.probe(&findings.suspects, probes);
            let mut commands = findings.commands;
            let is_more = commands.len() > COMMANDS_PER_LOOK_MAX;
            commands.truncate(COMMANDS_PER_LOOK_MAX);
            let goes_on = is_more || commands.iter().any(is_election);
            if !commands.iter().any(elects) {
                // Elections that come later are not late.
                pace = Pace::default();
            }
            let changed = self.propose(term, commands, &mut pace).await;
            if !(goes_on && changed) {
                return held;
            }
        }
    }

    /// Begins to judge when this member has come to lead the center, and ends when it does no more. Returns the term in
    /// which it leads.
    async fn follow_leadership(&self) -> Option<u64> {
        let status = self.handle.status();
        let judges_in = self.sessions.lock().term();
        if status.role != Role::Leader {
            if judges_in.is_some() {
                self.sessions.lock().demote();
                *self.log_ends.lock() = LogEnds::default();
                self.frozen.lock().clear();
            }
            return None;
        }
        if judges_in == Some(status.term) {
            return judges_in;
        }
        // Until it has applied what others committed, it does not know every broker.
        let caught_up = timeout(CATCH_UP_TIME, self.handle.read_barrier()).await;
        if !matches!(caught_up, Ok(Ok(()))) || !self.leads_in(status.term) {
            return None;
        }
        // Refusals from before this term say nothing about the processes that run now.
        self.published.take_restarted();
        let count = self.published.read(|state| {
            let mut sessions = self.sessions.lock();
            let stamp = self.handle.time_ms();
            sessions.promote(status.term, state, self.now_ms(), stamp);
            state
                .clusters()
                .map(|cluster| state.nodes(cluster.id).count())
                .sum::<usize>()
        });
        if count > 0 {
            log::info!(
                "this node watches over {count} brokers, as leader of term {}",
                status.term
            );
        }
        Some(status.term)
    }

    /// Looks at the brokers and at the model. `None`: this member judges no more in this term.
    fn look(&self, term: u64) -> Option<Findings> {
        let (started, stamp) = (Instant::now(), self.handle.time_ms());
        let mut findings = self.published.read(|state| {
            let verdict = self.judge(term, state)?;
            let soft = Soft {
                lapsed: verdict.lapsed,
                caught_up: verdict.caught_up,
                ceased: verdict.ceased,
                away: verdict.away,
            };
            let mut commands = scheduler::checkers(state, &soft, stamp);
            commands.extend(self.unclean_elections(state));
            Some(Findings {
                commands,
                suspects: verdict.suspects,
                frozen: verdict.frozen,
                took: Duration::ZERO,
            })
        })?;
        findings.took = started.elapsed();
        let micros = u64::try_from(findings.took.as_micros()).unwrap_or(u64::MAX);
        self.counters.looks.fetch_add(1, Relaxed);
        self.counters.look_micros.fetch_add(micros, Relaxed);
        Some(findings)
    }

    /// Shards whose complete copies had their time to return, in groups that allow an incomplete one to lead then.
    fn unclean_elections(&self, state: &State) -> impl Iterator<Item = Command> {
        let wait = super::millis(self.unclean_wait);
        let due = self.log_ends.lock().decide(state, self.now_ms(), wait);
        due.into_iter().map(Command::ApproveUnclean)
    }

    /// Judges the brokers as the model has them now. By an older one, a broker that was removed a moment ago would not
    /// be known as one that may still lead.
    fn judge(&self, term: u64, state: &State) -> Option<Verdict> {
        let is_current = self.sessions.lock().is_current(state);
        let census = (!is_current).then(|| Census::take(state));
        let mut sessions = self.sessions.lock();
        if sessions.term() != Some(term) {
            return None;
        }
        let now = self.now_ms();
        if let Some(census) = census {
            sessions.learn(census, now);
        }
        for key in self.published.take_restarted() {
            sessions.restarted(key);
        }
        Some(sessions.judge(now))
    }

    /// Proposes in order, some at a time. Returns whether any changed something.
    async fn propose(&self, term: u64, commands: Vec<Command>, pace: &mut Pace) -> bool {
        let mut electing: Option<Instant> = None;
        let mut changed = false;
        for mut alike in commands.chunk_by(|one, next| elects(one) == elects(next)) {
            while let Some(first) = alike.first() {
                let count = if !elects(first) {
                    alike.len().min(COMMANDS_MAX)
                } else if electing.get_or_insert_with(Instant::now).elapsed() <= ELECTIONS_TIME {
                    pace.due(alike.len()).await
                } else {
                    return changed;
                };
                let (now, later) = alike.split_at(count);
                match self.propose_some(term, now).await {
                    Some(some_changed) => changed |= some_changed,
                    None => return false,
                }
                alike = later;
            }
        }
        changed
    }

    /// Proposes commands at once and waits for all; `None` when it is of no use to go on.
    pub(super) async fn propose_some(&self, term: u64, commands: &[Command]) -> Option<bool> {
        // What was concluded in one term is not for the log of another.
        if !self.leads_in(term) {
            return None;
        }
        let submit = |command| self.handle.submit(machine::encode_placement(command));
        let pending: Vec<_> = commands.iter().map(submit).collect();
        let mut changed = false;
        for (command, pending) in commands.iter().zip(pending) {
            let reply = async { pending?.await };
            match timeout(PROPOSAL_TIME, reply).await {
                Ok(Ok(Reply::Placed(placed))) => changed |= self.done(command, &placed.reply),
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    log::debug!("steer the brokers: {error}");
                    return None;
                }
                Err(_) => {
                    log::warn!("steering the brokers takes long");
                    return None;
                }
            }
        }
        Some(changed)
    }

    /// Takes note of what became of a command; returns whether it changed something.
    fn done(&self, command: &Command, reply: &scheduler::Reply) -> bool {
        self.counters.steps.fetch_add(1, Relaxed);
        match (command, reply) {
            (_, scheduler::Reply::Refused(refusal)) => {
                log::debug!("{command:?} is refused: {refusal}");
                return false;
            }
            (Command::FenceNode(session), _) => {
                self.counters.fenced.fetch_add(1, Relaxed);
                let stops = |state: &State| state.node(session.node).is_some_and(|it| it.stopping);
                match self.published.read(stops) {
                    true => log::info!("broker {} has shut down", named(*session)),
                    false => log::warn!("broker {} is silent and was fenced", named(*session)),
                }
            }
            (Command::ApproveUnclean(Recovery { shard, .. }), _) => log::warn!(
                "shard {}/{} is led by the replica with the longest log, which may lack records",
                shard.group.0,
                shard.number
            ),
            (Command::ServeNode(session), _) => log::info!("broker {} serves", named(*session)),
            (Command::Rebalance(plan), scheduler::Reply::Plan(id)) => log::info!(
                "plan {} evens out the load of cluster {} with {} moves; {} copies have to move at least",
                id.0,
                plan.cluster.0,
                plan.moves.len(),
                plan.lower_bound
            ),
            (
                _,
                scheduler::Reply::Batch {
                    changed,
                    unavailable,
                    ..
                },
            ) => {
                if *unavailable > 0 {
                    log::warn!("{unavailable} shards have no live complete copy, and no leader");
                }
                return *changed > 0;
            }
            _ => {}
        }
        true
    }

    fn tell_of_frozen(&self, silent: BTreeMap<ClusterId, usize>) {
        let mut frozen = self.frozen.lock();
        for (cluster, count) in &silent {
            if !frozen.contains_key(cluster) {
                log::error!(
                    "{count} more brokers of cluster {} are silent, but too many were fenced lately: is the center's \
                     network at fault? They stay as they are for now",
                    cluster.0
                );
            }
        }
        *frozen = silent;
    }

    /// Tries whether suspects accept connections. Each trial ends before the lease does, unless a name lookup is slow;
    /// the broker then gets `probe_ms` more.
    fn probe(self: &Arc<Self>, suspects: &[Session], probes: &mut JoinSet<()>) {
        if suspects.is_empty() {
            return;
        }
        let addresses: BTreeMap<_, _> = self.published.read(|state| {
            let known = suspects.iter().filter_map(|suspect| {
                let node = state.node(suspect.node)?;
                (node.liveness == Liveness::Serving).then(|| (suspect.node, node.addresses.clone()))
            });
            known.collect()
        });
        for suspect in suspects {
            let addresses = addresses.get(&suspect.node).cloned().unwrap_or_default();
            if probes.len() >= PROBES_MAX || addresses.is_empty() {
                self.sessions.lock().probed(*suspect, false);
                continue;
            }
            let (brokers, suspect) = (Arc::clone(self), *suspect);
            probes.spawn(async move {
                let accepts = probe::accepts(addresses, brokers.lease / 3).await;
                let mut sessions = brokers.sessions.lock();
                sessions.probed(suspect, accepts.unwrap_or(false));
            });
        }
    }
}

/// Whether more may be left to elect once this was done.
fn is_election(command: &Command) -> bool {
    elects(command) || matches!(command, Command::FenceNode(_))
}

/// Whether it changes many shards.
fn elects(command: &Command) -> bool {
    matches!(
        command,
        Command::ElectBatch { .. }
            | Command::ShrinkBatch { .. }
            | Command::Elect { .. }
            | Command::FinishHandovers { .. }
    )
}

fn named(session: Session) -> String {
    let node = session.node;
    format!("{} of cluster {}", node.node, node.cluster.0)
}
