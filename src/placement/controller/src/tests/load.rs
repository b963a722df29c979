//! Load balancing and disk watermarks, on simulated brokers.

use super::fleet::{CLUSTER, Fleet, STEP_MS, log_load, zipf};
use placement_model::entity::*;
use placement_model::unlogged::intents::{IntentKind, IntentState};
use placement_model::unlogged::load::Report;
use placement_model::unlogged::what_if::WhatIf;
use placement_model::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use scheduler::load::Reports;

pub(super) const MB: u64 = 1_000_000;
pub(super) const CAPACITY: Resources = Resources {
    disk: 10_000 * MB,
    bytes_in: 100 * MB,
    bytes_out: 100 * MB,
    requests: 100_000,
    ..Resources::ZERO
};
pub(super) const FIRST: BrokerId = BrokerId(1);

pub(super) fn brokers(count: u32) -> Fleet {
    let mut fleet = Fleet::new(7);
    (0..count).for_each(|_| _ = fleet.add_broker(CAPACITY, 100));
    fleet
}

/// 300 shards of 20 MB that use 40 % of the network of nine brokers.
fn skewed_loads(fleet: &mut Fleet) -> Vec<ShardLoad> {
    let mut shares = zipf(300, 0.7);
    fleet.random.shuffle(&mut shares);
    let loads = shares
        .iter()
        .map(|it| log_load((it * 120e6) as u64, 20 * MB));
    loads.collect()
}

pub(super) fn skewed() -> Fleet {
    let mut fleet = brokers(9);
    let loads = skewed_loads(&mut fleet);
    fleet.add_group(GroupOptions::default(), &loads);
    assert!(fleet.peak() > 480, "{}", fleet.peak());
    fleet
}

#[test]
fn a_medium_shard_leaves_the_broker_of_the_hottest() {
    let mut fleet = brokers(6);
    fleet.add_group(GroupOptions::default(), &[log_load(0, MB); 600]);
    // No broker has room for the second of these until it has passed on some small shards.
    let mut hot = [46_000, 12_000].into_iter();
    for (id, load) in &mut fleet.loads {
        let shard = fleet.core.host.state.shard(*id).expect("a shard");
        load.leader.requests = if shard.is_led_by(FIRST) {
            hot.next().unwrap_or(0)
        } else {
            480
        };
    }
    fleet.run(60);
    assert!(fleet.peak() <= 520, "{:?}", fleet.utilization());
}

#[test]
fn noise_causes_no_move_while_one_shard_sets_the_bound() {
    let mut fleet = brokers(18);
    let mut shares = zipf(600, 1.0);
    fleet.random.shuffle(&mut shares);
    let loads = shares.iter().map(|it| log_load((it * 180e6) as u64, MB));
    fleet.add_group(GroupOptions::default(), &loads.collect::<Vec<_>>());
    fleet.noise_percent = 10;
    fleet.run(120);
    assert!(!std::mem::take(&mut fleet.moved).is_empty());
    fleet.run(900);
    assert_eq!(fleet.moved.len(), 0);
}

#[test]
fn skewed_load_ends_near_the_bound_as_predicted() {
    let mut fleet = skewed();
    let before = fleet.peak();
    fleet.run(120);
    let plans: Vec<&Plan> = fleet.state.plans().collect();
    assert_eq!(plans.len(), 1);
    let effect = fleet.state.plan_load(plans[0].id).expect("its inputs");
    assert!(effect.before_permille.abs_diff(before) <= 1);
    assert!(effect.after_permille.abs_diff(fleet.peak()) <= 1);
    assert!(
        (399..=400).contains(&effect.lower_bound_permille),
        "{effect:?}"
    );
    assert!(fleet.peak() <= 420, "{}", fleet.peak());
    assert_eq!(
        effect.bytes_moved,
        fleet.moved.iter().filter_map(|it| it.copied).sum::<u64>()
    );
    assert!(!fleet.balance_counts(), "counts are no longer balanced");
}

#[test]
fn leader_transfers_are_preferred_to_copies() {
    let mut fleet = skewed();
    fleet
        .loads
        .values_mut()
        .for_each(|it| (it.leader.bytes_in, it.follower.bytes_in) = (0, 0));
    fleet.run(120);
    assert!(fleet.peak() <= 420, "{}", fleet.peak());
    assert!(fleet.moved.iter().all(|it| it.copied.is_none()));
}

#[test]
fn noise_moves_nothing_and_a_shift_is_answered_within_a_minute() {
    let mut fleet = skewed();
    fleet.noise_percent = 10;
    fleet.run(700);
    fleet.moved.clear();
    fleet.run(3_600);
    assert!(fleet.moved.is_empty(), "{:?}", fleet.moved);
    let shifted = skewed_loads(&mut fleet);
    fleet
        .loads
        .values_mut()
        .zip(shifted)
        .for_each(|(old, new)| *old = new);
    assert!(fleet.peak() > 480, "{}", fleet.peak());
    let shifted_at = fleet.now;
    fleet.run(60);
    assert!(fleet.moved[0].copied.is_none() && fleet.moved[0].time <= shifted_at + 40_000);
    assert!(fleet.peak() <= 440, "{}", fleet.peak());
    fleet.run(1_800);
    assert_eq!(fleet.returns(), 0);
}

#[test]
fn a_shard_stays_during_its_cooldown() {
    let mut fleet = skewed();
    fleet.run(60);
    let first: Vec<ShardId> = fleet.moved.drain(..).map(|it| it.shard).collect();
    // The shards that have just moved become the hot ones.
    for id in &first {
        fleet.loads.insert(*id, log_load(6 * MB, 20 * MB));
    }
    fleet.run(500);
    assert!(!first.is_empty() && !fleet.moved.is_empty());
    assert!(fleet.moved.iter().all(|it| !first.contains(&it.shard)));
}

#[test]
fn balancing_by_load_does_not_start_while_most_reports_are_missing_stale_or_absurd() {
    let faults: [fn(&mut Fleet); 3] = [
        |fleet| (1..=5).for_each(|it| fleet.machine(BrokerId(it)).sends_reports = false),
        |fleet| (1..=5).for_each(|it| fleet.machine(BrokerId(it)).capacity.bytes_in = 1_000),
        |fleet| {
            fleet
                .machines
                .values_mut()
                .for_each(|it| it.sends_reports = false)
        },
    ];
    for (fault, seconds_before) in faults.into_iter().flat_map(|it| [(it, 0), (it, 5)]) {
        let mut fleet = skewed();
        fleet.run(seconds_before);
        fault(&mut fleet);
        fleet.run(300);
        assert!(fleet.moved.is_empty() && !fleet.state.is_balanced_by_load(CLUSTER));
        assert!(
            fleet
                .sample()
                .summary()
                .waiting
                .is_some_and(|it| it.contains("broker 1"))
        );
    }
}

#[test]
fn one_wild_report_moves_nothing() {
    let mut fleet = skewed();
    fleet.run(700);
    fleet.moved.clear();
    let usual = fleet.loads.clone();
    *fleet.loads.values_mut().next().expect("a shard") = log_load(200 * MB, 20 * MB);
    fleet.machine(FIRST).other_disk = 7_500 * MB;
    fleet.run(5);
    fleet.loads = usual;
    fleet.machine(FIRST).other_disk = 0;
    fleet.run(300);
    assert!(fleet.moved.is_empty(), "{:?}", fleet.moved);
}

#[test]
fn a_new_leader_waits_for_fresh_reports() {
    let mut fleet = skewed();
    fleet.run(25);
    assert!(fleet.state.is_balanced_by_load(CLUSTER) && fleet.moved.is_empty());
    fleet.elect_new_center_leader();
    fleet.run(20);
    assert!(fleet.moved.is_empty());
    fleet.run(5);
    assert!(!fleet.moved.is_empty());
}

#[test]
fn an_idle_or_disabled_cluster_is_balanced_by_counts() {
    let mut idle = brokers(9);
    idle.add_group(GroupOptions::default(), &[log_load(1_000, MB); 90]);
    let mut disabled = skewed();
    disabled.run(25);
    disabled.change_settings(LoadSettingsChange {
        enabled: Some(false),
        ..Default::default()
    });
    for mut fleet in [idle, disabled] {
        fleet.add_broker(CAPACITY, 100);
        fleet.run(120);
        assert!(fleet.moved.is_empty() && fleet.balance_counts());
    }
}

#[test]
fn implausible_reports_are_refused_and_partial_ones_need_a_full_one() {
    let shard = |number| ShardId {
        group: GroupId(1),
        number,
    };
    let rate = |bytes_in| Resources {
        bytes_in,
        ..Resources::default()
    };
    let report = |shards: &[(ShardId, Resources)], disk_used, is_partial| Report {
        capacity: CAPACITY,
        used: Resources {
            disk: disk_used,
            ..Resources::ZERO
        },
        shards: shards.to_vec(),
        is_partial,
    };
    let mut reports = Reports::default();
    let mut record = |report| {
        reports
            .record(FIRST, 1, report, STEP_MS, 0)
            .map_err(|it| it.to_string())
    };
    assert_eq!(record(report(&[], 0, true)), Ok(false));
    assert_eq!(
        record(report(&[(shard(0), rate(600 * MB))], 0, false)),
        Ok(true)
    );
    for (report, text) in [
        (
            report(&[(shard(1), rate(600 * MB))], 0, true),
            "10 times the capacity",
        ),
        (
            report(&[(shard(0), rate(u64::MAX))], 0, false),
            "at most 2^50",
        ),
        (report(&[(shard(0), rate(1)); 2], 0, false), "listed twice"),
        (report(&[], u64::MAX, false), "cannot be used on a disk"),
    ] {
        assert!(record(report).is_err_and(|it| it.contains(text)), "{text}");
    }
    let replaced = [(shard(0), rate(0)), (shard(1), rate(600 * MB))];
    assert_eq!(record(report(&replaced, 0, true)), Ok(true));
}

#[test]
fn a_shard_that_is_too_hot_is_reported_and_gets_a_broker_to_itself() {
    let mut fleet = skewed();
    let hot = *fleet.loads.keys().next().expect("a shard");
    fleet.loads.insert(hot, log_load(40 * MB, 20 * MB));
    fleet.run(120);
    let snapshot = fleet.sample();
    let summary = snapshot.summary();
    assert_eq!(
        (
            summary.too_hot,
            summary.hottest[0].shard,
            summary.hottest[0].too_hot
        ),
        (1, hot, true)
    );
    assert!(snapshot.explain(hot).is_some_and(|it| it.too_hot));
    assert!((1_200..=1_215).contains(&fleet.peak()), "{}", fleet.peak());
    let added = fleet.add_broker(CAPACITY, 100);
    fleet.run(120);
    assert!(
        fleet.state.broker_counts(added).replicas > 0,
        "a new broker is used all the same"
    );
}

#[test]
fn assignment_shards_are_balanced_by_load_without_copies() {
    let mut fleet = brokers(4);
    let load = |share: &f64| ShardLoad {
        leader: Resources {
            requests: (share * 200_000.0) as u64,
            ..Resources::default()
        },
        ..ShardLoad::default()
    };
    let loads: Vec<ShardLoad> = zipf(60, 0.8).iter().map(load).collect();
    let mode = GroupMode::Assignment;
    fleet.add_group(
        GroupOptions {
            mode,
            ..GroupOptions::default()
        },
        &loads,
    );
    assert!(fleet.peak() > 600, "{}", fleet.peak());
    fleet.run(60);
    assert!(fleet.peak() <= 525, "{}", fleet.peak());
    assert_eq!(fleet.state.operators().count(), 0);
}

#[test]
fn a_new_broker_gets_load_as_simulated() {
    let mut fleet = skewed();
    fleet.run(700);
    let added = ["a", "b", "c"].map(|label| WhatIf::AddNode {
        label: label.to_owned(),
        weight: 100,
    });
    let snapshot = fleet.sample();
    let lost = snapshot
        .simulate(Domain::Rack, &[WhatIf::LoseNode(FIRST)])
        .expect("fresh reports");
    // The other two brokers of its rack hold every shard.
    assert!(
        (599..=600).contains(&lost.lower_bound_permille) && lost.after_permille <= 630,
        "{lost:?}"
    );
    assert_eq!(lost.nodes[0].after, Resources::default());
    let grown = snapshot
        .simulate(Domain::Rack, &added)
        .expect("fresh reports");
    (0..3).for_each(|_| _ = fleet.add_broker(CAPACITY, 100));
    fleet.run(200);
    assert!(
        fleet.peak() <= 315 && fleet.peak().abs_diff(grown.after_permille) <= 5,
        "{grown:?}"
    );
}

/// Six brokers with 50 replicas of 100 MB each: half of their disks. Balancing is manual.
pub(super) fn half_full() -> Fleet {
    let mut fleet = brokers(6);
    fleet.add_group(GroupOptions::default(), &[log_load(0, 100 * MB); 100]);
    fleet.apply(Command::SetBalance {
        cluster: CLUSTER,
        balance: Balance::Manual,
    });
    fleet
}

fn disk_intent(fleet: &Fleet) -> Option<IntentState> {
    fleet.intent(IntentKind::Disk).map(|it| it.state)
}

#[test]
fn a_full_disk_is_relieved_to_between_the_watermarks() {
    let mut fleet = half_full();
    fleet.machine(FIRST).other_disk = 4_500 * MB;
    fleet.run(60);
    let disks: Vec<u64> = fleet.utilization().values().map(|it| it.disk).collect();
    assert_eq!(disks, [850, 500, 500, 600, 500, 500]);
    assert_eq!(
        fleet.state.watermark(fleet.session(FIRST).node),
        Watermark::Low
    );
    assert_eq!(disk_intent(&fleet), None);
    let group = fleet.add_group(GroupOptions::default(), &[ShardLoad::default(); 10]);
    assert!(
        fleet
            .state
            .shards(group)
            .iter()
            .all(|it| it.slot(FIRST).is_none())
    );
}

#[test]
fn relief_and_drains_stop_at_the_targets_low_watermark() {
    for is_drain in [false, true] {
        let mut fleet = half_full();
        // The only other broker in the rack has room for three replicas, and the other racks for none.
        for (node, machine) in &mut fleet.machines {
            machine.other_disk = if node.0 == 4 { 2_650 * MB } else { 2_950 * MB };
        }
        fleet.run(15);
        if is_drain {
            drop(fleet.apply(Command::Drain {
                node: fleet.session(FIRST).node,
                on: true,
            }))
        } else {
            fleet.machine(FIRST).other_disk = 4_500 * MB
        }
        fleet.run(120);
        assert_eq!(
            fleet.moved.iter().filter(|it| it.copied.is_some()).count(),
            3
        );
        assert_eq!(
            disk_intent(&fleet),
            (!is_drain).then_some(IntentState::Blocked)
        );
    }
}

#[test]
fn an_urgent_plan_replaces_one_that_is_still_copying() {
    let mut fleet = skewed();
    fleet.change_settings(LoadSettingsChange {
        cluster_bytes: Some(1),
        ..Default::default()
    });
    // Copies of these equal, idle shards take minutes.
    fleet
        .loads
        .values_mut()
        .for_each(|it| *it = log_load(0, 40 * MB));
    (0..6).for_each(|_| _ = fleet.add_broker(CAPACITY, 100));
    fleet.run(45);
    let copying = fleet.state.active_plan(CLUSTER).expect("a plan").id;
    for (id, load) in &mut fleet.loads {
        let is_hot = fleet
            .core
            .host
            .state
            .shard(*id)
            .is_some_and(|it| it.is_led_by(FIRST));
        load.leader.requests = if is_hot { 3_000 } else { 0 };
    }
    assert!(fleet.peak() > 850, "{}", fleet.peak());
    fleet.run(60);
    assert_eq!(
        fleet.state.plan(copying).map(|it| it.state),
        Some(PlanState::Cancelled)
    );
    assert!(fleet.peak() < 450, "{:?}", fleet.utilization());
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 40,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 40,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        /// Whatever the load: every invariant holds, spread and leader zones stay intact unless a disk is relieved,
        /// no target ends above the low watermark, and the bound is one.
        #[test]
        fn balancing_keeps_the_constraints(
            machines in prop::collection::vec((1..=3_u64, 0..88_u64), 6..10),
            shards in prop::collection::vec((0..12_u64, 1..400_u64), 24),
            zones in prop::sample::subsequence(vec!["a", "b"], 0..=2),
        ) {
            let mut fleet = Fleet::new(1);
            for (scale, _) in &machines {
                fleet.add_broker(Resources::from_fn(|it| CAPACITY[it] * scale), 100);
            }
            fleet.check = crate::tests::invariants::asserting();
            let loads: Vec<ShardLoad> = shards.iter().map(|(heat, size)| log_load(heat.pow(3) * MB / 50, size * MB)).collect();
            let leader_zones = zones.iter().map(|it| (*it).to_owned()).collect();
            let preferring = Rules { leader_zones, ..Rules::default() };
            let forbidding = Rules { forbid: vec!["rack=c".to_owned()], ..Rules::default() };
            fleet.add_group(GroupOptions { is_elastic: false, mode: GroupMode::Replicated, rules: preferring }, &loads[..12]);
            fleet.add_group(GroupOptions { is_elastic: false, mode: GroupMode::Replicated, rules: forbidding.clone() }, &loads[12..18]);
            let work: Vec<ShardLoad> = loads[18..].iter().map(|it| log_load(it.leader.bytes_in, 0)).collect();
            fleet.add_group(GroupOptions { is_elastic: false, mode: GroupMode::Assignment, rules: forbidding }, &work);
            let used = fleet.utilization();
            for ((node, machine), (_, percent)) in fleet.machines.iter_mut().zip(&machines) {
                machine.other_disk = machine.capacity.disk / 1_000 * (percent * 11).saturating_sub(used[node].disk);
            }
            let before = fleet.peak();
            fleet.run(150);

            let used = fleet.utilization();
            for copy in fleet.moved.iter().filter(|it| it.copied.is_some()) {
                prop_assert!(used[&copy.to].disk <= 800, "{copy:?}: {used:?}");
            }
            let was_relieved = fleet.state.operators().any(|it| it.kind == Kind::Disk);
            prop_assert!(scheduler::rule_violations(&fleet.state, CLUSTER) == 0 || was_relieved);
            for group in fleet.state.groups().filter(|_| !was_relieved) {
                let spread = Spread::of(&fleet.state, group);
                prop_assert!(!fleet.state.shards(group.id).iter().any(|it| spread.is_crowded(it)));
            }
            let bound = fleet.sample().summary().lower_bound_permille;
            prop_assert!(bound <= fleet.peak() + 1, "{bound} is above {}", fleet.peak());
            prop_assert!(fleet.peak() <= before || was_relieved, "from {before} to {}", fleet.peak());
        }
    }
}
