//! Initial placement of new shards. Checks that the policy can be satisfied; the planner chooses the brokers.

use super::{Allowance, Place};
use crate::entity::*;
use crate::planner::{self, NewGroup, Seat};
use crate::proposal::{planner_node, racks, racks_of};
use crate::reply::Refusal;
use crate::state::{Carrier, State};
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
    let carriers = state.carriers(cluster);
    let homes: Vec<&Carrier> = carriers
        .filter(|carrier| carrier.node.may_receive())
        .collect();
    let nodes: Vec<&Node> = homes.iter().map(|carrier| &carrier.node).collect();
    check_domains(state, cluster, policy, &nodes)?;
    let seats = homes.iter().zip(racks(&nodes, policy.spread));
    let seats = seats.map(|(home, rack)| Seat {
        node: planner_node(&home.node, rack, 0, Millis::MAX),
        replicas: home.tally.replicas,
        leaders: home.tally.leaders,
    });
    let group = NewGroup {
        shards: count,
        replicas: u32::from(policy.replicas),
        racks: racks_of(policy),
        seed: state.revision(),
    };
    let placed = planner::place(&seats.collect::<Vec<_>>(), group)
        .map_err(|refusal| refuse(refusal, group, first))?;
    let shards = placed.chunks(usize::from(policy.replicas.max(1)));
    let ids = shards.map(|shard| shard.iter().map(|at| nodes[*at as usize].id).collect());
    Ok(ids.collect())
}

/// Converts the planner's error, adding the number of the first shard that does not fit.
fn refuse(refusal: planner::Refusal, group: NewGroup, first: u32) -> Refusal {
    match refusal {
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
        *sizes.entry(Place::of(node, policy.spread)).or_insert(0_u32) += 1;
    }
    let Allowance { domains, copies } = Allowance::of(state, cluster, policy);
    let possible = sizes.values().map(|size| copies.min(*size)).sum();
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
