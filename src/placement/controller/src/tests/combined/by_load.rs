//! Every decision uses load, also during a failure.

use super::*;

/// One shard takes 71 % of its leader. Returns a broker that shares shards with that leader.
fn with_a_hot_shard() -> (Fleet, BrokerId) {
    let mut loads = vec![requests(20); 120];
    loads[0] = requests(710);
    let fleet = settled(&loads);
    assert!(fleet.peak() <= 730, "{}", fleet.peak());
    let hot = &fleet.state.shards(GroupId(1))[0];
    let other = hot.isr().find(|node| !hot.is_led_by(*node));
    let other = other.expect("a follower");
    (fleet, other)
}

#[test]
fn the_hottest_broker_inherits_nothing_when_another_one_leaves() {
    for is_drain in [false, true] {
        let (mut fleet, other) = with_a_hot_shard();
        if is_drain {
            fleet.drain(other, true)
        } else {
            fleet.machine(other).process = Process::Dead
        }
        for _ in 0..60 {
            fleet.run(1);
            assert!(fleet.peak() <= 730, "{:?}", fleet.utilization());
        }
        assert_eq!(leaders(&fleet)[other.0 as usize - 1], 0);
    }
}

#[test]
fn owners_are_reassigned_by_load() {
    let mut fleet = brokers(4);
    let mut loads = vec![requests(20); 60];
    loads[0] = requests(710);
    let (mode, rules) = (GroupMode::Assignment, Rules::default());
    let group = fleet.add_group(
        GroupOptions {
            is_elastic: false,
            mode,
            rules,
        },
        &loads,
    );
    fleet.run(60);
    let is_hot = fleet.state.shards(group)[0].is_led_by(FIRST);
    fleet.machine(if is_hot { MATE } else { FIRST }).process = Process::Dead;
    fleet.run(6);
    assert!(fleet.peak() <= 730, "{:?}", fleet.utilization());
}

#[test]
fn a_drain_copies_to_the_broker_with_less_load() {
    let mut fleet = brokers(9);
    fleet.add_group(GroupOptions::default(), &[log_load(MB, MB); 45]);
    let (cluster, balance) = (CLUSTER, Balance::Manual);
    fleet.apply(Command::SetBalance { cluster, balance });
    fleet.machine(MATE).capacity.bytes_in = percent(20, Resource::BytesIn);
    fleet.run(60);
    fleet.drain(FIRST, true);
    fleet.run(60);
    assert_eq!((replicas(&fleet)[3], replicas(&fleet)[6]), (15, 30));
}

#[test]
fn leaders_are_balanced_while_a_broker_is_away() {
    let mut fleet = settled(&[requests(10); 120]);
    fleet.machine(FIRST).process = Process::Dead;
    fleet.run(30);
    for (id, load) in &mut fleet.loads {
        let shard = fleet.core.host.state.shard(*id).expect("a shard");
        *load = requests(if shard.is_led_by(BrokerId(2)) { 35 } else { 10 });
    }
    assert!(fleet.peak() > 800, "{}", fleet.peak());
    fleet.run(60);
    assert!(fleet.peak() <= 400, "{:?}", fleet.utilization());
    assert_eq!(fleet.copies(), 0);
}

#[test]
fn overload_overrides_the_cooldown() {
    let mut fleet = settled(&[requests(20); 60]);
    fleet.loads.values_mut().for_each(|it| *it = requests(20));
    for (id, load) in &mut fleet.loads {
        if fleet
            .core
            .host
            .state
            .shard(*id)
            .is_some_and(|it| it.is_led_by(FIRST))
        {
            *load = requests(120);
        }
    }
    fleet.run(60);
    // The clients of the shards that went to one broker are no longer slowed down.
    let moves: Vec<_> = fleet.moved.iter().filter(|it| it.from == FIRST).collect();
    let twice = |to: &BrokerId| moves.iter().filter(|it| it.to == *to).count() > 1;
    let to = moves.iter().map(|it| it.to).find(twice).expect("a target");
    for moved in moves.iter().filter(|it| it.to == to).take(2) {
        fleet.loads.insert(moved.shard, requests(525));
    }
    fleet.run(90);
    assert!(fleet.peak() <= 750, "{:?}", fleet.utilization());
}

/// A cluster that is balanced by load, and then becomes nearly idle.
fn lightly_loaded() -> Fleet {
    let mut fleet = settled(&[requests(20); 60]);
    fleet.loads.values_mut().for_each(|it| *it = requests(2));
    fleet.run(60);
    fleet
}

#[test]
fn a_restarted_broker_leads_again_under_light_load() {
    // Disk usage does not decide who leads, however high it is.
    for mut fleet in [lightly_loaded(), settled(&[log_load(1_000, 150 * MB); 60])] {
        fleet.machine(FIRST).process = Process::Starting;
        fleet.run(120);
        // Brokers of one rack share no shard, so they cannot even out each other.
        let counts = leaders(&fleet);
        assert!(counts.iter().all(|it| (9..=12).contains(it)), "{counts:?}");
    }
}

#[test]
fn new_brokers_get_their_share_under_light_load() {
    let mut fleet = lightly_loaded();
    (0..3).for_each(|_| _ = fleet.add_broker(CAPACITY, 100));
    fleet.run(180);
    assert_eq!(replicas(&fleet), [20; 9]);
    assert!(leaders(&fleet).iter().all(|it| (6..=7).contains(it)));
    assert_eq!(fleet.copies(), 60);
}

#[test]
fn a_new_group_avoids_the_hottest_broker() {
    let (mut fleet, _) = with_a_hot_shard();
    let hot = fleet.state.shards(GroupId(1))[0]
        .leader
        .expect("a leader")
        .node;
    let (summary, new) = (
        fleet.sample().summary(),
        (CLUSTER, &Policy::default(), &GroupOptions::default()),
    );
    let placed = place_by_load(&fleet.state, new, 60, Some(&summary), &Default::default());
    let placed = placed.expect("enough brokers").expect("load decides");
    let leads = placed.iter().filter(|it| it[0] == hot).count();
    let holds = placed.iter().filter(|it| it.contains(&hot)).count();
    // By counts, it would lead 10 and hold 30.
    assert!(leads <= 3 && holds <= 15, "{leads}, {holds}");
}

#[test]
fn a_failover_of_many_shards_goes_by_load_throughout() {
    let mut light = requests(0);
    light.leader.requests = 40;
    let mut loads = vec![light; 6_000];
    loads[0] = requests(710);
    let mut fleet = settled(&loads);
    let hot = &fleet.state.shards(GroupId(1))[0];
    let other = hot
        .isr()
        .find(|node| !hot.is_led_by(*node))
        .expect("a follower");
    assert!(leaders(&fleet)[other.0 as usize - 1] > 1_000);
    fleet.machine(other).process = Process::Dead;
    fleet.run(5);
    assert_eq!(leaders(&fleet)[other.0 as usize - 1], 0);
    assert!(fleet.peak() <= 730, "{:?}", fleet.utilization());
}
