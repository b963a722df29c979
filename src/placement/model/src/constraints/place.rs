//! Initial placement of new shards. Checks that the policy can be satisfied; the planner chooses the brokers.

use super::{Candidate, DomainLimit, Duty, FailureDomain};
use super::{planner_broker, racks, racks_of};
use crate::counted;
use crate::entity::*;
use crate::reply::Rejection;
use crate::state::{BrokerCounts, BrokerEntry, State};
use planner::{self, GroupToPlace};
use std::collections::BTreeMap;

/// The replicas and leaderships that each broker is about to get, and that the state does not show yet.
pub type Booked = BTreeMap<BrokerId, BrokerCounts>;

/// Chooses brokers for `count` new shards numbered from `first`, the leader first for each. This function runs inside
/// `apply`, so its result is part of the log's format; see [`planner::place()`].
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
) -> Result<Vec<Vec<BrokerId>>, Rejection> {
    let (group, shards) = ((policy, options), (first, count));
    place_weighted(state, cluster, group, shards, &Booked::new(), |broker| {
        Some(broker.weight)
    })
}

/// Like [`place`], but `weigh` gives the weight of a broker, or leaves it out. Suspects take part only if the others do
/// not suffice, and then do not lead.
pub fn place_weighted(
    state: &State,
    cluster: ClusterId,
    group: (&Policy, &GroupOptions),
    shards: (u32, u32),
    booked: &Booked,
    weigh: impl Fn(&Broker) -> Option<u32>,
) -> Result<Vec<Vec<BrokerId>>, Rejection> {
    let weigh_trusted = |broker: &Broker| weigh(broker).filter(|_| broker.suspicion.is_none());
    place_among(state, cluster, group, shards, booked, &weigh_trusted).or_else(|_| {
        let mut placed = place_among(state, cluster, group, shards, booked, &weigh)?;
        for replicas in &mut placed {
            replicas.sort_by_key(|node| {
                state
                    .broker(BrokerKey {
                        cluster,
                        node: *node,
                    })
                    .and_then(Broker::symptom)
            });
        }
        Ok(placed)
    })
}

fn place_among(
    state: &State,
    cluster: ClusterId,
    (policy, options): (&Policy, &GroupOptions),
    (first, count): (u32, u32),
    booked: &Booked,
    weigh: &dyn Fn(&Broker) -> Option<u32>,
) -> Result<Vec<Vec<BrokerId>>, Rejection> {
    let broker_entries = state.broker_entries(cluster);
    let open: Vec<&BrokerEntry> = broker_entries
        .filter(|entry| {
            Candidate::without_rules(&entry.node)
                .if_need_be()
                .passes(Duty::Replica)
        })
        .filter(|entry| weigh(&entry.node).is_some())
        .collect();
    let constraint = |entry: &BrokerEntry| {
        state
            .candidate(cluster, options, &entry.node)
            .if_need_be()
            .constraint(Duty::Replica)
    };
    let mut targets = open.clone();
    targets.retain(|entry| constraint(entry).is_none());
    let wanted = usize::from(policy.replicas);
    if targets.len() < wanted
        && let Some((entry, why)) = open.iter().find_map(|it| Some((it, constraint(it)?)))
    {
        let (eligible, node) = (targets.len(), entry.node.id);
        let why = options.rules.describe(why, &entry.node.labels);
        return Err(Rejection::Waiting(format!(
            "not enough brokers for {}: {eligible} eligible; broker {node} {why}",
            counted(wanted, "replica")
        )));
    }
    let is_preferred = |entry: &&BrokerEntry| options.rules.prefers(&entry.node.labels);
    if options.is_assignment() && targets.iter().any(is_preferred) {
        targets.retain(is_preferred);
    }
    let nodes: Vec<&Broker> = targets.iter().map(|entry| &entry.node).collect();
    check_domains(state, cluster, policy, &options.rules, &nodes)?;
    let candidates = targets.iter().zip(racks(&nodes, policy.spread));
    let candidates = candidates.map(|(target, rack)| planner::BrokerForGroup {
        node: planner::BrokerInput {
            weight: weigh(&target.node)
                .unwrap_or(1)
                .clamp(1, planner::WEIGHT_MAX),
            ..planner_broker(&target.node, rack, 0, Millis::MAX)
        },
        replicas: target.broker_counts.replicas,
        leaders: target.broker_counts.leaders,
    });
    let mut candidates = Vec::from_iter(candidates);
    if options.is_elastic {
        count_only_class(state, cluster, options, &nodes, &mut candidates);
    }
    for (candidate, node) in candidates.iter_mut().zip(&nodes) {
        let booked = booked.get(&node.id).copied().unwrap_or_default();
        candidate.replicas += booked.replicas;
        candidate.leaders += booked.leaders;
    }
    let group = GroupToPlace {
        shards: count,
        replicas: u32::from(policy.replicas),
        racks: racks_of(policy),
        seed: state.revision(),
    };
    let placed =
        planner::place(&candidates, group).map_err(|rejection| refuse(rejection, group, first))?;
    let shards = placed.chunks(usize::from(policy.replicas.max(1)));
    let ids = shards.map(|shard| {
        let mut replicas: Vec<&Broker> = shard.iter().map(|at| nodes[*at as usize]).collect();
        let leader = replicas
            .iter()
            .position(|node| options.rules.prefers(&node.labels));
        replicas.swap(0, leader.unwrap_or(0));
        replicas.iter().map(|node| node.id).collect()
    });
    Ok(ids.collect())
}

/// Elastic groups are balanced among themselves. Placed by the counts of all groups, the children of every split could
/// land on the same brokers, and would be moved right afterwards.
fn count_only_class(
    state: &State,
    cluster: ClusterId,
    options: &GroupOptions,
    brokers: &[&Broker],
    candidates: &mut [planner::BrokerForGroup],
) {
    let mut counts = vec![BrokerCounts::default(); brokers.len()];
    let class = state
        .groups()
        .filter(|group| group.cluster == cluster && group.options == *options);
    for (node, load) in class.flat_map(|group| state.elastic_loads(group.id)) {
        if let Ok(index) = brokers.binary_search_by_key(node, |broker| broker.id) {
            counts[index].replicas += load.replicas;
            counts[index].leaders += load.leaders;
        }
    }
    let reduced = |cap: u32, others| {
        if cap == planner::UNLIMITED {
            cap
        } else {
            cap.saturating_sub(others)
        }
    };
    for (candidate, own) in candidates.iter_mut().zip(counts) {
        candidate.node.replicas_max = reduced(
            candidate.node.replicas_max,
            candidate.replicas - own.replicas,
        );
        candidate.node.leaders_max =
            reduced(candidate.node.leaders_max, candidate.leaders - own.leaders);
        candidate.replicas = own.replicas;
        candidate.leaders = own.leaders;
    }
}

/// Converts the planner's error, adding the number of the first shard that does not fit.
fn refuse(rejection: planner::Unplaceable, group: GroupToPlace, first: u32) -> Rejection {
    match rejection {
        planner::Unplaceable::Invalid(invalid) => Rejection::Invalid(invalid.to_string()),
        planner::Unplaceable::Nodes { replicas, nodes } => Rejection::TooFewBrokers {
            wanted: replicas,
            eligible: nodes,
        },
        planner::Unplaceable::Room { lacking, wanted } => {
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
    nodes: &[&Broker],
) -> Result<(), Rejection> {
    let wanted = u32::from(policy.replicas);
    let eligible = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    if eligible < wanted {
        return Err(Rejection::TooFewBrokers { wanted, eligible });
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
