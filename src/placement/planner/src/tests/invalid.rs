//! Invalid, empty and unsatisfiable input gives a clear result and never panics.

use super::fixture::*;
use crate::*;
use std::assert_matches;

#[test]
fn invalid_problems_are_rejected() {
    let good = || cluster(3, 1, 2, 3);
    let refused = |change: fn(&mut Problem)| {
        let mut problem = good();
        change(&mut problem);
        plan(&problem).unwrap_err()
    };
    assert_eq!(plan(&good()).unwrap().blocked, []);
    let (node, weight) = (1, 0);
    assert_eq!(
        refused(|it| it.nodes[1].weight = 0),
        Invalid::Weight { node, weight }
    );
    assert_matches!(
        refused(|it| it.nodes[1].weight = u32::MAX),
        Invalid::Weight { node: 1, .. }
    );
    assert_eq!(
        refused(|it| it.nodes[2].rack = 3),
        Invalid::Rack { node: 2, rack: 3 }
    );
    for replicas in [0, REPLICAS_MAX + 1, u32::MAX] {
        let mut problem = good();
        problem.groups[0].replicas = replicas;
        assert_eq!(
            plan(&problem),
            Err(Invalid::Replicas { group: 0, replicas })
        );
    }
    assert_eq!(
        refused(|it| push(it, &[0, 1, 0], Some(0))),
        Invalid::Duplicate { shard: 2, node: 0 }
    );
    assert_eq!(
        refused(|it| push(it, &[0, 9], Some(0))),
        Invalid::UnknownNode { shard: 2, node: 9 }
    );
    assert_eq!(
        refused(|it| push(it, &[0, 1], Some(2))),
        Invalid::Leader { shard: 2, node: 2 }
    );
    assert_matches!(
        refused(|it| it.groups.clear()),
        Invalid::UnknownGroup { .. }
    );
    assert_matches!(refused(|it| it.nodes.clear()), Invalid::UnknownNode { .. });
}

#[test]
fn empty_problem_gives_empty_plan() {
    assert_eq!(plan(&Problem::default()), Ok(Solution::default()));
    let idle = Problem {
        nodes: vec![BrokerInput::new(1, 0)],
        ..Problem::default()
    };
    assert_eq!(plan(&idle).unwrap().moves, []);
    assert_eq!(failover_load(&Problem::default()), FailoverLoad::default());
}

#[test]
fn too_few_nodes_are_reported_as_blocked() {
    let mut problem = cluster(3, 1, 4, 3);
    problem.groups[0].replicas = 5;
    let (plan, after) = settled(&problem);
    let constraint = Shortage::Nodes {
        wanted: 5,
        nodes: 3,
    };
    let shards = 4;
    assert_eq!(
        plan.blocked,
        [Blocked {
            constraint,
            is_replicated: false,
            shards,
            example: 0
        }]
    );
    assert_eq!(plan.after.missing, 8);
    assert_eq!(after.shards, problem.shards);
}

#[test]
fn exhausted_caps_are_reported_as_blocked() {
    let mut problem = cluster(3, 2, 10, 3);
    problem.nodes[0].live = false;
    problem.nodes[0].leaves = true;
    for node in &mut problem.nodes {
        node.replicas_max = 5;
    }
    let (plan, _) = settled(&problem);
    assert_eq!(plan.blocked.len(), 1);
    assert_eq!(plan.blocked[0].constraint, Shortage::Full);
    assert!(plan.after.missing > 0);
}

#[test]
fn shards_that_lack_only_spread_need_no_repair() {
    let mut problem = cluster(2, 2, 8, 2);
    // Shards that lie on brokers 0 and 1 now share a rack, and the other rack takes nothing.
    problem.nodes[1].rack = 0;
    problem.nodes[3].accepts = false;
    let (plan, _) = settled(&problem);
    assert_eq!(plan.after.missing, 0);
    assert!(
        matches!(
            plan.blocked[..],
            [Blocked {
                is_replicated: true,
                ..
            }]
        ),
        "{:?}",
        plan.blocked
    );
}

#[test]
fn only_replica_on_a_lost_node_is_kept() {
    let mut problem = cluster(3, 2, 10, 1);
    problem.nodes[0].live = false;
    problem.nodes[0].leaves = true;
    let (plan, after) = settled(&problem);
    assert_eq!(plan.blocked[0].constraint, Shortage::NoSource);
    assert_eq!(loads(&after)[0], loads(&problem)[0]);
}

#[test]
fn a_plan_for_another_state_does_not_apply() {
    let mut problem = cluster(3, 2, 10, 3);
    problem.nodes[0].leaves = true;
    let (plan, after) = settled(&problem);
    assert!(!plan.moves.is_empty());
    assert!(plan.apply(&after).is_err());
    assert!(plan.apply(&Problem::default()).is_err());
}

#[test]
fn invalid_events_are_rejected() {
    let problem = cluster(3, 1, 1, 3);
    let refused = |event| forecast(&problem, &[event]).unwrap_err();
    assert_eq!(refused(Event::LoseNode(7)), Invalid::NoNode { node: 7 });
    assert_eq!(refused(Event::LoseRack(7)), Invalid::NoRack { rack: 7 });
    let weigh = |node, weight| Event::Weigh { node, weight };
    assert_eq!(refused(weigh(7, 1)), Invalid::NoNode { node: 7 });
    assert_eq!(refused(weigh(0, 0)), Invalid::Weight { node: 0, weight: 0 });
    assert_eq!(
        refused(Event::AddNode(BrokerInput::new(1, 9))),
        Invalid::Rack { node: 3, rack: 9 }
    );
}
