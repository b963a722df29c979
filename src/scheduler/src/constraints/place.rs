//! Initial placement of new shards. Checks that the policy can be satisfied; the planner chooses the brokers.

use super::{Candidate, DomainLimit, Duty, FailureDomain};
use crate::command::SHARDS_MAX;
use crate::counted;
use crate::entity::*;
use crate::load::{Freshness, NodeUsage, Summary};
use crate::planner::{self, GroupToPlace};
use crate::proposal::{planner_node, racks, racks_of};
use crate::reply::Rejection;
use crate::state::{NodeEntry, State};
use std::collections::BTreeMap;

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
) -> Result<Vec<Vec<NodeId>>, Rejection> {
    place_weighted(state, cluster, (policy, options), (first, count), |it| {
        Some(it.weight)
    })
}

/// Chooses the brokers of a new group with what [`place`] must ignore, because it runs in `apply`: the `load`, and
/// brokers with the same address. `None` if neither makes a difference, or [`place`] fails anyway.
///
/// The load of the new shards is unknown, so they are spread by weight as usual, but a weight is scaled by the square
/// of the broker's headroom: one at 70 % gets a quarter as many as one at 40 %. It is also scaled by the room in
/// its memory, which a small machine exhausts before any plan can help.
///
/// # Errors
/// When there are too few brokers with different addresses.
pub fn place_by_load(
    state: &State,
    (cluster, policy, options): (ClusterId, &Policy, &GroupOptions),
    count: u32,
    load: Option<&Summary>,
) -> Result<Option<Vec<Vec<NodeId>>>, Rejection> {
    let rooms = load
        .map(|load| memory_rooms(load, &state.load_settings(cluster)))
        .unwrap_or_default();
    let load = load.filter(|it| it.waiting.is_none() && state.is_balanced_by_load(cluster));
    let matters = |resource: &Resource| match resource {
        // Owners store nothing.
        Resource::Disk => !options.is_assignment(),
        Resource::Memory => false,
        _ => true,
    };
    let measured = load.map(Summary::measured).unwrap_or_default();
    // In tenths, so that counts decide between brokers of about the same load.
    let headrooms = load.iter().flat_map(|load| &load.nodes).map(|usage| {
        let used = measured.iter().copied().filter(matters).map(|it| {
            let is_known = usage.reports == Freshness::Fresh && usage.capacity[it] > 0;
            if is_known {
                usage.permille()[it]
            } else {
                1_000
            }
        });
        (
            usage.node,
            1_000_u64
                .saturating_sub(used.max().unwrap_or(0))
                .div_ceil(100),
        )
    });
    let headrooms: BTreeMap<NodeId, u64> = headrooms.collect();
    let clashes = (policy.replicas > 1).then(|| state.address_clashes(cluster));
    let clashes = clashes.unwrap_or_default();
    let is_even = headrooms.values().min() == headrooms.values().max();
    if is_even && rooms.is_empty() && clashes.is_empty() || !(1..=SHARDS_MAX).contains(&count) {
        return Ok(None);
    }
    // Of the brokers with one address, the first that can takes part.
    let may_hold = |broker: &&Node| {
        state
            .candidate(cluster, options, broker)
            .passes(Duty::Replica)
    };
    let mut chosen = BTreeMap::new();
    for node in state.nodes(cluster).filter(may_hold) {
        chosen.extend(
            clashes
                .get(&node.id)
                .filter(|it| !chosen.contains_key(*it))
                .map(|it| (*it, node.id)),
        );
    }
    let heaviest = state
        .nodes(cluster)
        .map(|it| u64::from(it.weight))
        .max()
        .unwrap_or(1);
    let weigh = |node: &Node| {
        let headroom = headrooms
            .get(&node.id)
            .copied()
            .unwrap_or(if load.is_some() { 0 } else { 10 });
        let room = rooms.get(&node.id).copied().unwrap_or(1_000);
        let weight = u64::from(node.weight) * headroom.pow(2) * room / heaviest;
        let takes_part = clashes
            .get(&node.id)
            .is_none_or(|it| chosen.get(it) == Some(&node.id));
        takes_part.then_some(weight.max(1) as u32)
    };
    let placed = place_weighted(state, cluster, (policy, options), (0, count), weigh);
    match (placed, clashes.iter().find(|(node, first)| node != first)) {
        (Err(rejection), Some((node, first)))
            if place(state, cluster, policy, options, 0, count).is_ok() =>
        {
            Err(Rejection::Waiting(format!(
                "brokers {first} and {node} have the same address; {rejection}"
            )))
        }
        (placed, _) => Ok(placed.ok()),
    }
}

/// The room of each broker below the low watermark of its memory, in thousandths of the largest. One that does not
/// measure it gets the average. Empty if none does.
fn memory_rooms(load: &Summary, settings: &LoadSettings) -> BTreeMap<NodeId, u64> {
    let room = |usage: &NodeUsage| {
        let low = usage.capacity.memory * u64::from(settings.low_watermark_percent) / 100;
        (usage.capacity.memory > 0).then(|| u128::from(low.saturating_sub(usage.used.memory)))
    };
    let known: Vec<u128> = load.nodes.iter().filter_map(room).collect();
    let Some(largest) = known.iter().copied().max() else {
        return BTreeMap::new();
    };
    let average = known.iter().sum::<u128>() / known.len() as u128;
    let share = |usage| (room(usage).unwrap_or(average) * 1_000 / largest.max(1)) as u64;
    load.nodes
        .iter()
        .map(|usage| (usage.node, share(usage)))
        .collect()
}

/// `weigh` gives the weight of a broker, or leaves it out. Suspects take part only if the others do not suffice, and
/// then do not lead.
fn place_weighted(
    state: &State,
    cluster: ClusterId,
    group: (&Policy, &GroupOptions),
    shards: (u32, u32),
    weigh: impl Fn(&Node) -> Option<u32>,
) -> Result<Vec<Vec<NodeId>>, Rejection> {
    let weigh_trusted = |broker: &Node| weigh(broker).filter(|_| broker.suspicion.is_none());
    place_among(state, cluster, group, shards, &weigh_trusted).or_else(|_| {
        let mut placed = place_among(state, cluster, group, shards, &weigh)?;
        for replicas in &mut placed {
            replicas.sort_by_key(|node| {
                state
                    .node(NodeKey {
                        cluster,
                        node: *node,
                    })
                    .and_then(Node::symptom)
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
    weigh: &dyn Fn(&Node) -> Option<u32>,
) -> Result<Vec<Vec<NodeId>>, Rejection> {
    let node_entries = state.node_entries(cluster);
    let open: Vec<&NodeEntry> = node_entries
        .filter(|entry| {
            Candidate::without_rules(&entry.node)
                .if_need_be()
                .passes(Duty::Replica)
        })
        .filter(|entry| weigh(&entry.node).is_some())
        .collect();
    let constraint = |entry: &NodeEntry| {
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
    let is_preferred = |entry: &&NodeEntry| options.rules.prefers(&entry.node.labels);
    if options.is_assignment() && targets.iter().any(is_preferred) {
        targets.retain(is_preferred);
    }
    let nodes: Vec<&Node> = targets.iter().map(|entry| &entry.node).collect();
    check_domains(state, cluster, policy, &options.rules, &nodes)?;
    let candidates = targets.iter().zip(racks(&nodes, policy.spread));
    let candidates = candidates.map(|(target, rack)| planner::NodeForGroup {
        node: planner::NodeInput {
            weight: weigh(&target.node)
                .unwrap_or(1)
                .clamp(1, planner::WEIGHT_MAX),
            ..planner_node(&target.node, rack, 0, Millis::MAX)
        },
        replicas: target.node_load.replicas,
        leaders: target.node_load.leaders,
    });
    let mut candidates = Vec::from_iter(candidates);
    if options.is_elastic {
        count_only_class(state, cluster, options, &nodes, &mut candidates);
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
        let mut replicas: Vec<&Node> = shard.iter().map(|at| nodes[*at as usize]).collect();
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
    brokers: &[&Node],
    candidates: &mut [planner::NodeForGroup],
) {
    let mut counts = vec![crate::NodeLoad::default(); brokers.len()];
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
        planner::Unplaceable::Nodes { replicas, nodes } => Rejection::TooFewNodes {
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
