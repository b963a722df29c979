//! Forecasts, the tolerance, and shards that are held.

use super::fixture::*;
use crate::*;

#[test]
fn forecast_predicts_moves_and_loads() {
    let problem = cluster(3, 4, 1200, 3);
    let lost = forecast(&problem, &[Event::LoseNode(5)]).unwrap();
    assert_eq!(lost.plan.copies(), 300);
    assert_eq!(lost.plan.copies(), lost.plan.lower_bound);
    assert_eq!(lost.loads[5], ForecastCounts::default());
    assert!(
        lost.failover_load.thousandths < 1200,
        "{:?}",
        lost.failover_load
    );
    let rack = forecast(&problem, &[Event::LoseRack(1)]).unwrap();
    assert_eq!(rack.plan.after.crowded, 0);
    // The last replica may need another to make room first.
    assert!((1200..=1201).contains(&rack.plan.copies()));
    let grown = forecast(&problem, &[Event::AddNode(BrokerInput::new(1, 0))]).unwrap();
    assert_eq!(grown.loads[12].replicas, 240);
    let weigh = Event::Weigh { node: 0, weight: 2 };
    let heavier = forecast(&problem, &[weigh]).unwrap();
    assert_eq!(heavier.loads[0].replicas, 480);
}

#[test]
fn imbalance_within_tolerance_is_ignored() {
    let mut problem = cluster(3, 1, 1000, 3);
    problem.nodes.push(BrokerInput::new(1, 0));
    let (_, mut even) = settled(&problem);
    // Half a percent more weight for a node would move a few replicas.
    for node in &mut even.nodes {
        node.weight = 1000;
    }
    even.nodes[0].weight = 1005;
    assert_eq!(plan(&even).unwrap().copies(), 0);
    even.tuning.tolerance = 0;
    assert!(plan(&even).unwrap().copies() > 0);
}

#[test]
fn cooling_shard_is_only_repaired_and_busy_shard_is_untouched() {
    for (hold, drained) in [(Hold::Cooling, true), (Hold::Busy, false)] {
        let mut problem = cluster(3, 2, 30, 3);
        let mut shards = Shards::default();
        for shard in problem.shards.iter() {
            shards.push(ShardInput { hold, ..shard });
        }
        problem.shards = shards;
        problem.nodes.push(BrokerInput::new(1, 0));
        assert_eq!(plan(&problem).unwrap().moves, []);
        problem.nodes[0].leaves = true;
        assert_eq!(plan(&problem).unwrap().copies() > 0, drained);
    }
}
