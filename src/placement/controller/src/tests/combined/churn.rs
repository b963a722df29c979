//! Temporary groups come and go between the making of a plan and its start.

use super::*;
use std::assert_matches;

/// A cluster that is balanced by counts, but for a seventh broker, and its temporary group.
fn grown() -> (Fleet, GroupId) {
    let mut fleet = brokers(6);
    fleet.check = crate::tests::invariants::asserting();
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(false),
        ..LoadSettingsChange::default()
    });
    fleet.add_group(GroupOptions::default(), &[requests(1); 30]);
    let temporary = fleet.add_group(GroupOptions::default(), &[requests(1); 6]);
    fleet.add_broker(CAPACITY, 100);
    fleet.run(30);
    (fleet, temporary)
}

fn replace(fleet: &mut Fleet, group: GroupId) -> GroupId {
    fleet.apply(Command::DeleteGroup { group });
    fleet.loads.retain(|id, _| id.group != group);
    fleet.add_group(GroupOptions::default(), &[requests(1)])
}

#[test]
fn new_broker_gets_its_share_during_churn() {
    let (mut fleet, mut temporary) = grown();
    for _ in 0..120 {
        let plan = fleet.core.rebalance(CLUSTER);
        temporary = replace(&mut fleet, temporary);
        if let Some(plan) = plan {
            fleet.apply(plan);
        }
        fleet.run(1);
    }
    // Its rack has three brokers, and one replica of each shard.
    assert!(replicas(&fleet)[6] >= 10, "{:?}", replicas(&fleet));
}

#[test]
fn manual_plan_survives_churn_but_not_a_move_of_its_shards() {
    let (mut fleet, temporary) = grown();
    let Some(Command::Rebalance(new)) = fleet.core.rebalance(CLUSTER) else {
        panic!("no plan");
    };
    let [first, twin] = [new.clone(), new].map(|new| match fleet.apply(Command::StorePlan(new)) {
        Reply::Plan(plan) => Command::ApprovePlan { plan },
        other => panic!("{other:?}"),
    });
    replace(&mut fleet, temporary);
    assert_eq!(fleet.apply(first), Reply::Done);
    fleet.run(120);
    assert!(fleet.copies() > 0);
    assert_matches!(
        fleet.apply(twin),
        Reply::Refused(Rejection::StalePlan { .. })
    );
}

#[test]
fn churn_alone_rarely_moves_lasting_shards() {
    let (mut fleet, first) = grown();
    fleet.balances_counts = true;
    let mut temporary = [
        first,
        fleet.add_group(GroupOptions::default(), &[requests(1)]),
    ];
    let mut churn = |fleet: &mut Fleet| {
        for _ in 0..200 {
            temporary = [temporary[1], replace(fleet, temporary[0])];
            fleet.run(1);
        }
        fleet
            .state
            .plans()
            .next_back()
            .expect("a plan for the new broker")
            .id
            .0
    };
    let settled = churn(&mut fleet);
    let plans = churn(&mut fleet) - settled;
    assert!(plans <= 1, "{plans} plans");
}
