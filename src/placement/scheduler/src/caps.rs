//! Whether the caps of a cluster's brokers leave room for its shards.

use placement_model::State;
use placement_model::entity::*;

/// Whether failovers could take a broker above its caps, if the cluster had `added` more assignment shards.
pub fn may_exceed_caps(state: &State, cluster: ClusterId, added: u32) -> bool {
    let lowest = state
        .brokers(cluster)
        .filter_map(|broker| lowest_cap(broker.caps))
        .min();
    let Some(cap) = lowest.filter(|_| !state.enforces_caps(cluster)) else {
        return false;
    };
    let groups = state.groups().filter(|group| group.cluster == cluster);
    let mut total = added as usize;
    let mut has_owners = added > 0;
    for group in groups {
        total += state.shards(group.id).len();
        has_owners |= group.options.is_assignment();
    }
    has_owners && (cap as usize) < total
}

/// The serving brokers that hold more than their caps allow.
pub fn above_caps(state: &State, cluster: ClusterId) -> Vec<BrokerId> {
    let entries = state
        .broker_entries(cluster)
        .filter(|entry| entry.node.may_follow() && entry.room() < 0);
    entries.map(|entry| entry.node.id).collect()
}

fn usable(state: &State, cluster: ClusterId) -> impl Iterator<Item = &Broker> {
    state
        .brokers(cluster)
        .filter(|broker| broker.may_own(&Rules::default()))
}

/// The shards that want a place, and the places that the caps allow. `None` if a usable broker has no cap.
pub fn slots(state: &State, cluster: ClusterId) -> Option<(u64, u64)> {
    let held: u64 = state
        .broker_entries(cluster)
        .map(|entry| u64::from(entry.broker_counts.in_sync))
        .sum();
    let places: Option<u64> = usable(state, cluster)
        .map(|broker| lowest_cap(broker.caps).map(u64::from))
        .sum();
    Some((held + state.ownerless(cluster).count() as u64, places?))
}

/// The usable broker with the most places, and how many shards would wait for a place without it, if any would.
pub fn shortage_after_loss(state: &State, cluster: ClusterId) -> Option<(BrokerId, u64)> {
    let (wanted, places) = slots(state, cluster).filter(|_| state.enforces_caps(cluster))?;
    let (cap, largest) = usable(state, cluster)
        .filter_map(|broker| Some((lowest_cap(broker.caps)?, broker.id)))
        .max()?;
    let waiting = wanted.saturating_sub(places - u64::from(cap));
    (waiting > 0).then_some((largest, waiting))
}

/// The cap that limits assignment shards, which count as replicas and as leaderships.
fn lowest_cap(caps: Caps) -> Option<u32> {
    caps.replicas.into_iter().chain(caps.leaders).min()
}
