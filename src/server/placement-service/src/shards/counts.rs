//! Counts shards by availability, without holding up the apply thread.

use placement_model::unlogged::health::ShardCounts;
use scheduler::DownBrokers;
use state_machine::placement::{PlacementReader, Scan};

/// Counts the shards of a scan by availability. Commands may be applied between its steps.
pub(crate) fn count_shards(
    published: &PlacementReader,
    mut scan: Scan,
    down: &DownBrokers,
) -> ShardCounts {
    let mut counts = ShardCounts::default();
    while published.read(|state| {
        scan.step(state, usize::MAX, |id, shard| {
            if let Some(group) = state.group(id.group) {
                down.count(&mut counts, id, shard, &group.policy, 1);
            }
            false
        })
    }) {}
    counts
}
