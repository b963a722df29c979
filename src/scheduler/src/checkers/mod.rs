//! Derives the commands that the placement controller should propose next. The checkers keep no state between calls, so
//! work lost to a dropped proposal, a crash or a change of Raft leader is found again.
//!
//! A failover takes several passes: the first fences the broker whose lease expired, and later ones elect new leaders
//! and shrink the ISRs (`elections`). If the broker stays down, its replicas are replaced (`moves`).

mod elections;
pub(crate) mod moves;
mod routine;
pub(crate) mod rules;

use crate::command::{Command, Session};
use crate::entity::*;
use crate::load::Disks;
use crate::state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the Raft leader has concluded from heartbeats. Not replicated.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Observations {
    /// Brokers whose lease has expired.
    pub expired: Vec<Session>,
    /// Brokers ready to serve: they send heartbeats and have applied their registration or, if fenced, their failover.
    pub caught_up: Vec<Session>,
    /// Deposed leaders, each with the revision up to which it is known to have stepped down.
    pub stepped_down: Vec<(Session, u64)>,
    /// How long each broker has been out of service, on the monotonic clock. Log time alone is not enough, because it
    /// runs slow while it is ahead of the clock.
    pub away: BTreeMap<NodeKey, Millis>,
    /// Disk space and replica sizes, for the clusters whose brokers report them.
    pub disks: BTreeMap<ClusterId, Arc<Disks>>,
}

/// Returns the commands to propose now, most urgent first. Each is validated again when it is applied, so stale,
/// duplicate or lost proposals are harmless. Call this on every tick, and again immediately after a result with
/// elections has been applied. `now` is the current log time.
pub fn checkers(state: &State, observed: &Observations, now: Millis) -> Vec<Command> {
    let mut commands = Vec::new();
    commands.extend(
        observed
            .expired
            .iter()
            .copied()
            .filter(|session| is_alive(state, *session))
            .map(Command::FenceNode),
    );
    elections::propose_failovers(state, observed, &mut commands);
    elections::propose_handovers(state, observed, &mut commands);
    let served = observed
        .caught_up
        .iter()
        .copied()
        .filter(|session| may_serve(state, *session));
    commands.extend(served.map(Command::ServeNode));
    routine::propose_due(state, now, &mut commands);
    for cluster in state.clusters() {
        moves::propose(state, cluster, observed, now, &mut commands);
    }
    // Plans come last, so that repairs and drains get the cluster's move budget first.
    routine::propose_plan_steps(state, &mut commands);
    commands
}

fn is_alive(state: &State, session: Session) -> bool {
    let node = state
        .node(session.node)
        .filter(|node| node.epoch == session.epoch);
    node.is_some_and(|node| matches!(node.liveness, Liveness::Serving | Liveness::Registered))
}

fn may_serve(state: &State, session: Session) -> bool {
    let node = state
        .node(session.node)
        .filter(|node| node.epoch == session.epoch);
    let waits = |node: &Node| {
        let is_out_of_service = matches!(node.liveness, Liveness::Fenced | Liveness::Registered);
        is_out_of_service && !node.run.hidden
    };
    node.is_some_and(|node| {
        waits(node)
            && state
                .node_load(session.node)
                .pending_failovers(node.unclean)
                == 0
    })
}
