//! CPU and memory. A broker has 100 units of each, so amounts are percentages.

use super::*;
use placement_model::mutation::{Mutation, plant};

const UNIT: u64 = 1_000;
const WORKER: Resources = Resources {
    cpu: 100 * UNIT,
    memory: 100 * UNIT,
    ..Resources::ZERO
};
const SECOND: BrokerId = BrokerId(2);
const THIRD: BrokerId = BrokerId(3);
const SHARD: ShardId = ShardId {
    group: GroupId(1),
    number: 0,
};

/// Brokers with `other` memory in use, and shards on the given brokers. A shard on one broker has an owner. Balancing
/// is manual.
fn fleet(other: &[u64], shards: &[&[u32]], leader: u64, follower: u64) -> Fleet {
    let mut fleet = Fleet::new(7);
    for other in other {
        let key = fleet.add_broker(WORKER, 100);
        fleet.machine(key.node).other_memory = other * UNIT;
    }
    set_balance(&mut fleet, Balance::Manual);
    let replicas = shards[0].len() as u8;
    let policy = Policy {
        replicas,
        min_isr: 1,
        strictness: Strictness::Preferred,
        ..Policy::default()
    };
    let mode = if replicas == 1 {
        GroupMode::Assignment
    } else {
        GroupMode::Replicated
    };
    let mut load = ShardLoad::default();
    load.leader.memory = leader * UNIT;
    load.follower.memory = follower * UNIT;
    let assignment = shards
        .iter()
        .map(|brokers| brokers.iter().copied().map(BrokerId).collect());
    let options = GroupOptions {
        is_elastic: false,
        mode,
        rules: Rules::default(),
    };
    fleet
        .create_group(
            policy,
            options,
            Some(assignment.collect()),
            &vec![load; shards.len()],
        )
        .expect("a group");
    fleet.run(40);
    fleet
}

/// The first broker owns six shards of 10 %.
fn workers(other: &[u64]) -> Fleet {
    fleet(other, &[&[1][..]; 6], 10, 0)
}

fn set_balance(fleet: &mut Fleet, balance: Balance) {
    fleet.apply(Command::SetBalance {
        cluster: CLUSTER,
        balance,
    });
}

fn balance_by_counts(fleet: &mut Fleet) {
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(false),
        ..LoadSettingsChange::default()
    });
    fleet.balances_counts = true;
}

fn memory(fleet: &Fleet) -> Vec<u64> {
    fleet
        .machines
        .keys()
        .map(|broker| fleet.memory_when_grown(*broker) / UNIT)
        .collect()
}

#[test]
fn memory_is_balanced_with_what_else_uses_it() {
    let mut fleet = workers(&[0, 0, 30]);
    set_balance(&mut fleet, Balance::Automatic);
    fleet.run(60);
    assert_eq!(memory(&fleet), [30, 30, 30]);
}

#[test]
fn a_saturated_cpu_is_an_overload_until_it_is_balanced() {
    let mut shards = vec![&[1][..]; 4];
    shards.extend([&[2][..], &[3], &[4]]);
    let mut fleet = fleet(&[0; 4], &shards, 1, 0);
    for (id, load) in &mut fleet.loads {
        load.leader.cpu = if id.number < 4 { 25 * UNIT } else { 12 * UNIT };
    }
    fleet.run(30);
    let overload = |fleet: &mut Fleet| {
        scheduler::load::overload(&fleet.sample().summary().nodes[0], &LoadSettings::default())
    };
    assert_eq!(overload(&mut fleet), Some((Resource::Cpu, 100)));
    set_balance(&mut fleet, Balance::Automatic);
    fleet.run(60);
    assert_eq!(fleet.peak(), 370);
    assert_eq!(overload(&mut fleet), None);
}

#[test]
fn a_drain_stops_at_the_watermark_until_memory_is_freed() {
    let mut fleet = workers(&[0, 55, 65]);
    fleet.drain(FIRST, true);
    fleet.run(30);
    fleet.elect_new_center_leader();
    fleet.run(30);
    assert_eq!(memory(&fleet), [30, 75, 75]);
    let intent = assert_blocked(
        &fleet,
        IntentKind::Drain,
        "broker 2: has no room below the low memory watermark",
    );
    assert!(
        intent
            .remedy
            .is_some_and(|remedy| remedy.starts_with("free memory on broker 2"))
    );
    fleet.machine(SECOND).other_memory = 0;
    fleet.run(30);
    assert_eq!(memory(&fleet), [0, 50, 75]);
}

#[test]
fn a_shard_that_is_growing_back_keeps_its_room() {
    for (mutation, fits) in [(Some(Mutation::MovedShardStaysSmall), false), (None, true)] {
        plant(mutation);
        let mut fleet = workers(&[0, 55]);
        fleet.growth_ms = 120_000;
        fleet.drain(FIRST, true);
        fleet.run(200);
        assert_eq!(memory(&fleet) == [40, 75], fits);
    }
}

#[test]
fn a_failover_prefers_room_but_leaves_no_shard_without_an_owner() {
    let mut fleet = workers(&[0, 75, 10]);
    balance_by_counts(&mut fleet);
    fleet.machine(FIRST).process = Process::Dead;
    fleet.run(6);
    assert_eq!(leaders(&fleet), [0, 0, 6]);
    fleet.machine(THIRD).process = Process::Dead;
    fleet.run(6);
    assert_eq!(leaders(&fleet), [0, 6, 0]);
}

#[test]
fn counts_are_balanced_only_as_far_as_memory_allows() {
    let mut fleet = workers(&[0, 75, 0]);
    balance_by_counts(&mut fleet);
    set_balance(&mut fleet, Balance::Automatic);
    fleet.run(60);
    assert_eq!(leaders(&fleet), [3, 0, 3]);
}

#[test]
fn a_full_broker_is_relieved_once_another_has_room() {
    let mut fleet = workers(&[38, 75]);
    assert_blocked(&fleet, IntentKind::Memory, "low memory watermark");
    fleet.machine(SECOND).other_memory = 0;
    fleet.run(30);
    assert_eq!(memory(&fleet), [78, 20]);
    assert_eq!(fleet.intent(IntentKind::Memory), None);
}

#[test]
fn a_full_follower_is_relieved_by_a_copy() {
    let fleet = fleet(&[0, 62, 0], &[&[1, 2][..]; 3], 20, 10);
    assert_eq!(memory(&fleet), [60, 82, 10]);
}

#[test]
fn a_repair_stops_at_the_watermark() {
    let mut fleet = fleet(&[0, 0, 55], &[&[1, 2][..]; 3], 20, 10);
    lose(&mut fleet, SECOND);
    fleet.run(60);
    assert_eq!(memory(&fleet), [60, 10, 75]);
    assert_blocked(&fleet, IntentKind::Repair, "low memory watermark");
}

#[test]
fn a_rule_moves_only_the_leaderships_that_fit() {
    let mut fleet = fleet(&[0, 35, 0], &[&[1, 2, 3][..]; 3], 20, 10);
    let rules = Rules {
        leader_zones: vec!["b".to_owned()],
        ..Rules::default()
    };
    fleet.apply(Command::UpdateGroup(GroupChange::of_rules(
        SHARD.group,
        rules,
    )));
    fleet.run(60);
    assert_eq!(leaders(&fleet), [2, 1, 0]);
    assert_blocked(&fleet, IntentKind::Rules, "low memory watermark");
}

#[test]
fn a_transfer_without_room_is_explained_refused_and_held_back() {
    let mut fleet = workers(&[0, 75]);
    let explanation = fleet.sample().explain(SHARD).expect("a shard");
    assert!(explanation.nodes[&SECOND].ends_with("above the low memory watermark"));
    let plan = NewPlan {
        cluster: CLUSTER,
        base: fleet.state.cluster(CLUSTER).expect("a cluster").layout,
        moves: vec![Move::Leader {
            shard: SHARD,
            to: SECOND,
        }],
        lower_bound: 0,
    };
    let refusal = fleet
        .core
        .within_watermarks(plan.clone())
        .expect_err("no room");
    assert!(refusal.to_string().contains("low memory watermark"));
    let Reply::Plan(plan) = fleet.apply(Command::StorePlan(plan)) else {
        panic!("the plan was refused")
    };
    fleet.apply(Command::ApprovePlan { plan });
    fleet.run(10);
    assert_blocked(&fleet, IntentKind::Rebalance, "low memory watermark");
}

#[test]
fn neither_a_plan_nor_a_simulation_trades_memory_for_cpu() {
    let mut fleet = workers(&[0, 65]);
    fleet
        .loads
        .values_mut()
        .for_each(|load| load.leader.cpu = 25 * UNIT);
    fleet.run(30);
    let effect = fleet
        .sample()
        .simulate(Domain::Rack, &[])
        .expect("fresh reports");
    assert_eq!(effect.nodes[1].after.memory, 75 * UNIT);
    set_balance(&mut fleet, Balance::Automatic);
    fleet.run(120);
    assert_eq!(memory(&fleet), [50, 75]);
}

#[test]
fn a_fleet_in_which_only_some_report_memory_drains() {
    for sends_reports in [true, false] {
        let mut fleet = fleet(&[0, 55, 0], &[&[1], &[1], &[1], &[1], &[2]], 10, 0);
        for old in [FIRST, THIRD] {
            fleet.machine(old).unmeasured = Some(Resource::Memory);
            fleet.machine(old).sends_reports = sends_reports;
        }
        fleet.elect_new_center_leader();
        fleet.run(30);
        fleet.drain(FIRST, true);
        fleet.run(30);
        assert_eq!(leaders(&fleet)[0], 0);
        assert!(memory(&fleet)[1] <= 80, "{:?}", memory(&fleet));
        fleet.drain(SECOND, true);
        fleet.run(30);
        assert_eq!(leaders(&fleet), [0, 0, 5]);
    }
}

#[test]
fn a_fleet_without_memory_drains_at_once_under_a_new_center_leader() {
    let mut fleet = Fleet::new(7);
    for _ in 0..2 {
        fleet.add_broker(
            Resources {
                memory: 0,
                ..WORKER
            },
            100,
        );
    }
    let policy = Policy {
        replicas: 1,
        min_isr: 1,
        ..Policy::default()
    };
    let options = GroupOptions {
        mode: GroupMode::Assignment,
        ..GroupOptions::default()
    };
    fleet
        .create_group(policy, options, None, &[ShardLoad::default(); 2])
        .expect("a group");
    fleet.run(41);
    fleet.elect_new_center_leader();
    fleet.drain(FIRST, true);
    fleet.run(1);
    assert_eq!(leaders(&fleet), [0, 2]);
}

#[test]
fn new_shards_go_where_memory_has_room_and_stay_there_until_they_are_measured() {
    const SHARDS: usize = 12;
    let mut fleet = Fleet::new(7);
    for memory in [64, 8, 4] {
        fleet.add_broker(
            Resources {
                memory: memory * UNIT,
                ..WORKER
            },
            100,
        );
    }
    fleet.balances_counts = true;
    fleet.run(41);
    let policy = Policy {
        replicas: 1,
        min_isr: 1,
        ..Policy::default()
    };
    let options = GroupOptions {
        mode: GroupMode::Assignment,
        ..GroupOptions::default()
    };
    // The cluster is balanced by counts when it gets the first group, and by load for the second.
    for group in 1..=2 {
        let summary = fleet.sample().summary();
        let placed = place_by_load(
            &fleet.state,
            (CLUSTER, &policy, &options),
            SHARDS as u32,
            Some(&summary),
            &Default::default(),
        );
        let starting = [ShardLoad::default(); SHARDS];
        fleet
            .create_group(
                policy.clone(),
                options.clone(),
                placed.expect("brokers"),
                &starting,
            )
            .expect("a group");
        for second in 0..90 {
            let owned = leaders(&fleet);
            assert!(
                owned[1] <= 6 && owned[2] <= 3,
                "group {group} after {second} s: {owned:?}"
            );
            if second == 30 {
                fleet
                    .loads
                    .values_mut()
                    .for_each(|load| load.leader.memory = UNIT);
            }
            fleet.run(1);
        }
    }
}

#[test]
fn a_memory_capacity_in_the_wrong_unit_is_rejected_and_moves_nothing() {
    let mut fleet = workers(&[0, 0]);
    fleet.machine(FIRST).capacity.memory /= 1_024;
    fleet.run(60);
    assert_eq!(leaders(&fleet), [6, 0]);
}
