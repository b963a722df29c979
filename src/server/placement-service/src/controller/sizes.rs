//! Sums up the sizes of groups on the Raft leader, so that a list of groups sends no figures of single shards between
//! members.

use super::Member;
use controller::{Core, Host, NotLeader};
use placement_model::entity::{ClusterId, GroupId, ShardId};
use placement_model::unlogged::load::Freshness;
use std::collections::{BTreeMap, BTreeSet};

/// For each group, the bytes on the leaders of the shards whose size is known, and the number of those shards.
///
/// A load report has 0 for what its broker does not measure, so a size of 0 counts only if the shard has no records.
pub(super) fn group_sizes(
    core: &Core<Member>,
    cluster: ClusterId,
    groups: &[GroupId],
) -> Result<BTreeMap<GroupId, (u64, u32)>, NotLeader> {
    core.term().ok_or(NotLeader)?;
    let Some(sample) = core.last_sample(cluster) else {
        return Ok(BTreeMap::new());
    };
    let reporting = (sample.summary.nodes.iter())
        .filter(|usage| matches!(usage.reports, Freshness::Fresh | Freshness::WarmingUp));
    let reporting = BTreeSet::from_iter(reporting.map(|usage| usage.node));
    let size_of = |&group: &GroupId| {
        // Each group has its own read, so that commands are applied in between.
        let reported = core.host.read(|state| {
            let reported = state.numbered(group).filter(|(_, shard)| {
                let leader = shard.acting_leader();
                leader.is_some_and(|leader| reporting.contains(&leader.node))
            });
            Vec::from_iter(reported.map(|(number, _)| ShardId { group, number }))
        });
        let (mut bytes, mut known, mut zeros) = (0_u64, 0, Vec::new());
        for id in reported {
            match sample.snapshot.leader_load(id).map(|load| load.disk) {
                Some(0) => zeros.push(id),
                Some(size) => (bytes, known) = (bytes.saturating_add(size), known + 1),
                None => {}
            }
        }
        let extents = core.extents_of(&zeros)?;
        let empty = extents.values().filter(|extent| extent.end <= extent.start);
        Ok((group, (bytes, known + empty.count() as u32)))
    };
    groups.iter().map(size_of).collect()
}
