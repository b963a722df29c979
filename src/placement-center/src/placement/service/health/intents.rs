//! The status of long-running work: the scheduler's intents and the registry's rolling restart.

use crate::placement::service::Result;
use crate::placement::service::leader::ExpiredLeases;
use crate::placement::service::load::Load;
use registry::entity::{Entry, Key, Restart, RestartState};
use scheduler::entity::{ClusterId, Liveness, Millis, NodeKey};
use scheduler::load::Figures;
use scheduler::{Intent, IntentKind, IntentState};
use std::ops::Bound;

/// How long a broker may take to begin its shutdown, and to return, before its restart counts as blocked.
const SHUTDOWN_GRACE: Millis = 5_000;
const RETURN_GRACE: Millis = 60_000;

pub(super) async fn of(
    load: Load<'_>,
    cluster: ClusterId,
    expired: &ExpiredLeases,
) -> Result<Vec<Intent>> {
    let (store, with_load) = (load.store, load.intents(cluster).await?);
    let now = store.raft.handle.time_ms();
    let newest = store.raft.published.registry.read(|registry| {
        let restarts = registry.entries_from(cluster, Bound::Included(Key::Restart(0)));
        restarts
            .last()
            .and_then(|(place, entry)| match (&place.key, &**entry) {
                (Key::Restart(id), Entry::Restart(restart)) => Some((*id, restart.clone())),
                _ => None,
            })
    });
    Ok(store.local().read(|state| {
        let by_counts = || state.intents(cluster, &expired.down(state), &Figures::Unmeasured, now);
        let mut intents = with_load.unwrap_or_else(by_counts);
        let restart = newest.map(|(id, restart)| {
            let blocker = restart_blocker(state, cluster, &restart, &intents, now);
            rolling_restart(id, restart).blocked_by(blocker)
        });
        intents.extend(restart);
        intents
    }))
}

fn rolling_restart(id: u64, restart: Restart) -> Intent {
    let remaining = restart.waiting.len() + usize::from(restart.state != RestartState::Done);
    let title = format!("rolling restart {id}");
    let mut intent = Intent::new(IntentKind::RollingRestart, id, title, remaining);
    intent.node = restart.turn().map(|(node, _)| node);
    match restart.state {
        RestartState::Stopped(reason) if reason.is_empty() => {
            intent.cancelled("it was stopped".to_owned())
        }
        RestartState::Stopped(reason) => intent.cancelled(reason),
        RestartState::Running { .. } | RestartState::Done => intent,
    }
}

/// Why the current broker's restart is blocked, and the remedy.
fn restart_blocker(
    state: &scheduler::State,
    cluster: ClusterId,
    restart: &Restart,
    others: &[Intent],
    now: Millis,
) -> Option<(String, String)> {
    let RestartState::Running { node, epoch, since } = restart.state else {
        return None;
    };
    let elapsed = now.saturating_sub(since);
    let known = state.node(NodeKey { cluster, node });
    match known.filter(|it| it.liveness == Liveness::Serving && !it.stopping) {
        Some(known) if known.epoch == epoch => (elapsed >= SHUTDOWN_GRACE).then(|| {
            let reason = format!("broker {node} has not begun to shut down");
            let remedy =
                "restart it by hand; a broker has to watch for its turn (docs/coordination.md)";
            (reason, remedy.to_owned())
        }),
        None => (elapsed >= RETURN_GRACE).then(|| {
            let reason = format!("broker {node} is not back");
            (
                reason,
                "start it, and have a supervisor restart brokers that exit".to_owned(),
            )
        }),
        // The next broker waits until every shard has all of its replicas in sync.
        Some(_) => others.iter().find_map(|other| {
            let lacks_replicas = match other.kind {
                IntentKind::Repair | IntentKind::ReplicaCount => true,
                _ => other.node.is_some_and(|node| {
                    let known = state.node(NodeKey { cluster, node });
                    known.is_some_and(|it| it.liveness != Liveness::Serving)
                }),
            };
            let reason = other
                .reason
                .as_ref()
                .filter(|_| other.state == IntentState::Blocked)?;
            let reason = format!("not every shard is fully replicated: {reason}");
            lacks_replicas.then_some(reason).zip(other.remedy.clone())
        }),
    }
}
