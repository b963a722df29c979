//! When replicas are replaced, and where they go.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;

/// Fails a broker permanently: runs its failover, then lets `replace_after` pass.
fn lose(cluster: &mut Fixture, node: u32) {
    cluster.done(Command::FenceBroker(cluster.session(node)));
    cluster.settle(8);
    cluster.now += Limits::default().replace_after;
}

/// The moves that the checkers propose now.
fn wanted(cluster: &Fixture, observed: &Observations) -> Vec<MoveRequest> {
    let commands = checkers(&cluster.state, observed, cluster.now).into_iter();
    let moves = commands.filter_map(|command| match command {
        Command::StartMove(request) => Some(request),
        _ => None,
    });
    moves.collect()
}

#[test]
fn repair_waits_for_the_target_with_the_best_spread() {
    let mut cluster = Fixture::new(6);
    cluster.group("orders", 40, Policy::default());
    lose(&mut cluster, 3);
    let targets = wanted(&cluster, &Observations::default());
    let targets: Vec<_> = targets.iter().map(|request| request.to).collect();
    // The other broker in the same rack, up to its limit of concurrent moves.
    assert_eq!(targets, [Some(BrokerId(6)); 4]);
}

#[test]
fn unplaceable_replicas_do_not_starve_other_repairs() {
    let mut cluster = Fixture::new(4);
    let strict = Policy {
        strictness: Strictness::Strict,
        priority: 9,
        ..Policy::default()
    };
    // One replica per rack, and the last rack has only one broker.
    cluster.group("orders", 600, strict);
    let audit = cluster.group("audit", 1, Policy::default());
    lose(&mut cluster, 3);
    let mut passes = 0..10;
    let started = passes.find_map(|_| {
        cluster.now += 100;
        wanted(&cluster, &Observations::default()).pop()
    });
    let shard = started.map(|request| request.shard.group);
    assert_eq!(shard, Some(audit));
}

#[test]
fn repair_starts_on_time_when_log_time_is_ahead() {
    let mut cluster = Fixture::new(4);
    cluster.group("orders", 1, Policy::default());
    let target = |id: &u32| cluster.state.broker_counts(key(*id)).replicas == 1;
    let node = (1..=4).find(target).expect("a shard has replicas");
    lose(&mut cluster, node);
    cluster.now -= Limits::default().replace_after + 500_000;
    let away = |time: Millis| Observations {
        away: [(key(node), time)].into(),
        ..Observations::default()
    };
    let wait = Limits::default().replace_after;
    assert_eq!(wanted(&cluster, &away(wait - 1)), []);
    assert_eq!(wanted(&cluster, &away(wait)).len(), 1);
}
