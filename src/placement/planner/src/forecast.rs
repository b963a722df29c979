//! What-if forecasts for node failures, rack failures, added nodes and weight changes.

use super::failover_load::{FailoverLoad, FailoverSimulator};
use super::plan::Solution;
use super::problem::{BrokerInput, Invalid, Problem};

/// A hypothetical event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A node is lost permanently.
    LoseNode(u32),
    /// All nodes of a rack are lost permanently.
    LoseRack(u32),
    /// A node is added under the next index.
    AddNode(BrokerInput),
    /// The weight of a node changes.
    Weigh {
        node: u32,
        /// The node's new weight.
        weight: u32,
    },
}

/// The load of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForecastCounts {
    /// Replicas hosted.
    pub replicas: u32,
    /// Shards led.
    pub leaders: u32,
}

/// The predicted result of some events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// The plan that responds to the events.
    pub plan: Solution,
    /// The load of each node after the plan.
    pub loads: Vec<ForecastCounts>,
    /// The effect of losing one more node after the plan.
    pub failover_load: FailoverLoad,
}

impl Problem {
    /// Applies an event.
    ///
    /// # Errors
    /// When it names an unknown node or rack. Other invalid input is left to [`Problem::check`].
    pub fn happen(&mut self, event: Event) -> Result<(), Invalid> {
        let lose = |node: &mut BrokerInput| {
            node.live = false;
            node.leaves = true;
        };
        match event {
            Event::LoseNode(node) => lose(self.broker_mut(node)?),
            Event::LoseRack(rack) => {
                let lost = self.nodes.iter_mut().filter(|node| node.rack == rack);
                if lost.map(lose).count() == 0 {
                    return Err(Invalid::NoRack { rack });
                }
            }
            Event::AddNode(node) => self.nodes.push(node),
            Event::Weigh { node, weight } => self.broker_mut(node)?.weight = weight,
        }
        Ok(())
    }

    fn broker_mut(&mut self, node: u32) -> Result<&mut BrokerInput, Invalid> {
        let known = self.nodes.get_mut(node as usize);
        known.ok_or(Invalid::NoNode { node })
    }
}

/// The load of each node. The problem must be valid.
pub fn loads(problem: &Problem) -> Vec<ForecastCounts> {
    let mut loads = vec![ForecastCounts::default(); problem.nodes.len()];
    for shard in problem.shards.iter() {
        for replica in shard.replicas {
            loads[replica.node as usize].replicas += 1;
        }
        if let Some(leader) = shard.leader {
            loads[leader as usize].leaders += 1;
        }
    }
    loads
}

/// The worst immediate effect of losing any one node, if each of its shards fails over to the least loaded in-sync
/// replica. The problem must be valid.
pub fn failover_load(problem: &Problem) -> FailoverLoad {
    let loads = loads(problem);
    let nodes = problem.nodes.iter().zip(&loads);
    let mut losses = FailoverSimulator::new(nodes.map(|(node, load)| {
        let weight = if node.live { node.weight } else { 0 };
        (weight, load.leaders)
    }));
    for shard in problem.shards.iter() {
        let complete = shard.replicas.iter().filter(|replica| replica.in_sync);
        losses.count(shard.leader, complete.map(|replica| replica.node));
    }
    losses.worst()
}
