//! The candidate brokers for owning unreplicated keys, as input to the planner's ownership hashing.

use placement_model::State;
use placement_model::constraints::racks;
use placement_model::entity::*;
use planner::Owner;

/// The brokers that may own keys, which are those that may lead, by id. Empty if the cluster does not exist.
pub fn owners(state: &State, cluster: ClusterId) -> Vec<Owner> {
    let able = state.brokers(cluster).filter(|node| node.may_lead());
    let mut nodes: Vec<&Broker> = able.collect();
    let is_reachable = |broker: &&Broker| broker.symptom() != Some(Symptom::Unreachable);
    if nodes.iter().any(is_reachable) {
        nodes.retain(is_reachable);
    }
    let placed = nodes.iter().zip(racks(&nodes, Domain::Rack));
    let owners = placed.map(|(node, rack)| Owner {
        id: node.id.0,
        weight: node.weight,
        rack,
    });
    owners.collect()
}
