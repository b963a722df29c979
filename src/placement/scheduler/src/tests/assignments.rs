//! Assignment groups: failover, handovers and balancing by counts.

use super::fixture::{CLUSTER, Fixture, key};
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;

fn new_group(replicas: u8, shards: u32) -> Command {
    let group = NewGroup {
        cluster: CLUSTER,
        name: "jobs".to_owned(),
        policy: Policy {
            replicas,
            min_isr: 1,
            ..Policy::default()
        },
        shards,
        assignment: None,
        ..NewGroup::default()
    };
    let mode = GroupMode::Assignment;
    Command::CreateGroup(NewGroup {
        options: GroupOptions {
            mode,
            ..GroupOptions::default()
        },
        ..group
    })
}

const JOBS: GroupId = GroupId(1);

fn with_jobs(nodes: u32, shards: u32) -> Fixture {
    let mut fixture = Fixture::new(nodes);
    fixture.done(new_group(1, shards));
    fixture
}

/// The number of shards that each of the brokers `1..=nodes` may work on.
fn owned(fixture: &Fixture, nodes: u32) -> Vec<usize> {
    let owners = || {
        fixture
            .state
            .shards(JOBS)
            .iter()
            .filter_map(Shard::acting_leader)
    };
    (1..=nodes)
        .map(|node| owners().filter(|it| it.node.0 == node).count())
        .collect()
}

/// Runs one pass of the checkers, in which no broker confirms a handover.
fn pass(fixture: &mut Fixture) {
    for command in checkers(&fixture.state, &Observations::default(), fixture.now) {
        fixture.apply(command);
    }
}

#[test]
fn the_pass_after_a_fence_gives_every_shard_a_new_owner() {
    let mut fixture = with_jobs(3, 900);
    let before = fixture.state.shards(JOBS).to_vec();
    fixture.done(Command::FenceBroker(fixture.session(1)));
    pass(&mut fixture);
    assert_eq!(owned(&fixture, 3), [0, 450, 450]);
    for (old, new) in before.iter().zip(fixture.state.shards(JOBS)) {
        assert_eq!(
            new.leader_epoch > old.leader_epoch,
            old.is_led_by(BrokerId(1))
        );
    }
    assert_eq!(fixture.state.unhealthy_shards().len(), 0);
}

#[test]
fn a_drain_waits_until_the_old_owner_has_stopped() {
    let mut fixture = with_jobs(3, 6);
    fixture.done(Command::Drain {
        node: key(1),
        on: true,
    });
    (0..3).for_each(|_| pass(&mut fixture));
    assert_eq!(owned(&fixture, 3), [0, 2, 2]);
    fixture.settle(5);
    assert_eq!(owned(&fixture, 3), [0, 3, 3]);
    assert_eq!(fixture.state.operators().count(), 0);
}

#[test]
fn the_last_broker_keeps_its_shards_on_a_drain_and_any_new_one_takes_them_after_a_fence() {
    let mut fixture = with_jobs(1, 4);
    fixture.done(Command::Drain {
        node: key(1),
        on: true,
    });
    fixture.settle(5);
    assert_eq!(owned(&fixture, 1), [4]);
    fixture.done(Command::FenceBroker(fixture.session(1)));
    fixture.settle(5);
    assert_eq!(fixture.state.leaderless().len(), 4);
    fixture.start(2, "b");
    pass(&mut fixture);
    assert_eq!(owned(&fixture, 2), [0, 4]);
}

#[test]
fn a_new_broker_gets_its_share_by_transfers() {
    let mut fixture = with_jobs(2, 12);
    fixture.start(3, "c");
    let inputs = scheduler::planner_inputs(&fixture.state, CLUSTER, fixture.now);
    let plan = inputs
        .iter()
        .find_map(PlannerInput::rebalance)
        .expect("a plan");
    assert_eq!((plan.moves.len(), plan.lower_bound), (4, 0));
    fixture.done(Command::Rebalance(plan));
    fixture.settle(10);
    assert_eq!(owned(&fixture, 3), [4, 4, 4]);
}

#[test]
fn replicas_and_replica_moves_are_refused() {
    let mut fixture = Fixture::new(3);
    assert!(
        fixture
            .refused(new_group(3, 1))
            .to_string()
            .contains("one owner")
    );
    fixture.done(new_group(1, 1));
    let update = Command::UpdateGroup(GroupChange {
        group: JOBS,
        policy: Some(Policy::default()),
        ..GroupChange::default()
    });
    assert!(fixture.refused(update).to_string().contains("one owner"));
    let shard = ShardId {
        group: JOBS,
        number: 0,
    };
    let from = fixture.shard(shard).preferred;
    let request = MoveRequest {
        shard,
        expected: fixture.shard(shard).shard_epoch,
        kind: Kind::Manual,
        from: Some(from),
        to: Some(BrokerId(from.0 % 3 + 1)),
        plan: None,
    };
    let rejection = fixture.refused(Command::StartMove(request));
    assert!(rejection.to_string().contains("transfer it instead"));
}
