//! Initial placement of new shards. Checks that the policy can be satisfied; the planner chooses the brokers.

use super::{DomainLimit, FailureDomain};
use crate::entity::*;
use crate::planner::{self, NewGroup, Seat};
use crate::proposal::{planner_node, racks, racks_of};
use crate::reply::Refusal;
use crate::state::{NodeEntry, State};
use std::collections::BTreeMap;

/// Chooses brokers for `count` new shards numbered from `first`, the leader first for each. Deterministic.
///
/// # Errors
/// When the policy cannot be satisfied.
pub fn place(
    state: &State,
    cluster: ClusterId,
    policy: &Policy,
    first: u32,
    count: u32,
) -> Result<Vec<Vec<NodeId>>, Refusal> {
    let node_entries = state.node_entries(cluster);
    let targets: Vec<&NodeEntry> = node_entries
        .filter(|entry| entry.node.may_receive())
        .collect();
    let nodes: Vec<&Node> = targets.iter().map(|entry| &entry.node).collect();
    check_domains(state, cluster, policy, &nodes)?;
    let seats = targets.iter().zip(racks(&nodes, policy.spread));
    let seats = seats.map(|(target, rack)| Seat {
        node: planner_node(&target.node, rack, 0, Millis::MAX),
        replicas: target.tally.replicas,
        leaders: target.tally.leaders,
    });
    let group = NewGroup {
        shards: count,
        replicas: u32::from(policy.replicas),
        racks: racks_of(policy),
        seed: state.revision(),
    };
    let placed = planner::place(&seats.collect::<Vec<_>>(), group)
        .map_err(|rejection| refuse(rejection, group, first))?;
    let shards = placed.chunks(usize::from(policy.replicas.max(1)));
    let ids = shards.map(|shard| shard.iter().map(|at| nodes[*at as usize].id).collect());
    Ok(ids.collect())
}

/// Converts the planner's error, adding the number of the first shard that does not fit.
fn refuse(rejection: planner::Refusal, group: NewGroup, first: u32) -> Refusal {
    match rejection {
        planner::Refusal::Invalid(invalid) => Refusal::Invalid(invalid.to_string()),
        planner::Refusal::Nodes { replicas, nodes } => Refusal::TooFewNodes {
            wanted: replicas,
            eligible: nodes,
        },
        planner::Refusal::Room { lacking, wanted } => {
            let placed = (wanted - lacking) / u64::from(group.replicas);
            let placed = u32::try_from(placed).unwrap_or(u32::MAX);
            Refusal::CapsReached(first.saturating_add(placed))
        }
    }
}

/// Checks that there are enough brokers and, for a strict policy, enough failure domains.
fn check_domains(
    state: &State,
    cluster: ClusterId,
    policy: &Policy,
    nodes: &[&Node],
) -> Result<(), Refusal> {
    let wanted = u32::from(policy.replicas);
    let eligible = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    if eligible < wanted {
        return Err(Refusal::TooFewNodes { wanted, eligible });
    }
    let mut sizes = BTreeMap::new();
    for node in nodes {
        *sizes
            .entry(FailureDomain::of(node, policy.spread))
            .or_insert(0_u32) += 1;
    }
    let DomainLimit {
        domains,
        max_replicas,
    } = DomainLimit::of(state, cluster, policy);
    let possible = sizes.values().map(|size| max_replicas.min(*size)).sum();
    if policy.strictness == Strictness::Strict && possible < wanted {
        return Err(Refusal::TooFewDomains {
            wanted,
            possible,
            domains,
            domain: policy.spread,
        });
    }
    Ok(())
}
