//! Unknown is never treated as empty.

use super::*;
use crate::tests::load::skewed;

#[test]
fn a_new_leader_copies_nothing_until_it_knows_the_sizes() {
    let mut fleet = nearly_full();
    fleet.drain(FIRST, true);
    fleet.run(31);
    fleet.elect_new_center_leader();
    fleet.run(60);
    assert_eq!(fleet.state.operators().count(), 0, "copies started");
}

#[test]
fn a_drain_waits_as_long_as_the_reports_are_missing() {
    let mut fleet = nearly_full();
    (fleet.machines.values_mut()).for_each(|it| it.sends_reports = false);
    fleet.run(30);
    fleet.drain(FIRST, true);
    fleet.run(900);
    assert_eq!(fleet.state.operators().count(), 0, "copies started");
    assert_blocked(&fleet, IntentKind::Drain, "load report");
}

#[test]
fn a_cluster_that_never_reported_is_drained_all_the_same() {
    let mut fleet = brokers(6);
    (fleet.machines.values_mut()).for_each(|it| it.sends_reports = false);
    fleet.add_group(GroupOptions::default(), &[log_load(0, MB); 12]);
    fleet.drain(FIRST, true);
    fleet.run(40);
    assert_eq!(replicas(&fleet), [0, 6, 6, 12, 6, 6]);
}

#[test]
fn only_a_shard_at_risk_is_repaired_without_reports_and_one_at_a_time() {
    let mut fleet = settled(&[log_load(0, 200 * MB); 24]);
    fleet.copy_seconds = 5;
    (fleet.machines.values_mut()).for_each(|it| it.sends_reports = false);
    fleet.run(30);
    let at_risk = |shard: &&Shard| shard.slot(FIRST).and(shard.slot(BrokerId(2))).is_some();
    let at_risk = fleet
        .state
        .shards(GroupId(1))
        .iter()
        .filter(at_risk)
        .count();
    lose(&mut fleet, FIRST);
    lose(&mut fleet, BrokerId(2));
    for _ in 0..120 {
        fleet.run(1);
        let into = fleet.state.running().filter(|it| it.to == Some(MATE));
        assert!(into.count() <= 1, "several copies at once");
    }
    assert!(at_risk > 0);
    assert_eq!(fleet.copies(), at_risk);
}

#[test]
fn a_disk_above_its_capacity_is_full() {
    let mut fleet = settled(&[log_load(0, 200 * MB); 24]);
    fleet.machine(MATE).other_disk = percent(101, Resource::Disk);
    fleet.run(700);
    let watermark = fleet.state.watermark(fleet.session(MATE).node);
    assert_eq!(watermark, Watermark::High);
    fleet.drain(FIRST, true);
    fleet.run(60);
    assert!(
        fleet
            .moved
            .iter()
            .all(|it| it.to != MATE || it.copied.is_none())
    );
}

#[test]
fn a_capacity_of_zero_leaves_out_only_its_broker() {
    for resource in [Resource::BytesOut, Resource::Disk] {
        let mut fleet = brokers(6);
        fleet.machine(MATE).unmeasured = Some(resource);
        fleet.add_group(GroupOptions::default(), &[log_load(0, 200 * MB); 60]);
        for (id, load) in &mut fleet.loads {
            let shard = fleet.core.host.state.shard(*id).expect("a shard");
            let permille = if shard.is_led_by(BrokerId(2)) {
                119
            } else {
                20
            };
            load.leader.bytes_out = CAPACITY.bytes_out * permille / 1_000;
        }
        let before = fleet.utilization()[&MATE][resource];
        fleet.run(120);
        assert!(fleet.peak() < 640, "{:?}", fleet.utilization());
        assert!(fleet.utilization()[&MATE][resource] <= before);
    }
}

#[test]
fn a_plan_does_not_copy_to_a_disk_that_has_filled_since() {
    let mut fleet = settled(&[log_load(0, 400 * MB); 24]);
    fleet.copy_seconds = 30;
    fleet.change_limits(|limits| limits.node_in = 1);
    let added = fleet.add_broker(CAPACITY, 100).node;
    fleet.run(35);
    assert_eq!(fleet.state.running().count(), 1);
    // There is room for the copy under way, and for no other.
    fleet.machine(added).other_disk = percent(75, Resource::Disk);
    fleet.run(300);
    let copies = fleet.state.operators().filter(|it| it.to == Some(added));
    assert_eq!(copies.count(), 1);
}

#[test]
fn a_copy_that_would_overfill_its_target_is_cancelled() {
    let mut fleet = settled(&[log_load(0, 1_000 * MB); 8]);
    fleet.copy_seconds = 100;
    fleet.drain(FIRST, true);
    fleet.run(10);
    assert_eq!(fleet.state.running().count(), 4);
    fleet.machine(MATE).other_disk = percent(30, Resource::Disk);
    for _ in 0..400 {
        fleet.run(1);
        assert!(fleet.peak() <= 900, "{:?}", fleet.utilization());
    }
}

#[test]
fn the_others_are_balanced_while_one_broker_sends_no_reports() {
    let mut fleet = skewed();
    fleet.machine(FIRST).sends_reports = false;
    fleet.run(120);
    let mut others = fleet.utilization();
    others.remove(&FIRST);
    assert!(others.values().all(|it| it.peak() <= 440), "{others:?}");
    assert!(fleet.moved.iter().all(|it| it.to != FIRST));
}

#[test]
fn a_shard_at_risk_is_not_repaired_onto_a_disk_that_was_full_when_last_reported() {
    for silent in [4..=4, 1..=6] {
        let mut fleet = nearly_full();
        silent.for_each(|node| fleet.machine(BrokerId(node)).sends_reports = false);
        fleet.run(30);
        lose(&mut fleet, FIRST);
        lose(&mut fleet, BrokerId(2));
        fleet.run(120);
        assert!(
            fleet
                .state
                .shards(GroupId(1))
                .iter()
                .any(|it| it.isr().count() == 1)
        );
        assert_eq!(fleet.copies(), 0, "{:?}", fleet.utilization());
    }
}

#[test]
fn load_is_still_measured_during_a_long_copy() {
    let mut fleet = settled(&[log_load(MB, 200 * MB); 24]);
    fleet.copy_seconds = 1_000;
    fleet.drain(FIRST, true);
    fleet.run(30);
    let shard = fleet.state.running().next().expect("a copy").shard;
    fleet
        .loads
        .get_mut(&shard)
        .expect("a load")
        .leader
        .bytes_out = percent(130, Resource::BytesOut);
    fleet.run(60);
    let shown = fleet.sample().summary().peak_permille;
    assert!(shown >= 1_250, "{shown}");
}
