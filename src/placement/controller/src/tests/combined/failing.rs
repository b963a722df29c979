//! Shards that their brokers report as failing or starting.

use super::*;
use placement_model::unlogged::health::ShardState;

/// Runs the fleet, with a report from every broker in each second.
fn run(fleet: &mut Fleet, seconds: u64, state: impl Fn(ShardId, BrokerId) -> ShardState) {
    for _ in 0..seconds {
        fleet.report_shards(|id, broker| (state(id, broker), 0));
        fleet.run(1);
    }
}

fn failing_if(fails: bool) -> ShardState {
    if fails {
        ShardState::Failing
    } else {
        ShardState::Ready
    }
}

/// Twelve assignment shards, balanced by load or by counts.
fn workers(by_load: bool) -> Fleet {
    let mut fleet = brokers(6);
    fleet.balances_counts = true;
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(by_load),
        ..LoadSettingsChange::default()
    });
    let options = GroupOptions {
        mode: GroupMode::Assignment,
        ..GroupOptions::default()
    };
    fleet.add_group(options, &[requests(100); 12]);
    fleet.run(120);
    fleet.moved.clear();
    fleet
}

#[test]
fn shard_that_fails_everywhere_backs_off_and_moves_no_other() {
    for by_load in [false, true] {
        let mut fleet = workers(by_load);
        run(&mut fleet, 1_800, |id, _| failing_if(id.number == 0));
        assert!(
            fleet.moved.iter().all(|it| it.shard.number == 0),
            "{:?}",
            fleet.moved
        );
        assert!((6..16).contains(&fleet.moved.len()), "{:?}", fleet.moved);
        let readiness = fleet.core.readiness(CLUSTER).unwrap();
        assert_eq!(readiness.shards(ShardState::Failing).count(), 1);
    }
}

#[test]
fn copy_that_is_reported_outlasts_the_operator_timeout() {
    let mut fleet = settled(&[requests(100); 12]);
    fleet.change_limits(|limits| limits.operator_timeout = 30_000);
    fleet.copy_seconds = 100;
    fleet.drain(FIRST, true);
    run(&mut fleet, 60, |_, _| ShardState::Starting);
    fleet.elect_new_center_leader();
    fleet.run(1);
    run(&mut fleet, 60, |_, _| ShardState::Starting);
    assert!(fleet.copies() > 0);
    assert!(
        fleet.state.operators().all(
            |it| it.progress == Progress::Done || fleet.state.operator_of(it.shard) == Some(it)
        )
    );
}

#[test]
fn report_that_is_not_repeated_is_no_evidence() {
    let mut fleet = workers(false);
    run(&mut fleet, 1, |_, _| ShardState::Ready);
    assert_eq!(fleet.core.readiness(CLUSTER).unwrap().unready, []);
    fleet.run(15);
    assert_eq!(fleet.core.readiness(CLUSTER).unwrap().unready.len(), 12);
}

#[test]
fn replicas_on_a_failed_disk_are_replaced_unless_the_shard_fails_everywhere() {
    let mut fleet = brokers(6);
    fleet.add_group(GroupOptions::default(), &[requests(10); 24]);
    fleet.run(120);
    fleet.apply(Command::SetBalance {
        cluster: CLUSTER,
        balance: Balance::Manual,
    });
    fleet.change_limits(|limits| limits.replace_after = 60_000);
    let shard = |fleet: &Fleet, id| fleet.state.shard(id).expect("a shard").clone();
    let is_hosted = |fleet: &Fleet, id| shard(fleet, id).slot(FIRST).is_some();
    let follows = |id: &ShardId| is_hosted(&fleet, *id) && !shard(&fleet, *id).is_led_by(FIRST);
    let broken: Vec<ShardId> = fleet
        .loads
        .keys()
        .copied()
        .filter(follows)
        .take(4)
        .collect();
    for id in broken.iter().copied() {
        let current = shard(&fleet, id);
        let others = current.isr().filter(|node| *node != FIRST);
        let report = IsrReport {
            leader: fleet.session(current.leader.expect("a leader").node),
            shard: id,
            leader_epoch: current.leader_epoch,
            shard_epoch: current.shard_epoch,
            isr: others
                .map(|node| (node, fleet.broker(node).epoch))
                .collect(),
        };
        fleet.apply(Command::ReportIsr(report));
        fleet.lagging.insert((id, FIRST));
    }
    let state = |id, node| failing_if(id == broken[0] || node == FIRST && broken.contains(&id));
    run(&mut fleet, 55, state);
    assert_eq!(fleet.copies(), 0);
    let cordon = |fleet: &mut Fleet, on| {
        for id in 2..=6 {
            let node = fleet.session(BrokerId(id)).node;
            fleet.apply(Command::Cordon { node, on });
        }
    };
    cordon(&mut fleet, true);
    run(&mut fleet, 10, state);
    let repair = fleet
        .intent(placement_model::unlogged::intents::IntentKind::Repair)
        .expect("a repair");
    assert!(
        repair
            .remedy
            .is_some_and(|remedy| remedy.contains("uncordon"))
    );
    cordon(&mut fleet, false);
    run(&mut fleet, 60, state);
    let hosted: Vec<bool> = broken.iter().map(|id| is_hosted(&fleet, *id)).collect();
    assert_eq!(hosted, [true, false, false, false]);
    assert_eq!(fleet.copies(), 3);
}

#[test]
fn followers_that_cannot_store_records_do_not_make_their_leader_suspect() {
    let mut fleet = Fleet::new(0);
    for _ in 0..3 {
        fleet.add_broker_with(CAPACITY, |registration| {
            (registration.compares_logs, registration.seals_shards) = (true, true);
        });
    }
    let assignment = vec![Vec::from_iter((1..=3).map(BrokerId)); 4];
    let (policy, options) = (Policy::default(), GroupOptions::default());
    let created = fleet.create_group(policy, options, Some(assignment), &[requests(1); 4]);
    created.expect("a group");
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(false),
        ..LoadSettingsChange::default()
    });
    fleet.run(5);
    for id in Vec::from_iter(fleet.loads.keys().copied()) {
        fleet.broken.extend([(id, BrokerId(2)), (id, BrokerId(3))]);
    }
    fleet.run(60);
    assert_eq!(fleet.counts(|counts| counts.in_sync), [4, 0, 0]);
    assert_eq!(fleet.broker(FIRST).symptom(), None);
    assert_eq!(leaders(&fleet), [4, 0, 0]);
}

#[test]
fn a_broker_that_is_down_is_explained_as_down() {
    let mut fleet = brokers(3);
    let group = fleet.add_group(GroupOptions::default(), &[requests(1)]);
    fleet.machine(FIRST).process = Process::Dead;
    fleet.run(10);
    let explained = scheduler::explain(&fleet.state, ShardId { group, number: 0 });
    let reason = explained.expect("a shard").nodes.remove(0);
    assert_eq!(reason.cannot_lead, Some(Constraint::NotServing));
    assert!(reason.text.starts_with("is down"), "{reason:?}");
}

mod slow {
    use super::*;

    #[test]
    fn rebalancing_gives_no_shard_to_a_broker_on_which_all_fail() {
        for by_load in [false, true] {
            let mut fleet = workers(by_load);
            run(&mut fleet, 1_200, |_, node| failing_if(node == FIRST));
            assert_eq!(leaders(&fleet)[0], 0);
            assert_eq!(fleet.moved.len(), 2, "{:?}", fleet.moved);
            run(&mut fleet, 3_000, |_, _| ShardState::Ready);
            assert_eq!(leaders(&fleet), [2; 6]);
        }
    }
}
