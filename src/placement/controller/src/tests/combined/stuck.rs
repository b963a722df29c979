//! One stuck broker or resource does not stop the rest.

use super::*;
use placement_model::unlogged::what_if::WhatIf;

/// Three brokers have 103 % of their network in use, and three others 85 % of their disks.
fn swap(shards: u64, cold_rate: u64) {
    let mut fleet = Fleet::new(1);
    let (mut slow, mut small) = (CAPACITY, CAPACITY);
    (slow.disk, small.bytes_in) = (CAPACITY.disk * 4, CAPACITY.bytes_in * 4);
    for capacity in [slow, slow, slow, small, small, small] {
        fleet.add_broker(capacity, 100);
    }
    for (first, rate, size) in [(0, 103 * MB, 800 * MB), (3, cold_rate, 8_500 * MB)] {
        let nodes = |shard: u32| {
            (0..3)
                .map(|at| BrokerId(first + (shard + at) % 3 + 1))
                .collect()
        };
        let mut load = log_load(rate.div_ceil(shards), size.div_ceil(shards));
        load.leader = load.follower;
        let (policy, options) = (Policy::default(), GroupOptions::default());
        let assignment = Some((0..shards as u32).map(nodes).collect());
        let created = fleet.create_group(policy, options, assignment, &vec![load; shards as usize]);
        created.expect("a group");
    }
    assert_eq!(fleet.utilization()[&FIRST].bytes_in, 1_030);
    assert_eq!(fleet.utilization()[&MATE].disk, 850);
    for _ in 0..500 {
        fleet.run(1);
        assert!(fleet.peak() <= 1_100, "{:?}", fleet.utilization());
    }
    assert!(fleet.peak() <= 330, "{shards}: {:?}", fleet.utilization());
}

#[test]
fn a_new_broker_gets_its_share_although_another_one_is_full() {
    let mut fleet = settled(&[log_load(0, 20 * MB); 120]);
    let full = fleet.add_broker(CAPACITY, 100).node;
    fleet.machine(full).other_disk = percent(82, Resource::Disk);
    fleet.add_broker(CAPACITY, 100);
    fleet.run(180);
    assert_eq!(replicas(&fleet)[6], 0);
    assert!(replicas(&fleet)[7] >= 38, "{:?}", replicas(&fleet));
}

#[test]
fn requests_are_balanced_below_disks_that_cannot_be_relieved() {
    let mut fleet = nearly_full();
    for (id, load) in &mut fleet.loads {
        if fleet
            .core
            .host
            .state
            .shard(*id)
            .is_some_and(|it| it.is_led_by(FIRST))
        {
            load.leader.requests = percent(35, Resource::Requests);
        }
    }
    fleet.run(60);
    assert!(fleet.utilization().values().all(|it| it.requests <= 350));
}

#[test]
fn a_repair_goes_to_another_rack_if_its_own_has_no_room() {
    for strictness in [Strictness::Preferred, Strictness::Strict] {
        let mut fleet = brokers(6);
        let policy = Policy {
            strictness,
            ..Policy::default()
        };
        let loads = [log_load(0, 630 * MB); 6];
        let created = fleet.create_group(policy, GroupOptions::default(), None, &loads);
        created.expect("a group");
        fleet.machine(MATE).other_disk = percent(56, Resource::Disk);
        let (cluster, balance) = (CLUSTER, Balance::Manual);
        fleet.apply(Command::SetBalance { cluster, balance });
        fleet.run(60);
        lose(&mut fleet, FIRST);
        fleet.run(60);
        match strictness {
            Strictness::Preferred => assert_eq!(replicas(&fleet)[0], 0, "not repaired"),
            Strictness::Strict => drop(assert_blocked(&fleet, IntentKind::Repair, "no room")),
        }
        assert_eq!(replicas(&fleet)[3], 3);
    }
}

#[test]
fn a_lost_replica_without_a_target_does_not_hold_up_another_one() {
    let mut fleet = brokers(4);
    let policy = Policy {
        strictness: Strictness::Strict,
        ..Policy::default()
    };
    // Broker 2 is the only one of its rack, and comes first.
    let assignment = Some(vec![[3, 2, 1].map(BrokerId).to_vec()]);
    let created = fleet.create_group(policy, GroupOptions::default(), assignment, &[requests(1)]);
    created.expect("a group");
    lose(&mut fleet, BrokerId(2));
    lose(&mut fleet, FIRST);
    fleet.run(60);
    assert_eq!(replicas(&fleet), [0, 1, 1, 1]);
}

#[test]
fn a_move_that_waits_for_lost_replicas_gives_way_to_their_repair() {
    let mut fleet = brokers(6);
    let (policy, assignment) = (
        Policy::default(),
        Some(vec![[1, 2, 3].map(BrokerId).to_vec()]),
    );
    let created = fleet.create_group(policy, GroupOptions::default(), assignment, &[requests(1)]);
    created.expect("a group");
    fleet.copy_seconds = 8;
    fleet.drain(FIRST, true);
    fleet.run(2);
    lose(&mut fleet, BrokerId(2));
    lose(&mut fleet, BrokerId(3));
    fleet.run(90);
    assert_eq!(replicas(&fleet), [0, 0, 0, 1, 1, 1]);
}

#[test]
fn moves_that_wait_for_absent_brokers_free_their_slots() {
    let mut fleet = brokers(6);
    let assignment = [[[1, 2, 3]; 4], [[1, 5, 6]; 4]].concat().into_iter();
    let assignment = Some(assignment.map(|it| it.map(BrokerId).to_vec()).collect());
    let (policy, options) = (Policy::default(), GroupOptions::default());
    let group = fleet.create_group(policy, options, assignment, &[log_load(0, MB); 8]);
    fleet.change_limits(|limits| limits.node_out = 4);
    fleet.machine(BrokerId(2)).process = Process::Dead;
    fleet.machine(BrokerId(3)).process = Process::Dead;
    fleet.run(10);
    fleet.drain(FIRST, true);
    fleet.run(60);
    let healthy = &fleet.state.shards(group.expect("a group"))[4..];
    assert!(healthy.iter().all(|it| it.slot(FIRST).is_none()));
}

#[test]
fn a_full_disk_is_relieved_into_another_rack_as_simulated() {
    let mut fleet = settled(&[log_load(0, 200 * MB); 24]);
    let (cluster, balance) = (CLUSTER, Balance::Manual);
    fleet.apply(Command::SetBalance { cluster, balance });
    fleet.machine(MATE).other_disk = percent(58, Resource::Disk);
    fleet.run(30);
    let lost = fleet
        .sample()
        .simulate(Domain::Rack, &[WhatIf::LoseNode(FIRST)]);
    assert!(lost.expect("fresh reports").bytes_moved >= 12 * 200 * MB);
    fleet.machine(FIRST).other_disk = percent(80, Resource::Disk);
    fleet.run(60);
    assert!(fleet.peak() <= 850, "{:?}", fleet.utilization());
}

mod slow {
    use super::*;

    #[test]
    fn shards_are_swapped_between_full_disks_and_full_networks() {
        for (shards, cold_rate) in [(20, 4 * MB), (60, 20 * MB), (600, 10 * MB)] {
            swap(shards, cold_rate);
        }
    }
}
