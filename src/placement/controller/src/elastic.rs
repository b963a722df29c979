//! Passes the load reports to `placement_model::scaling`, which splits and merges the shards of elastic groups.

use super::{Core, Host, NotLeader};
use placement_model::Command;
use placement_model::entity::*;

impl<H: Host> Core<H> {
    /// Samples the elastic groups of a cluster, and returns their splits and merges.
    pub(super) fn scale(&self, cluster: ClusterId) -> Vec<Command> {
        let reports = self.reports(cluster);
        let now = self.host.now_ms();
        self.host.read(|state| {
            let memory = self.memory();
            let mut scalers = memory.scalers.lock();
            scalers.retain(|group, _| state.group(*group).is_some());
            let rate = |id| Some(reports.of_leader(state, id, now)?.bytes_in);
            let groups = state
                .groups()
                .filter(|group| group.cluster == cluster && group.options.is_elastic);
            groups
                .flat_map(|group| {
                    scalers
                        .entry(group.id)
                        .or_default()
                        .decide(state, group, rate, now)
                })
                .collect()
        })
    }

    /// Why an open shard is neither split nor merged; `None` before its first sample.
    pub fn scaling_status(&self, id: ShardId) -> Result<Option<String>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        Ok(self
            .memory()
            .scalers
            .lock()
            .get(&id.group)
            .and_then(|scaler| scaler.status(id.number))
            .map(ToString::to_string))
    }

    /// The bytes that were written after a sealed shard, for retention by size: the least sum of sizes along any chain
    /// of descendants to an open shard. A shard of unknown size counts as empty, which keeps the sealed shard.
    pub fn newer_bytes(&self, cluster: ClusterId, id: ShardId) -> Result<u64, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let reports = self.reports(cluster);
        let now = self.host.now_ms();
        Ok(self.host.read(|state| {
            let keys = state
                .lineage(id)
                .map_or(KeyRange::ALL, |sealed| sealed.range);
            let mut sums = std::collections::BTreeMap::from([(id.number, 0_u64)]);
            for (number, shard) in state.numbered_from(id.group, id.number) {
                let parents = shard
                    .lineage
                    .iter()
                    .filter(|lineage| lineage.range.overlap(keys) > 0)
                    .flat_map(|lineage| &lineage.parents);
                if let Some(before) = parents.filter_map(|parent| sums.get(parent)).min() {
                    let own = reports
                        .of_leader(state, ShardId { number, ..id }, now)
                        .map_or(0, |load| load.disk);
                    sums.insert(number, before.saturating_add(own));
                }
            }
            state
                .open_shards(id.group)
                .filter_map(|(number, _)| sums.get(&number).copied())
                .min()
                .unwrap_or(0)
        }))
    }
}
