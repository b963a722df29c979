//! Accepted work progresses or says why not.

use super::fixture::{CLUSTER, Fixture, key};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use placement_model::*;
use scheduler::*;

/// Runs the checkers, then returns the only intent of a kind.
fn intent(center: &mut Fixture, kind: IntentKind, expired: &[u32]) -> Intent {
    center.settle(10);
    let down = DownBrokers::of(&center.state, CLUSTER, |node| expired.contains(&node.id.0));
    let mut intents = scheduler::intents(
        &center.state,
        CLUSTER,
        &down,
        &scheduler::load::Figures::Unmeasured,
        &Default::default(),
        &Default::default(),
        center.now,
    );
    intents.retain(|intent| intent.kind == kind);
    assert_eq!(intents.len(), 1, "{intents:?}");
    intents.remove(0)
}

#[track_caller]
fn assert_blocked(intent: &Intent, reason: &str, remedy: &str) {
    let says = |text: &Option<String>, part| text.as_ref().is_some_and(|it| it.contains(part));
    assert_eq!(intent.state, IntentState::Blocked, "{intent:?}");
    assert!(
        says(&intent.reason, reason) && says(&intent.remedy, remedy),
        "{intent:?}"
    );
}

fn drain(node: u32) -> Command {
    Command::Drain {
        node: key(node),
        on: true,
    }
}

#[test]
fn a_drain_names_what_keeps_each_broker_from_taking_a_replica() {
    let mut center = Fixture::new(3);
    center.group("orders", 4, Policy::default());
    center.done(drain(3));
    let blocked = intent(&mut center, IntentKind::Drain, &[]);
    assert_blocked(&blocked, "every broker has one already", "--replicas 2");
    assert_eq!(blocked.remaining, 4);
    center.start(4, "c");
    let cordon = |on| Command::Cordon { node: key(4), on };
    center.done(cordon(true));
    assert_blocked(
        &intent(&mut center, IntentKind::Drain, &[]),
        "broker 4: is cordoned",
        "uncordon broker 4",
    );
    center.done(cordon(false));
    assert_eq!(
        intent(&mut center, IntentKind::Drain, &[]).state,
        IntentState::Progressing
    );
    assert_blocked(
        &intent(&mut center, IntentKind::Drain, &[4]),
        "is down",
        "start broker 4",
    );
    assert_blocked(
        &intent(&mut center, IntentKind::Drain, &[1, 2]),
        "no live leader",
        "start the brokers",
    );
}

#[test]
fn the_drain_of_a_dead_broker_does_not_wait_for_its_return() {
    let mut center = Fixture::new(3);
    center.group("orders", 2, Policy::default());
    center.start(4, "c");
    center.done(Command::FenceBroker(center.session(3)));
    assert_blocked(
        &intent(&mut center, IntentKind::Repair, &[]),
        "left to return",
        "broker drain 3",
    );
    center.done(drain(3));
    assert_eq!(
        intent(&mut center, IntentKind::Drain, &[]).state,
        IntentState::Progressing
    );
    assert_eq!(center.state.running().count(), 2);
}

#[test]
fn more_replicas_than_brokers_are_blocked() {
    let mut center = Fixture::new(3);
    let group = center.group("orders", 4, Policy::default());
    let policy = Some(Policy {
        replicas: 5,
        ..Policy::default()
    });
    center.done(Command::UpdateGroup(GroupChange {
        group,
        policy,
        ..GroupChange::default()
    }));
    let blocked = intent(&mut center, IntentKind::ReplicaCount, &[]);
    assert_blocked(&blocked, "every broker has one already", "--replicas 3");
    assert_eq!(blocked.remaining, 8);
}

#[test]
fn maintenance_is_blocked_by_a_shard_with_one_replica() {
    for (replicas, state) in [(1, IntentState::Blocked), (3, IntentState::Done)] {
        let mut center = Fixture::new(3);
        center.group(
            "orders",
            3,
            Policy {
                replicas,
                min_isr: 1,
                ..Policy::default()
            },
        );
        let until = Some(center.now + 60_000);
        center.done(Command::Maintenance {
            node: key(1),
            until,
        });
        assert_eq!(
            intent(&mut center, IntentKind::Maintenance, &[]).state,
            state
        );
    }
}

#[test]
fn a_plan_is_blocked_while_its_target_is_down() {
    let mut center = Fixture::new(3);
    let group = center.group("orders", 1, Policy::default());
    center.start(4, "a");
    let (shard, from, to) = (ShardId { group, number: 0 }, BrokerId(1), BrokerId(4));
    center.done(Command::Rebalance(NewPlan {
        cluster: CLUSTER,
        base: center.state.cluster(CLUSTER).expect("a cluster").layout,
        moves: vec![Move::Replica { shard, from, to }],
        lower_bound: 1,
    }));
    let running = intent(&mut center, IntentKind::Rebalance, &[]);
    assert_eq!(
        (running.state, running.remaining),
        (IntentState::Progressing, 1)
    );
    assert_blocked(
        &intent(&mut center, IntentKind::Rebalance, &[4]),
        "is down",
        "start broker 4",
    );
}
