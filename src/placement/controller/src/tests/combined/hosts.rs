//! Replicas avoid a shared host when they are placed, repaired, drained and balanced. Each host has three brokers.

use super::*;
use placement_model::constraints::Booked;
use std::collections::BTreeSet;

const SHARDS: usize = 60;
/// The racks of four hosts: none, one for all, two for three replicas, and one for each.
const LAYOUTS: [[&str; 4]; 4] = [
    [""; 4],
    ["a"; 4],
    ["a", "a", "b", "b"],
    ["a", "b", "c", "d"],
];

fn add_broker(fleet: &mut Fleet, racks: [&str; 4], host: usize) {
    fleet.add_broker_with(CAPACITY, |registration| {
        registration.labels = Labels {
            rack: racks[host].to_owned(),
            host: format!("h{host}"),
            ..Labels::default()
        };
    });
}

fn fleet_in(racks: [&str; 4], by_load: bool) -> Fleet {
    let mut fleet = Fleet::new(1);
    (0..12).for_each(|broker| add_broker(&mut fleet, racks, broker / 3));
    fleet.balances_counts = true;
    fleet.run(15);
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(by_load),
        ..LoadSettingsChange::default()
    });
    fleet
}

fn create(fleet: &mut Fleet, assignment: Option<Vec<Vec<BrokerId>>>) {
    let (policy, options) = (Policy::default(), GroupOptions::default());
    let created = fleet.create_group(policy, options, assignment, &[requests(30); SHARDS]);
    assert_eq!(created, Ok(GroupId(1)));
}

/// The shards with two replicas on one host. Health must count the same.
fn sharing(fleet: &Fleet) -> usize {
    let state = &fleet.state;
    let group = state.group(GroupId(1)).expect("the group");
    let hosts = Hosts::of(state, group).expect("shared hosts");
    let shards = state.shards(group.id).iter().filter(|shard| {
        let used =
            BTreeSet::from_iter(shard.replicas().map(|node| &fleet.broker(node).labels.host));
        assert_eq!(
            used.len() < 3,
            hosts.is_crowded(state, group, shard),
            "{shard:?}"
        );
        used.len() < 3
    });
    shards.count()
}

#[test]
fn placement_repairs_drains_and_new_brokers_keep_replicas_apart() {
    for (racks, by_load) in LAYOUTS
        .into_iter()
        .flat_map(|racks| [(racks, false), (racks, true)])
    {
        let mut fleet = fleet_in(racks, by_load);
        let new = (CLUSTER, &Policy::default(), &GroupOptions::default());
        let placed = place_by_load(&fleet.state, new, SHARDS as u32, None, &Booked::new());
        create(&mut fleet, placed.expect("a placement"));
        let counts = replicas(&fleet);
        assert!(
            counts.iter().all(|count| count.abs_diff(15) <= 3),
            "{racks:?}: {counts:?}"
        );
        assert_eq!(sharing(&fleet), 0, "{racks:?}");
        let steps: [&dyn Fn(&mut Fleet); 3] = [
            &|fleet| lose(fleet, BrokerId(1)),
            &|fleet| fleet.drain(BrokerId(7), true),
            &|fleet| add_broker(fleet, racks, 0),
        ];
        for (number, step) in steps.into_iter().enumerate() {
            step(&mut fleet);
            fleet.run(200);
            assert_eq!(
                sharing(&fleet),
                0,
                "{racks:?} by load: {by_load}, step {number}"
            );
        }
        let counts = replicas(&fleet);
        assert!(
            counts[0] == 0 && counts[6] == 0 && counts[12] > 0,
            "{racks:?} by load: {by_load}: {counts:?}"
        );
    }
}

#[test]
fn rebalancing_separates_replicas_that_share_a_host_and_then_rests() {
    for (racks, by_load) in LAYOUTS[..3]
        .iter()
        .flat_map(|racks| [(*racks, false), (*racks, true)])
    {
        let mut fleet = fleet_in(racks, by_load);
        create(&mut fleet, None);
        assert!(sharing(&fleet) > 0, "{racks:?}");
        fleet.run(300);
        assert_eq!(sharing(&fleet), 0, "{racks:?} by load: {by_load}");
        let copies = fleet.copies();
        fleet.run(300);
        assert_eq!(fleet.copies(), copies, "{racks:?} by load: {by_load}");
    }
}

#[test]
fn library_brokers_of_one_machine_attract_no_copies_before_they_name_it() {
    let mut fleet = Fleet::new(1);
    for host in ["one", "one", "", ""] {
        fleet.add_broker_with(CAPACITY, |registration| {
            registration.labels = Labels {
                host: host.to_owned(),
                ..Labels::default()
            };
            (registration.seals_shards, registration.compares_logs) = (true, true);
        });
    }
    fleet.balances_counts = true;
    fleet.run(15);
    create(&mut fleet, None);
    let before = replicas(&fleet);
    fleet.run(300);
    assert_eq!(replicas(&fleet), before);
}
