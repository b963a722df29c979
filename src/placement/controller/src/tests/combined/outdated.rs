//! Replicas of the library that are failing and stay in sync, as after a rollback that has come too late.

use super::*;
use conventions::detail::Detail;
use placement_model::unlogged::health::{ShardReport, ShardState, ShardStatus};

const SECOND: BrokerId = BrokerId(2);
const THIRD: BrokerId = BrokerId(3);

/// Three brokers of the library, of which the first leads all shards, and the id of shard 0.
fn library(shards: usize) -> (Fleet, ShardId) {
    let mut fleet = Fleet::new(0);
    for _ in 0..3 {
        fleet.add_broker_with(CAPACITY, |registration| {
            (registration.compares_logs, registration.seals_shards) = (true, true);
        });
    }
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(false),
        ..LoadSettingsChange::default()
    });
    let assignment = vec![vec![FIRST, SECOND, THIRD]; shards];
    let (policy, options) = (Policy::default(), GroupOptions::default());
    let created = fleet.create_group(
        policy,
        options,
        Some(assignment),
        &vec![requests(1); shards],
    );
    let group = created.expect("a group");
    (fleet, ShardId { group, number: 0 })
}

/// Runs the fleet, with a report from every running broker in each second.
fn run(fleet: &mut Fleet, seconds: u64, is_outdated: impl Fn(ShardId, BrokerId) -> bool) {
    for _ in 0..seconds {
        for node in [FIRST, SECOND, THIRD] {
            if fleet.serves(node) {
                report(fleet, node, |id| is_outdated(id, node));
            }
        }
        fleet.run(1);
    }
}

fn report(fleet: &Fleet, node: BrokerId, is_outdated: impl Fn(ShardId) -> bool) {
    let statuses = fleet.loads.keys().map(|id| {
        let (state, detail) = if is_outdated(*id) {
            (ShardState::Failing, "the program is too old")
        } else {
            (ShardState::Ready, "")
        };
        let status = ShardStatus {
            leader_epoch: fleet.state.shard(*id).expect("a shard").leader_epoch,
            state,
            detail: Detail::parse(detail),
            needs_administrator: false,
            stopping_ms: 0,
            restarts: 0,
        };
        (*id, status)
    });
    let report = ShardReport {
        sequence: fleet.now,
        revision: fleet.state.revision(),
        shards: Some(statuses.collect()),
        copies: None,
    };
    let recorded = fleet.core.record_shards(fleet.session(node), report);
    assert_eq!(recorded, Ok(Ok(true)));
}

/// Fails the test as soon as one of the `outdated` brokers leads the shard.
fn forbid(fleet: &mut Fleet, id: ShardId, outdated: &'static [BrokerId]) {
    fleet.check = Box::new(move |state: &State| {
        let shard = state.shard(id).expect("a shard");
        assert!(outdated.iter().all(|node| !shard.is_led_by(*node)));
    });
}

#[test]
fn failover_passes_over_an_outdated_replica() {
    let (mut fleet, id) = library(1);
    forbid(&mut fleet, id, &[SECOND]);
    run(&mut fleet, 5, |_, node| node == SECOND);
    fleet.machine(FIRST).process = Process::Dead;
    run(&mut fleet, 10, |_, node| node == SECOND);
    assert_eq!(leaders(&fleet), [0, 0, 1]);
}

#[test]
fn drain_leaves_only_the_shard_that_no_other_replica_could_lead() {
    let (mut fleet, id) = library(2);
    forbid(&mut fleet, id, &[SECOND, THIRD]);
    let is_outdated = |shard: ShardId, node: BrokerId| shard == id && node != FIRST;
    run(&mut fleet, 5, is_outdated);
    fleet.drain(FIRST, true);
    run(&mut fleet, 10, is_outdated);
    assert_eq!(leaders(&fleet)[0], 1);
}

#[test]
fn rebalancing_passes_over_outdated_replicas() {
    let (mut fleet, _) = library(6);
    fleet.check = Box::new(|state: &State| {
        let mut shards = state.walk(CLUSTER, None);
        assert!(shards.all(|(_, shard)| !shard.is_led_by(SECOND)));
    });
    fleet.balances_counts = true;
    run(&mut fleet, 60, |_, node| node == SECOND);
    assert!(leaders(&fleet)[2] >= 2, "{:?}", leaders(&fleet));
}

#[test]
fn shard_leaves_an_outdated_leader_without_a_pause_however_often_it_gets_one() {
    let (mut fleet, shard) = library(1);
    run(&mut fleet, 5, |_, node| node != FIRST);
    for to in [SECOND, THIRD, SECOND, THIRD] {
        let readiness = fleet.core.readiness(CLUSTER).expect("it leads");
        let current = fleet.state.shard(shard).expect("a shard");
        let refusal =
            |node| controller::health::failing_successor(&readiness, shard, current, node);
        assert!(refusal(to).is_some() && refusal(FIRST).is_none());

        let (to, expected) = (Some(to), None);
        fleet.apply(Command::TransferLeader {
            shard,
            to,
            expected,
        });
        assert_eq!(leaders(&fleet)[0], 0);
        run(&mut fleet, 6, |_, node| node != FIRST);
        assert_eq!(leaders(&fleet), [1, 0, 0]);
    }
}
