//! Clusters for tests.

use crate::*;

/// A healthy cluster with nodes of weight 1, all shards placed by the planner.
pub fn cluster(racks: u32, per_rack: u32, shards: u32, replicas: u32) -> Problem {
    let nodes = (0..racks * per_rack).map(|node| BrokerInput::new(1, node % racks));
    filled(nodes.collect(), shards, replicas)
}

/// Nodes with one group placed on them.
pub fn filled(nodes: Vec<BrokerInput>, shards: u32, replicas: u32) -> Problem {
    let candidate = |node: &BrokerInput| BrokerForGroup {
        node: *node,
        replicas: 0,
        leaders: 0,
    };
    let candidates: Vec<BrokerForGroup> = nodes.iter().map(candidate).collect();
    let racks = Racks::Strict;
    let group = GroupToPlace {
        shards,
        replicas,
        racks,
        seed: 1,
    };
    let placed = place(&candidates, group).unwrap();
    let mut problem = Problem {
        nodes,
        groups: vec![GroupInput { replicas, racks }],
        ..Problem::default()
    };
    for nodes in placed.chunks(replicas as usize) {
        push(&mut problem, nodes, Some(nodes[0]));
    }
    problem
}

/// Adds a shard of group 0 with all replicas in sync.
pub fn push(problem: &mut Problem, nodes: &[u32], leader: Option<u32>) {
    let replica = |node: &u32| Replica {
        node: *node,
        in_sync: true,
    };
    let replicas: Vec<Replica> = nodes.iter().map(replica).collect();
    problem.shards.push(ShardInput {
        replicas: &replicas,
        leader,
        group: 0,
        hold: Hold::Free,
    });
}

/// Plans, applies the plan, and asserts that a second plan is empty.
pub fn settled(problem: &Problem) -> (Solution, Problem) {
    let plan = plan(problem).unwrap();
    let after = plan.apply(problem).unwrap();
    let again = crate::plan(&after).unwrap();
    assert_eq!(again.moves, [], "a second plan finds more to do");
    (plan, after)
}

/// Applies `events` to a problem and plans for the result.
pub(super) fn forecast(problem: &Problem, events: &[Event]) -> Result<Forecast, Invalid> {
    let mut changed = problem.clone();
    for event in events {
        changed.happen(*event)?;
    }
    let plan = plan(&changed)?;
    let done = plan
        .apply(&changed)
        .expect("a plan fits the problem that it was made for");
    Ok(Forecast {
        loads: loads(&done),
        failover_load: failover_load(&done),
        plan,
    })
}
