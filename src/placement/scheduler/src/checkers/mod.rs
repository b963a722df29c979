//! Derives the commands that the placement controller should propose next. The checkers keep no state between calls, so
//! work lost to a dropped proposal, a crash or a change of Raft leader is found again.
//!
//! A failover takes several passes: the first fences the broker whose lease expired, and later ones elect new leaders
//! and shrink the ISRs (`elections`). If the broker stays down, its replicas are replaced (`moves`).

mod elections;
pub(crate) mod moves;
pub(crate) mod plans;
mod pool;
pub(crate) mod relief;
mod routine;
pub(crate) mod rules;
pub(crate) mod seals;

use crate::checkers::seals::overdue_seals;
use crate::load::Figures;
use crate::targets::Targets;
use crate::verdict::{Trust, Verdicts};
use placement_model::entity::*;
use placement_model::{Command, Session, State};
use std::collections::{BTreeMap, BTreeSet};

/// What the Raft leader has concluded from heartbeats. Not replicated.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// Which brokers seem to be down, and how sure that is.
    pub verdicts: Verdicts,
    /// Leaderless shards whose election waits for the log ends of their replicas.
    pub compared: BTreeSet<ShardId>,
    /// How much longer than `replace_after` each broker keeps its replicas; see [`crate::freeze_delays`].
    pub delays: BTreeMap<BrokerKey, Millis>,
    /// Brokers ready to serve: they send heartbeats and have applied their registration or, if fenced, their failover.
    pub caught_up: Vec<Session>,
    /// Deposed leaders, each with the revision up to which it is known to have stepped down.
    pub stepped_down: Vec<(Session, u64)>,
    /// How long each broker has been out of service, on the monotonic clock. Log time alone is not enough, because it
    /// runs slow while it is ahead of the clock.
    pub away: BTreeMap<BrokerKey, Millis>,
    /// The load of the clusters whose brokers report it.
    pub figures: BTreeMap<ClusterId, Figures>,
    /// Shards whose new replica reports that it is being copied, however long that takes.
    pub copying: BTreeSet<ShardId>,
    /// Brokers that do not take a replica of a shard until an administrator acts.
    pub refusals: BTreeSet<(ShardId, BrokerId)>,
    /// Replicas that may have all records, but could not serve as the leader yet: their state machine is catching up.
    pub rebuilding: BTreeSet<(ShardId, BrokerId)>,
    /// In-sync replicas that could not serve as the leader, in the shards that have one which could.
    pub failing: BTreeSet<(ShardId, BrokerId)>,
    /// Replicas that a serving broker has reported as failing for `replace_after`, as on a broken disk.
    pub failed_replicas: BTreeSet<(ShardId, BrokerId)>,
    /// Assignment shards that fail on their owner and have found no room, each with the brokers that are worth a try.
    pub stranded: BTreeMap<ShardId, BTreeSet<BrokerId>>,
    /// Brokers on which shards fail, or have failed and then worked elsewhere.
    pub avoided: BTreeSet<BrokerKey>,
    /// Shards that have failed and are not trusted yet. They do not move to make way, or they could be sent back.
    pub on_trial: BTreeSet<ShardId>,
}

impl Observations {
    /// The brokers of a cluster as targets of replicas and leaderships, with what was observed of them.
    pub fn targets<'a>(&'a self, state: &'a State, cluster: ClusterId) -> Targets<'a> {
        let figures = self.figures.get(&cluster).unwrap_or(&Figures::Unmeasured);
        let mut targets = Targets::new(state, cluster, figures);
        targets.refusals.clone_from(&self.refusals);
        let is_here = |(id, _): &&(ShardId, BrokerId)| state.cluster_of(*id) == Some(cluster);
        targets
            .rebuilding
            .extend(self.rebuilding.iter().filter(is_here));
        targets.failing.extend(self.failing.iter().filter(is_here));
        let expired = self.verdicts.expired();
        let expired =
            expired.filter(|session| session.node.cluster == cluster && is_alive(state, *session));
        targets
            .down
            .extend(expired.map(|session| session.node.node));
        for (key, verdict) in self
            .verdicts
            .iter()
            .filter(|(key, _)| key.cluster == cluster)
        {
            match verdict.trust {
                Trust::Full => {}
                Trust::LastChoice => _ = targets.cut_off.insert(key.node),
                Trust::Silent => _ = targets.down.insert(key.node),
            }
        }
        targets
    }
}

/// Returns the commands to propose now, most urgent first. Each is validated again when it is applied, so stale,
/// duplicate or lost proposals are harmless. Call this on every tick, and again immediately after a result with
/// elections has been applied. `now` is the current log time.
pub fn checkers(state: &State, observed: &Observations, now: Millis) -> Vec<Command> {
    let mut commands = Vec::new();
    commands.extend(
        observed
            .verdicts
            .expired()
            .filter(|session| is_alive(state, *session))
            .map(Command::FenceBroker),
    );
    let clusters = state
        .clusters()
        .map(|it| (it.id, observed.targets(state, it.id)));
    let mut targets: BTreeMap<ClusterId, Targets<'_>> = clusters.collect();
    elections::propose_failovers(state, observed, &mut targets, &mut commands);
    elections::propose_handovers(state, observed, &mut commands);
    let served = observed.caught_up.iter().copied().filter(|session| {
        may_serve(state, *session) && !elections::awaits_leader(state, observed, session.node)
    });
    commands.extend(served.map(Command::ServeBroker));
    commands.extend(overdue_seals(state, now));
    routine::propose_due(state, observed, &mut targets, now, &mut commands);
    crate::min_isr::propose(state, &mut commands);
    for (cluster, targets) in state.clusters().zip(targets.values_mut()) {
        pool::propose(state, cluster, observed, targets, &mut commands);
        if state.are_moves_paused(cluster.id) {
            continue;
        }
        moves::propose(state, cluster, observed, targets, now, &mut commands);
        // The plan comes last, so that repairs and drains get the cluster's move budget first.
        plans::propose_step(state, cluster.id, targets, &mut commands);
    }
    commands
}

fn is_alive(state: &State, session: Session) -> bool {
    let node = state
        .broker(session.node)
        .filter(|node| node.epoch == session.epoch);
    node.is_some_and(|node| matches!(node.liveness, Liveness::Serving | Liveness::Registered))
}

fn may_serve(state: &State, session: Session) -> bool {
    let node = state
        .broker(session.node)
        .filter(|node| node.epoch == session.epoch);
    let waits = |node: &Broker| {
        let is_out_of_service = matches!(node.liveness, Liveness::Fenced | Liveness::Registered);
        is_out_of_service && !node.run.hidden
    };
    node.is_some_and(|node| {
        waits(node)
            && state
                .broker_counts(session.node)
                .pending_failovers(node.unclean)
                == 0
    })
}
