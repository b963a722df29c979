//! Initial placement of a new group by load. The Raft leader names the result in the command.

use crate::hosts::Hosts;
use crate::load::{measured_resources, usage_permille};
use placement_model::constraints::{Booked, Duty, place, place_weighted};
use placement_model::entity::*;
use placement_model::unlogged::load::{BrokerUsage, Freshness, Summary};
use placement_model::{Rejection, SHARDS_MAX, State};
use std::collections::BTreeMap;

/// Chooses the brokers of a new group with what [`place`] must ignore, because it runs in `apply`: the `load`,
/// shared hosts, and brokers with the same address. `None` if none of these makes a difference, or [`place`] fails
/// anyway. `booked` has the groups that were placed so and are not yet applied.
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
    booked: &Booked,
) -> Result<Option<Vec<Vec<BrokerId>>>, Rejection> {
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
    let headrooms: BTreeMap<BrokerId, u64> = headrooms.collect();
    let clashes = (policy.replicas > 1).then(|| state.address_clashes(cluster));
    let clashes = clashes.unwrap_or_default();
    let is_even = headrooms.values().min() == headrooms.values().max();
    let hosts =
        Hosts::among(state.brokers(cluster), &options.rules).filter(|_| policy.replicas > 1);
    let is_plain = is_even && rooms.is_empty() && clashes.is_empty() && hosts.is_none();
    if is_plain || !(1..=SHARDS_MAX).contains(&count) {
        return Ok(None);
    }
    // Of the brokers with one address, the first that can takes part.
    let may_hold = |broker: &&Broker| {
        state
            .candidate(cluster, options, broker)
            .passes(Duty::Replica)
    };
    let mut chosen = BTreeMap::new();
    for node in state.brokers(cluster).filter(may_hold) {
        chosen.extend(
            clashes
                .get(&node.id)
                .filter(|it| !chosen.contains_key(*it))
                .map(|it| (*it, node.id)),
        );
    }
    let heaviest = state
        .brokers(cluster)
        .map(|it| u64::from(it.weight))
        .max()
        .unwrap_or(1);
    let weigh = |node: &Broker| {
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
    let mut planned = policy.clone();
    if let Some(hosts) = &hosts
        && hosts.domain(policy.spread) != policy.spread
    {
        (planned.spread, planned.strictness) = (Domain::Host, Strictness::Preferred);
    }
    let mut placed = place_weighted(
        state,
        cluster,
        (&planned, options),
        (0, count),
        booked,
        weigh,
    );
    if let (Some(hosts), Ok(placed)) = (&hosts, &mut placed) {
        let weigh = |broker: &Broker| weigh(broker).filter(|_| may_hold(&broker));
        let group = (cluster, policy.spread);
        separate_hosts(state, hosts, group, booked.clone(), weigh, placed);
    }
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

/// Adds the replicas and the leaderships of new shards to `booked`.
pub fn book(booked: &mut Booked, shards: &[Vec<BrokerId>]) {
    for replicas in shards {
        for (position, node) in replicas.iter().enumerate() {
            let load = booked.entry(*node).or_default();
            load.replicas += 1;
            load.leaders += u32::from(position == 0);
        }
    }
}

/// Replaces the followers that share a host by the emptiest brokers that would not. The planner separates only the
/// domains of the spread, so this concerns a domain that has to hold several replicas.
fn separate_hosts(
    state: &State,
    hosts: &Hosts<'_>,
    (cluster, spread): (ClusterId, Domain),
    mut booked: Booked,
    weigh: impl Fn(&Broker) -> Option<u32>,
    shards: &mut [Vec<BrokerId>],
) {
    book(&mut booked, shards);
    let key = |node| BrokerKey { cluster, node };
    for shard in shards {
        let mut replicas = Vec::from_iter(shard.iter().filter_map(|node| state.broker(key(*node))));
        for position in 1..replicas.len() {
            let fill = |broker: &Broker| {
                let held = state.broker_counts(key(broker.id)).replicas
                    + booked.get(&broker.id).map_or(0, |load| load.replicas);
                let weight =
                    weigh(broker).filter(|_| broker.caps.replicas.is_none_or(|cap| held < cap))?;
                Some((u64::from(held + 1) << 20) / u64::from(weight))
            };
            let better = hosts.better_than(replicas[position], &replicas, spread);
            let best = better
                .filter_map(|broker| Some((fill(broker)?, broker)))
                .min_by_key(|(fill, _)| *fill);
            if let Some((_, to)) = best {
                booked.entry(shard[position]).or_default().replicas -= 1;
                booked.entry(to.id).or_default().replicas += 1;
                (shard[position], replicas[position]) = (to.id, to);
            }
        }
    }
}

/// The room of each broker below the low watermark of its memory, in thousandths of the largest. One that does not
/// measure it gets the average. Empty if none does.
fn memory_rooms(load: &Summary, settings: &LoadSettings) -> BTreeMap<BrokerId, u64> {
    let room = |usage: &BrokerUsage| {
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
