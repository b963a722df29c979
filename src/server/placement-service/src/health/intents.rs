//! The status of long-running work: the scheduler's intents and the registry's rolling restart.

use super::blocker::Blocker;
use super::caveats::{drain_caveat, left_out};
use super::problems::describe;
use crate::Result;
use crate::controller::calls;
use crate::load::service::Load;
use crate::names::shard_name;
use crate::store::Store;
use crate::topics::redis_groups::removal_caveat;
use crate::unresponsive::UnresponsiveBrokers;
use placement_model::Session;
use placement_model::entity::{BrokerKey, ClusterId, Liveness, Millis, ShardId};
use placement_model::unlogged::health::{Readiness, ShardState, Unready};
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use registry::entity::{Entry, Key, Restart, RestartState};
use scheduler::load::Figures;

use std::ops::Bound;

/// How long a broker may take to begin its shutdown, and to return, before its restart counts as blocked.
const SHUTDOWN_GRACE: Millis = 5_000;
const RETURN_GRACE: Millis = 60_000;

/// A cluster's intents, each with what it leaves undone or puts at risk.
pub(crate) async fn of(
    load: Load<'_>,
    cluster: ClusterId,
    unresponsive: &UnresponsiveBrokers,
) -> Result<Vec<Intent>> {
    let newest = newest_restart(load.store, cluster);
    let mut intents = statuses(load, cluster, unresponsive, newest.clone()).await?;
    load.store.local().read(|state| {
        for intent in &mut intents {
            let caveat = match (intent.kind, intent.node, &newest) {
                (IntentKind::Drain, Some(node), _) => {
                    drain_caveat(state, BrokerKey { cluster, node })
                }
                (IntentKind::Repair, Some(node), _) => removal_caveat(state, cluster, node),
                (IntentKind::RollingRestart, _, Some((_, restart))) => {
                    left_out(state, cluster, restart)
                }
                _ => None,
            };
            if intent.state != IntentState::Cancelled {
                let parts = intent.reason.take().into_iter().chain(caveat);
                intent.reason = parts.reduce(|reason, caveat| format!("{reason}; {caveat}"));
            }
        }
    });
    Ok(intents)
}

pub(crate) fn newest_restart(store: Store<'_>, cluster: ClusterId) -> Option<(u64, Restart)> {
    store.raft.published.registry.read(|registry| {
        let restarts = registry.entries_from(cluster, Bound::Included(Key::Restart(0)));
        restarts
            .last()
            .and_then(|(place, entry)| match (&place.key, &**entry) {
                (Key::Restart(id), Entry::Restart(restart)) => Some((*id, restart.clone())),
                _ => None,
            })
    })
}

async fn statuses(
    load: Load<'_>,
    cluster: ClusterId,
    unresponsive: &UnresponsiveBrokers,
    newest: Option<(u64, Restart)>,
) -> Result<Vec<Intent>> {
    let store = load.store;
    let is_stopped =
        |(_, restart): &(u64, Restart)| matches!(restart.state, RestartState::Stopped(_));
    // Otherwise the leader knows nothing that this member does not.
    let of_leader = if load.has_load_state(cluster) || newest.as_ref().is_some_and(is_stopped) {
        load.intents(cluster).await?
    } else {
        None
    };
    let now = store.raft.handle.time_ms();
    let is_forced = newest
        .as_ref()
        .is_some_and(|(_, restart)| restart.is_forced());
    let turn = newest.as_ref().and_then(|(_, restart)| {
        // A queued restart is about to stop its first broker.
        let first = restart.waiting.first().filter(|_| restart.is_active());
        let (node, epoch) = restart.turn().or(first.map(|node| (*node, 0)))?;
        let node = BrokerKey { cluster, node };
        Some(Session { node, epoch })
    });
    let mut intents = store.local().read(|state| {
        let by_counts = || {
            scheduler::intents(
                state,
                cluster,
                &unresponsive.down(state),
                &Figures::Unmeasured,
                &Default::default(),
                &Default::default(),
                now,
            )
        };
        let mut intents = of_leader.unwrap_or_else(by_counts);
        let restart = newest.map(|(id, restart)| {
            let blocker = restart_blocker(state, cluster, &restart, &intents, now)
                .or_else(|| next_blocker(state, cluster, &restart, unresponsive));
            rolling_restart(id, restart).blocked_by(blocker)
        });
        intents.extend(restart);
        intents
    });
    if intents
        .iter()
        .all(|it| it.state != IntentState::Progressing && it.node.is_none())
    {
        return Ok(intents);
    }
    // Read last, so that it covers every handover that the intents count as finished.
    let readiness = load.leader.readiness(cluster, true).await?;
    store.local().read(|state| {
        intents
            .iter_mut()
            .filter(|intent| !(is_forced && intent.kind == IntentKind::RollingRestart))
            .for_each(|it| add_readiness(state, it, &readiness))
    });
    if let (Some(broker), Some(restart)) = (turn, intents.last_mut())
        && restart.state == IntentState::Progressing
    {
        let request = calls::awaited(broker);
        restart.reason = Some(load.leader.ask(request).await?);
        let unready = controller::health::unready_after_restart(&readiness, broker.node.node);
        if let (Some(reason), Some(unready)) = (&mut restart.reason, unready) {
            *reason += "; ";
            *reason += &store.local().read(|state| describe(state, unready));
        }
    }
    Ok(intents)
}

/// A broker is relieved only when its shards work elsewhere, and work that waits for a failing shard is blocked.
fn add_readiness(state: &placement_model::State, intent: &mut Intent, readiness: &Readiness) {
    let (kind, id) = (intent.kind, intent.id);
    let relieved = intent
        .node
        .filter(|_| matches!(kind, IntentKind::Drain | IntentKind::Maintenance));
    let handed_over = readiness
        .taken_from
        .iter()
        .filter(|(_, from)| relieved.is_some_and(|node| from.contains(&node)));
    let mut handed_over: Vec<ShardId> = handed_over.map(|(id, _)| *id).collect();
    let waits_for_room = |id: &ShardId| state.shard(*id).is_some_and(|shard| shard.is_waiting());
    // Keeping a worker on which jobs fail would not help those that find no other. Health reports them.
    if relieved.is_some_and(|node| readiness.runs.blamed.contains(&node)) {
        handed_over.retain(|id| !waits_for_room(id));
    }
    if intent.state == IntentState::Done && !handed_over.is_empty() {
        (intent.state, intent.remaining) = (IntentState::Progressing, handed_over.len() as u64);
    }
    let leaderless = handed_over
        .iter()
        .find(|id| state.shard(**id).is_some_and(|it| it.leader.is_none()));
    let leaderless = leaderless.map(|id| Blocker::Leaderless {
        shard: shard_name(state, *id),
        waits_for_room: waits_for_room(id),
    });
    let mut awaited: Vec<&Unready> = handed_over
        .iter()
        .filter_map(|id| readiness.worst(*id))
        .collect();
    let moves = state.running().filter(|it| match kind {
        IntentKind::Drain | IntentKind::Repair | IntentKind::Disk | IntentKind::Memory => {
            it.from == intent.node
        }
        IntentKind::ReplicaCount | IntentKind::Rules => u64::from(it.shard.group.0) == id,
        IntentKind::Rebalance => it.plan.is_some_and(|plan| plan.0 == id),
        IntentKind::Move => it.id.0 == id,
        IntentKind::Maintenance | IntentKind::RollingRestart => false,
    });
    awaited.extend(moves.filter_map(|it| {
        readiness
            .worst(it.shard)
            .filter(|worst| worst.leads || Some(worst.node) == it.to)
    }));
    let restarted = intent.node.filter(|_| kind == IntentKind::RollingRestart);
    awaited.extend(
        restarted.and_then(|broker| controller::health::unready_after_restart(readiness, broker)),
    );
    // The next broker also waits for the followers to rejoin their ISRs.
    let is_behind = |report: &&Unready| {
        let shard = state.shard(report.shard);
        !report.leads && shard.is_some_and(|shard| shard.isr().all(|node| node != report.node))
    };
    let reports = readiness.unready.iter();
    awaited.extend(reports.filter(|_| restarted.is_some()).filter(is_behind));
    let failing = awaited
        .into_iter()
        .find(|it| it.state == ShardState::Failing);
    let blocker = failing.map(|report| Blocker::Failing {
        report: describe(state, report),
        broker: report.node,
        is_restart: restarted.is_some(),
    });
    let failed = restarted
        .zip(readiness.runs.failed_restart.clone())
        .map(|(broker, reason)| Blocker::NewVersionFails { broker, reason });
    *intent = intent.clone().blocked_by(leaderless.or(failed).or(blocker));
}

/// The center's own reasons are replicated state, whose wording cannot change.
fn stop_reason(stored: &str, timeout: Millis) -> String {
    let own = stored.strip_prefix("node ");
    let own = own.and_then(|rest| rest.split_once(' '));
    match own {
        Some((node, "took too long")) => format!(
            "broker {node} took too long: it did not return with working shards within {} s; see its log, and \
             `placement-ctl cluster health`",
            timeout.div_ceil(1_000)
        ),
        Some((node, cause @ ("does not serve" | "stopped serving, and it was not its turn"))) => {
            format!("broker {node} {cause}")
        }
        _ if stored.is_empty() => "it was stopped".to_owned(),
        _ => stored.to_owned(),
    }
}

fn rolling_restart(id: u64, restart: Restart) -> Intent {
    let remaining = restart.waiting.len()
        + usize::from(!matches!(
            restart.state,
            RestartState::Done | RestartState::Queued
        ));
    let title = format!("rolling restart {id}");
    let mut intent = Intent::new(IntentKind::RollingRestart, id, title, remaining);
    intent.node = restart.turn().map(|(node, _)| node);
    match restart.state {
        RestartState::Stopped(reason) => intent.cancelled(stop_reason(&reason, restart.timeout)),
        RestartState::Running { .. } | RestartState::Done | RestartState::Queued => intent,
    }
}

/// Why the next broker cannot be stopped although the current one has caught up.
fn next_blocker(
    state: &placement_model::State,
    cluster: ClusterId,
    restart: &Restart,
    unresponsive: &UnresponsiveBrokers,
) -> Option<Blocker> {
    let is_back = restart.turn().is_none_or(|(node, epoch)| {
        let key = BrokerKey { cluster, node };
        let counts = state.broker_counts(key);
        state
            .broker(key)
            .is_some_and(|broker| broker.epoch > epoch && broker.may_follow())
            && counts.in_sync == counts.replicas
    });
    let node = *restart
        .waiting
        .first()
        .filter(|_| is_back && restart.is_active() && !restart.is_forced())?;
    scheduler::restart_blocker(
        state,
        BrokerKey { cluster, node },
        &unresponsive.down(state),
    )
    .map(Blocker::NextBroker)
}

/// Why the current broker's restart is blocked.
fn restart_blocker(
    state: &placement_model::State,
    cluster: ClusterId,
    restart: &Restart,
    others: &[Intent],
    now: Millis,
) -> Option<Blocker> {
    let RestartState::Running { node, epoch, since } = restart.state else {
        return None;
    };
    let elapsed = now.saturating_sub(since);
    let known = state.broker(BrokerKey { cluster, node });
    match known.filter(|it| it.liveness == Liveness::Serving && !it.stopping) {
        Some(known) if known.epoch == epoch => {
            (elapsed >= SHUTDOWN_GRACE).then_some(Blocker::NotStopping(node))
        }
        None if scheduler::replacement_worker(state, BrokerKey { cluster, node }, since)
            .is_some() =>
        {
            None
        }
        None => (elapsed >= RETURN_GRACE).then_some(Blocker::NotBack(node)),
        Some(_) if restart.is_forced() => None,
        // The next broker waits until every shard has all of its replicas in sync.
        Some(_) => others.iter().find_map(|other| {
            let lacks_replicas = match other.kind {
                IntentKind::Repair | IntentKind::ReplicaCount => true,
                _ => other.node.is_some_and(|node| {
                    let known = state.broker(BrokerKey { cluster, node });
                    known.is_some_and(|it| it.liveness != Liveness::Serving)
                }),
            };
            (lacks_replicas && other.state == IntentState::Blocked)
                .then(|| Blocker::NotReplicated(Box::new(other.clone())))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_stop_reasons_speak_of_brokers_and_name_the_timeout() {
        for (stored, shown) in [
            ("node 3 took too long", "working shards within 600 s"),
            ("node 3 does not serve", "broker 3 does not serve"),
            ("node pool upgrade", "node pool upgrade"),
            ("", "it was stopped"),
        ] {
            assert!(stop_reason(stored, 600_000).contains(shown), "{stored}");
        }
    }
}
