//! Plans computed from the state can be executed on it.

use super::fixture::{CLUSTER, Fixture, key};
use placement_model::entity::*;
use placement_model::unlogged::what_if::WhatIf;
use placement_model::*;
use planner::{self, Hold};
use scheduler::*;

fn input(fixture: &Fixture) -> PlannerInput {
    PlannerInput::new(&fixture.state, CLUSTER, Domain::Rack, fixture.now).unwrap()
}

fn replicas(fixture: &Fixture) -> Vec<u32> {
    let nodes = fixture.state.brokers(CLUSTER);
    nodes
        .map(|node| fixture.state.broker_counts(key(node.id.0)).replicas)
        .collect()
}

/// The shard's leader reports that all replicas have caught up.
pub fn catch_up(fixture: &mut Fixture, id: ShardId) {
    let shard = fixture.shard(id).clone();
    let leader = shard.leader.unwrap();
    for replica in shard.learners() {
        fixture.done(Command::ReportReplica(ReplicaReport {
            leader: fixture.session(leader.node.0),
            shard: id,
            leader_epoch: shard.leader_epoch,
            replica,
            replica_epoch: fixture.session(replica.0).epoch,
        }));
    }
    let replicas: Vec<u32> = shard.slots().iter().map(|slot| slot.node.0).collect();
    fixture.report(id, &replicas);
}

#[test]
fn a_new_group_is_even_and_needs_no_plan() {
    let mut fixture = Fixture::new(6);
    fixture.group("orders", 40, Policy::default());
    assert_eq!(replicas(&fixture), [20; 6]);
    let input = input(&fixture);
    assert_eq!(planner::plan(&input.problem).unwrap().copies(), 0);
}

#[test]
fn a_new_node_gets_its_share_by_an_approved_plan() {
    let mut fixture = Fixture::new(6);
    let group = fixture.group("orders", 70, Policy::default());
    let (cluster, balance) = (CLUSTER, Balance::Manual);
    fixture.done(Command::SetBalance { cluster, balance });
    fixture.start(7, "a");
    let input = input(&fixture);
    let plan = planner::plan(&input.problem).unwrap();
    assert_eq!((plan.copies(), plan.lower_bound), (23, 23));
    let proposal = input.proposal(&plan).unwrap();
    assert_eq!(proposal.moves.len(), plan.moves.len());
    let Reply::Plan(id) = fixture.done(Command::StorePlan(proposal)) else {
        panic!("a plan is stored");
    };
    fixture.done(Command::ApprovePlan { plan: id });
    for _ in 0..200 {
        fixture.settle(10);
        if fixture.state.plan(id).unwrap().state == PlanState::Done {
            break;
        }
        for number in 0..70 {
            catch_up(&mut fixture, ShardId { group, number });
        }
    }
    assert_eq!(fixture.state.plan(id).unwrap().state, PlanState::Done);
    assert_eq!(replicas(&fixture)[6], 23);
    let back = scheduler::revert(&fixture.state, id).unwrap();
    assert_eq!(back.lower_bound, 23);
    let stays = |step: &Move| matches!(step, Move::Replica { from, .. } if *from != BrokerId(7));
    assert!(!back.moves.iter().any(stays));
    fixture.done(Command::StorePlan(back));
    assert!(scheduler::revert(&fixture.state, PlanId(9)).is_err());
    assert_eq!(
        planner::plan(&self::input(&fixture).problem)
            .unwrap()
            .copies(),
        0
    );
}

#[test]
fn leader_moves_are_throttled_and_revertible() {
    let mut fixture = Fixture::new(3);
    let group = fixture.group("orders", 100, Policy::default());
    let (cluster, balance) = (CLUSTER, Balance::Manual);
    fixture.done(Command::SetBalance { cluster, balance });
    let leaders = |fixture: &Fixture| -> Vec<BrokerId> {
        let shards = fixture.state.shards(group).iter();
        shards.map(|shard| shard.leader.unwrap().node).collect()
    };
    let before = leaders(&fixture);
    let moves = (0..).zip(&before).map(|(number, leader)| Move::Leader {
        shard: ShardId { group, number },
        to: BrokerId(leader.0 % 3 + 1),
    });
    let run_to_completion = |fixture: &mut Fixture, plan: NewPlan| {
        let Reply::Plan(plan) = fixture.done(Command::StorePlan(plan)) else {
            panic!("a plan is stored");
        };
        fixture.done(Command::ApprovePlan { plan });
        fixture.done(Command::AdvancePlan { plan });
        let under_way = fixture.state.shards(group).iter();
        let under_way = under_way.filter(|shard| shard.handover.is_some()).count();
        fixture.settle(20);
        assert_eq!(fixture.state.plan(plan).unwrap().state, PlanState::Done);
        (plan, under_way)
    };
    let plan = NewPlan {
        cluster,
        base: fixture.state.cluster(cluster).unwrap().layout,
        moves: moves.collect(),
        lower_bound: 0,
    };
    let (plan, under_way) = run_to_completion(&mut fixture, plan);
    assert_eq!(under_way, 64);
    assert!(
        leaders(&fixture)
            .iter()
            .zip(&before)
            .all(|(now, then)| now != then)
    );
    let back = scheduler::revert(&fixture.state, plan).unwrap();
    run_to_completion(&mut fixture, back);
    assert_eq!(leaders(&fixture), before);
}

#[test]
fn group_with_another_spread_counts_only_as_load() {
    let mut fixture = Fixture::new(6);
    fixture.group("orders", 4, Policy::default());
    let spread = Domain::Zone;
    fixture.group(
        "audit",
        2,
        Policy {
            spread,
            ..Policy::default()
        },
    );
    let input = input(&fixture);
    let holds = input.problem.shards.iter().map(|shard| shard.hold);
    let free = [Hold::Free; 4].into_iter();
    assert!(holds.eq(free.chain([Hold::Busy; 2])));
    let missing = PlannerInput::new(&fixture.state, ClusterId(9), Domain::Rack, 0);
    assert!(missing.is_none());
}

#[test]
fn simulate_predicts_events_and_rejects_invalid_ones() {
    let mut fixture = Fixture::new(6);
    fixture.group("orders", 60, Policy::default());
    let simulate = |events: &[WhatIf]| {
        let simulator =
            scheduler::Simulator::new(&fixture.state, CLUSTER, Domain::Rack, fixture.now);
        simulator.unwrap().run(events)
    };
    let lost = simulate(&[WhatIf::LoseNode(BrokerId(2))]).unwrap();
    assert_eq!((lost.plan.copies(), lost.loads[1].replicas), (30, 0));
    let rack = simulate(&[WhatIf::LoseDomain("b".to_owned())]).unwrap();
    assert_eq!((rack.loads[1].replicas, rack.loads[4].replicas), (0, 0));
    let added = |label: &str, weight| {
        let label = label.to_owned();
        WhatIf::AddNode { label, weight }
    };
    let grown = simulate(&[added("a", 100), added("b", 100), added("c", 100)]).unwrap();
    assert_eq!((grown.plan.copies(), grown.loads[8].replicas), (60, 20));
    assert_eq!(
        simulate(&[WhatIf::LoseDomain("z".to_owned())]).err(),
        Some(Rejection::Invalid(r#"no broker is in rack "z""#.to_owned()))
    );
    for invalid in [
        WhatIf::LoseNode(BrokerId(9)),
        WhatIf::LoseDomain(String::new()),
        added("a", 0),
    ] {
        assert!(simulate(&[invalid]).is_err());
    }
}
