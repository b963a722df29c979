//! Status is true.

use super::*;
use placement_model::unlogged::health::{CopyProgress, ShardReport};
use placement_model::unlogged::what_if::WhatIf;

#[test]
fn a_drain_without_room_is_blocked_until_there_is_some() {
    let mut fleet = nearly_full();
    fleet.drain(FIRST, true);
    fleet.run(30);
    let intent = assert_blocked(&fleet, IntentKind::Drain, "broker 4: has no room");
    assert!(
        intent
            .remedy
            .is_some_and(|it| it.contains("free disk space"))
    );
    fleet.add_broker(CAPACITY, 100);
    fleet.run(60);
    let state = fleet.intent(IntentKind::Drain).map(|it| it.state);
    assert_eq!(state, Some(IntentState::Done));
}

#[test]
fn a_rule_that_no_broker_meets_names_the_label() {
    for mode in [GroupMode::Replicated, GroupMode::Assignment] {
        let mut fleet = brokers(6);
        let rules = Rules::default();
        let group = fleet.add_group(
            GroupOptions {
                is_elastic: false,
                mode,
                rules,
            },
            &[requests(1); 6],
        );
        let rules = Rules {
            require: vec!["tier=ssd".to_owned()],
            ..Rules::default()
        };
        fleet.apply(Command::UpdateGroup(GroupChange::of_rules(group, rules)));
        fleet.run(30);
        let intent = assert_blocked(&fleet, IntentKind::Rules, "tier=ssd");
        let remedy = intent.remedy.expect("a remedy");
        assert!(
            remedy.contains("tier=ssd") && !remedy.contains("--replicas"),
            "{remedy}"
        );
    }
}

#[test]
fn the_lower_bound_omits_the_replicas_of_a_dead_broker() {
    let mut fleet = brokers(3);
    fleet.add_group(GroupOptions::default(), &[log_load(0, 500 * MB); 12]);
    fleet.machine(FIRST).process = Process::Dead;
    fleet.run(60);
    let summary = fleet.sample().summary();
    assert_eq!(summary.peak_permille, 600);
    assert!(
        (599..=600).contains(&summary.lower_bound_permille),
        "{summary:?}"
    );
}

#[test]
fn no_shard_moves_onto_two_brokers_with_one_address() {
    for load in [log_load(0, 0), log_load(0, 200 * MB)] {
        let mut fleet = brokers(4);
        fleet.balances_counts = true;
        fleet.add_group(GroupOptions::default(), &[load; 24]);
        let taken = fleet.broker(FIRST).addresses.clone();
        let twin = fleet
            .add_broker_with(CAPACITY, |it| it.addresses = taken)
            .node;
        fleet.run(120);
        fleet.drain(BrokerId(2), true);
        fleet.run(120);
        let on_both = |shard: &&Shard| shard.slot(FIRST).and(shard.slot(twin)).is_some();
        let shards = fleet.state.shards(GroupId(1));
        assert_eq!(shards.iter().filter(on_both).count(), 0);
        assert_eq!(replicas(&fleet)[1], 0);
    }
}

#[test]
fn copies_are_budgeted_in_bytes() {
    for (enabled, is_drain) in [(true, true), (true, false), (false, false)] {
        let mut fleet = settled(&[log_load(0, 100 * MB); 100]);
        fleet.change_settings(LoadSettingsChange {
            enabled: Some(enabled),
            node_in_bytes: Some(250 * MB),
            ..LoadSettingsChange::default()
        });
        let added = fleet.add_broker(CAPACITY, 100).node;
        fleet.drain(FIRST, is_drain);
        let most = (0..120).map(|_| {
            fleet.run(1);
            fleet
                .state
                .running()
                .filter(|it| it.to == Some(added))
                .count()
        });
        // The limit by count is four.
        assert_eq!(most.max(), Some(2));
        assert!(replicas(&fleet)[6] >= 33, "{:?}", replicas(&fleet));
        assert_eq!(fleet.state.active_plan(CLUSTER), None);
    }
}

#[test]
fn a_drain_is_done_only_when_the_next_owners_may_work() {
    let mut fleet = brokers(3);
    let (mode, rules) = (GroupMode::Assignment, Rules::default());
    fleet.add_group(
        GroupOptions {
            is_elastic: false,
            mode,
            rules,
        },
        &[requests(1); 6],
    );
    fleet.drain(FIRST, true);
    let (node, after) = (fleet.session(FIRST).node, None);
    fleet.apply(Command::ElectBatch { node, after });
    let state = |fleet: &Fleet| fleet.intent(IntentKind::Drain).map(|it| it.state);
    assert_eq!(state(&fleet), Some(IntentState::Progressing));
    fleet.run(1);
    assert_eq!(state(&fleet), Some(IntentState::Done));
}

#[test]
fn a_simulation_by_counts_covers_groups_with_rules_and_assignment_groups() {
    let mut fleet = brokers(6);
    let rules = Rules {
        forbid: vec!["zone=z".to_owned()],
        ..Rules::default()
    };
    for mode in [GroupMode::Replicated, GroupMode::Assignment] {
        let rules = rules.clone();
        fleet.add_group(
            GroupOptions {
                is_elastic: false,
                mode,
                rules,
            },
            &[requests(1); 30],
        );
    }
    let simulator = Simulator::new(&fleet.state, CLUSTER, Domain::Rack, fleet.now);
    let prediction = simulator
        .expect("it exists")
        .run(&[WhatIf::LoseNode(FIRST)]);
    let forecast = prediction.expect("a known broker");
    let predicted: Vec<u32> = forecast.loads.iter().map(|it| it.replicas).collect();
    assert_eq!(predicted, [0, 21, 21, 36, 21, 21]);
    assert_eq!(forecast.plan.copies(), 15);
    assert_eq!(
        (forecast.plan.blocked, forecast.failover_load.leaderless),
        (Vec::new(), 0)
    );
}

#[test]
fn a_plan_by_counts_that_was_held_to_the_budget_can_be_reverted() {
    let mut fleet = settled(&[log_load(0, 100 * MB); 60]);
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(false),
        node_in_bytes: Some(150 * MB),
        ..LoadSettingsChange::default()
    });
    fleet.add_broker(CAPACITY, 100);
    for _ in 0..60 {
        fleet.run(1);
        assert!(fleet.state.running().count() <= 1, "over the budget");
    }
    let (cluster, balance) = (CLUSTER, Balance::Manual);
    fleet.apply(Command::SetBalance { cluster, balance });
    let plan = fleet.state.operators().find_map(|it| it.plan);
    let reverse = scheduler::revert(&fleet.state, plan.expect("a plan")).expect("moves");
    assert_eq!((reverse.lower_bound, fleet.copies()), (20, 20));
}

#[test]
fn an_approved_plan_is_blocked_while_its_target_is_silent() {
    let mut fleet = settled(&[log_load(0, 200 * MB); 24]);
    let (cluster, balance) = (CLUSTER, Balance::Manual);
    fleet.apply(Command::SetBalance { cluster, balance });
    let added = fleet.add_broker(CAPACITY, 100).node;
    fleet.run(30);
    let (plan, effect) = fleet.sample().manual_plan().expect("fresh reports");
    let (plan, is_automatic) = (plan.expect("a plan"), false);
    let stored = Command::StoreLoadPlan(Box::new(LoadPlan {
        plan,
        effect,
        is_automatic,
    }));
    let Reply::Plan(plan) = fleet.apply(stored) else {
        panic!("refused")
    };
    fleet.machine(added).sends_reports = false;
    fleet.run(30);
    fleet.apply(Command::ApprovePlan { plan });
    fleet.run(30);
    assert_blocked(
        &fleet,
        IntentKind::Rebalance,
        "broker 7 sends no load reports",
    );
    fleet.machine(added).sends_reports = true;
    fleet.run(30);
    assert_eq!(
        (fleet.copies(), fleet.state.active_plan(CLUSTER)),
        (4, None)
    );
}

#[test]
fn a_broker_that_stays_empty_during_a_maintenance_has_a_status() {
    let mut fleet = Fleet::new(0);
    fleet.balances_counts = true;
    let [node, ..] = [(); 3].map(|()| fleet.add_broker(CAPACITY, 100));
    fleet.add_group(GroupOptions::default(), &[ShardLoad::default(); 8]);
    fleet.apply(Command::Maintenance {
        node,
        until: Some(120_000),
    });
    fleet.add_broker(CAPACITY, 100);
    fleet.run(60);
    let reason = fleet
        .intent(IntentKind::Rebalance)
        .and_then(|intent| intent.reason);
    assert_eq!(
        reason.as_deref(),
        Some("no replicas are rebalanced while broker 1 is in maintenance")
    );
    fleet.run(120);
    assert_eq!(fleet.counts(|counts| counts.replicas), [4, 8, 8, 4]);
    assert!(
        fleet
            .intents()
            .iter()
            .all(|intent| intent.state == IntentState::Done)
    );
}

#[test]
fn a_resumed_copy_that_ends_before_its_first_report_counts_only_its_rest() {
    const SIZE: u64 = 100 * MB;
    let mut fleet = brokers(6);
    fleet.add_group(GroupOptions::default(), &[log_load(0, SIZE); 12]);
    fleet.run(60);
    fleet.copy_seconds = 4;
    fleet.change_limits(|limits| limits.cluster = 1);
    fleet.drain(FIRST, true);
    fleet.run(1);
    let first = fleet.state.running().next().expect("a move").clone();
    let report = |fleet: &Fleet, copies: &[(ShardId, CopyProgress)]| {
        for node in (1..=6).map(BrokerId) {
            let own = copies.iter().filter(|_| Some(node) == first.to);
            let report = ShardReport {
                sequence: fleet.now,
                revision: fleet.state.revision(),
                shards: Some(Default::default()),
                copies: Some(own.copied().collect()),
            };
            assert_eq!(
                fleet.core.record_shards(fleet.session(node), report),
                Ok(Ok(true))
            );
        }
    };
    let progress = CopyProgress {
        copied_bytes: SIZE * 9 / 10,
        total_bytes: SIZE,
        write_rate: None,
    };
    report(&fleet, &[(first.shard, progress)]);
    fleet.run(1);
    report(&fleet, &[]);
    fleet.apply(Command::CancelOperator {
        operator: first.id,
        reason: String::new(),
    });
    let has_moved = (0..60).any(|_| {
        fleet.run(1);
        fleet
            .state
            .shard(first.shard)
            .expect("a shard")
            .slot(FIRST)
            .is_none()
    });
    assert!(has_moved);
    let moves = fleet
        .state
        .operators()
        .filter(|operator| operator.progress == Progress::Done)
        .count() as u64;
    let copy = fleet
        .intent(IntentKind::Drain)
        .and_then(|intent| intent.copy);
    assert_eq!(copy.expect("a copy").copied_bytes, Some(moves * SIZE));
}
