//! Initial placement of a new group by load. The Raft leader names the result in the command.

use crate::load::{measured_resources, usage_permille};
use placement_model::constraints::{Duty, place, place_weighted};
use placement_model::entity::*;
use placement_model::unlogged::load::{Freshness, NodeUsage, Summary};
use placement_model::{Rejection, SHARDS_MAX, State};
use std::collections::BTreeMap;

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
    let measured = load.map(measured_resources).unwrap_or_default();
    // In tenths, so that counts decide between brokers of about the same load.
    let headrooms = load.iter().flat_map(|load| &load.nodes).map(|usage| {
        let used = measured.iter().copied().filter(matters).map(|it| {
            let is_known = usage.reports == Freshness::Fresh && usage.capacity[it] > 0;
            if is_known {
                usage_permille(usage)[it]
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
