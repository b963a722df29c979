//! The texts of shard explanations.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::unlogged::what_if::WhatIf;
use placement_model::*;

/// Creates shards with replicas on brokers 1, 2 and 3, led by broker 1.
fn create_group(cluster: &mut Fixture, shards: u32, strictness: Strictness) -> GroupId {
    let nodes = vec![BrokerId(1), BrokerId(2), BrokerId(3)];
    let policy = Policy {
        strictness,
        ..Policy::default()
    };
    let made = cluster.done(Command::CreateGroup(NewGroup {
        cluster: CLUSTER,
        name: "orders".to_owned(),
        policy,
        shards,
        assignment: Some(vec![nodes; shards as usize]),
        ..NewGroup::default()
    }));
    match made {
        Reply::Group(id) => id,
        reply => panic!("{reply:?}"),
    }
}

fn words(cluster: &Fixture, group: GroupId, number: u32) -> Vec<String> {
    let explained = scheduler::explain(&cluster.state, ShardId { group, number });
    let nodes = explained.expect("the shard exists").nodes.into_iter();
    nodes.map(|reason| reason.text).collect()
}

#[test]
fn every_broker_is_explained_before_and_during_a_drain() {
    let mut cluster = Fixture::new(4);
    let group = create_group(&mut cluster, 1, Strictness::Preferred);
    let expected = [
        "leads as the preferred replica; the only replica in rack a",
        "could take over the lead; the only replica in rack b",
        "could take over the lead; the only replica in rack c",
        "eligible target, preferably replacing a replica in rack a",
    ];
    assert_eq!(words(&cluster, group, 0), expected);
    let (node, on) = (key(1), true);
    cluster.done(Command::Drain { node, on });
    let waits = &words(&cluster, group, 0)[3];
    assert_eq!(waits, "eligible target", "in place of the one that goes");
    cluster.settle(8);
    let expected = [
        "cannot take over the lead: is being drained; its replica is being removed by operator 1: broker 1 is being drained",
        "leads in place of broker 1, which is being drained; the only replica in rack b",
        "could take over the lead; the only replica in rack c",
        "its replica is being added by operator 1: broker 1 is being drained",
    ];
    assert_eq!(words(&cluster, group, 0), expected);
}

#[test]
fn leaving_replica_does_not_count_toward_its_rack() {
    let mut cluster = Fixture::new(6);
    let group = create_group(&mut cluster, 1, Strictness::Strict);
    let enough = "ineligible target: its rack, zone or host has enough replicas";
    assert_eq!(words(&cluster, group, 0)[3..], [enough; 3]);
    let (node, on) = (key(1), true);
    cluster.done(Command::Drain { node, on });
    let expected = ["eligible target", enough, enough];
    assert_eq!(words(&cluster, group, 0)[3..], expected);
}

#[test]
fn explanation_names_the_blocking_limit() {
    let mut cluster = Fixture::new(4);
    let group = create_group(&mut cluster, 2, Strictness::Preferred);
    let limits = Limits {
        node_in: 1,
        ..Limits::default()
    };
    cluster.done(Command::SetLimits {
        cluster: CLUSTER,
        limits,
    });
    let (node, on) = (key(1), true);
    cluster.done(Command::Drain { node, on });
    cluster.settle(8);
    let waits = (0..2).find(|number| {
        let number = *number;
        let operator = cluster.state.operator_of(ShardId { group, number });
        operator.is_none()
    });
    let waits = waits.expect("one goes after the other");
    assert_eq!(
        words(&cluster, group, waits)[3],
        "eligible target once there are fewer than 1 move to broker 4"
    );
}

#[test]
fn simulation_counts_the_shards_that_fall_below_min_isr() {
    let mut cluster = Fixture::new(3);
    create_group(&mut cluster, 4, Strictness::Preferred);
    let events = [
        WhatIf::LoseNode(BrokerId(2)),
        WhatIf::LoseDomain("a".to_owned()),
    ];
    let unwritable =
        |events| scheduler::unwritable_after(&cluster.state, CLUSTER, Domain::Rack, events);
    assert_eq!([unwritable(&events[..1]), unwritable(&events)], [0, 4]);
}
