//! Initial placement of new shards. Checks that the policy can be satisfied; the planner chooses the brokers.

use super::{DomainLimit, FailureDomain};
use crate::entity::*;
use crate::planner::{self, Candidate, NewGroup};
use crate::proposal::{planner_node, racks, racks_of};
use crate::reply::Rejection;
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
    options: &GroupOptions,
    first: u32,
    count: u32,
) -> Result<Vec<Vec<NodeId>>, Rejection> {
    let node_entries = state.node_entries(cluster);
    let open: Vec<&NodeEntry> = node_entries
        .filter(|entry| entry.node.may_receive())
        .collect();
    let constraint = |entry: &NodeEntry| state.group_constraint(cluster, options, &entry.node);
    let mut targets = open.clone();
    targets.retain(|entry| constraint(entry).is_none());
    let wanted = usize::from(policy.replicas);
    if targets.len() < wanted
        && let Some((entry, why)) = open.iter().find_map(|it| Some((it, constraint(it)?)))
    {
        let (eligible, node) = (targets.len(), entry.node.id);
        return Err(Rejection::Waiting(format!(
            "not enough brokers for {wanted} replicas: {eligible} eligible; broker {node} {why}"
        )));
    }
    let is_preferred = |entry: &&NodeEntry| options.rules.prefers(&entry.node.labels);
    if options.is_assignment() && targets.iter().any(is_preferred) {
        targets.retain(is_preferred);
    }
    let nodes: Vec<&Node> = targets.iter().map(|entry| &entry.node).collect();
    check_domains(state, cluster, policy, &options.rules, &nodes)?;
    let candidates = targets.iter().zip(racks(&nodes, policy.spread));
    let candidates = candidates.map(|(target, rack)| Candidate {
        node: planner_node(&target.node, rack, 0, Millis::MAX),
        replicas: target.node_load.replicas,
        leaders: target.node_load.leaders,
    });
    let group = NewGroup {
        shards: count,
        replicas: u32::from(policy.replicas),
        racks: racks_of(policy),
        seed: state.revision(),
    };
    let placed = planner::place(&candidates.collect::<Vec<_>>(), group)
        .map_err(|rejection| refuse(rejection, group, first))?;
    let shards = placed.chunks(usize::from(policy.replicas.max(1)));
    let ids = shards.map(|shard| {
        let mut replicas: Vec<&Node> = shard.iter().map(|at| nodes[*at as usize]).collect();
        let leader = replicas
            .iter()
            .position(|node| options.rules.prefers(&node.labels));
        replicas.swap(0, leader.unwrap_or(0));
        replicas.iter().map(|node| node.id).collect()
    });
    Ok(ids.collect())
}

/// Converts the planner's error, adding the number of the first shard that does not fit.
fn refuse(rejection: planner::Rejection, group: NewGroup, first: u32) -> Rejection {
    match rejection {
        planner::Rejection::Invalid(invalid) => Rejection::Invalid(invalid.to_string()),
        planner::Rejection::Nodes { replicas, nodes } => Rejection::TooFewNodes {
            wanted: replicas,
            eligible: nodes,
        },
        planner::Rejection::Room { lacking, wanted } => {
            let placed = (wanted - lacking) / u64::from(group.replicas);
            let placed = u32::try_from(placed).unwrap_or(u32::MAX);
            Rejection::CapsReached(first.saturating_add(placed))
        }
    }
}

/// Checks that there are enough brokers and, for a strict policy, enough failure domains.
fn check_domains(
    state: &State,
    cluster: ClusterId,
    policy: &Policy,
    rules: &Rules,
    nodes: &[&Node],
) -> Result<(), Rejection> {
    let wanted = u32::from(policy.replicas);
    let eligible = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    if eligible < wanted {
        return Err(Rejection::TooFewNodes { wanted, eligible });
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
    } = DomainLimit::of(state, cluster, policy, rules);
    let possible = sizes.values().map(|size| max_replicas.min(*size)).sum();
    if policy.strictness == Strictness::Strict && possible < wanted {
        return Err(Rejection::TooFewDomains {
            wanted,
            possible,
            domains,
            domain: policy.spread,
        });
    }
    Ok(())
}
