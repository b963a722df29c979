//! The records, the size and the traffic of a group, from the brokers' reports to the Raft leader. Whatever that leader
//! does not return, because it is too old, too slow or absent, is unknown and no error.

use crate::Result;
use crate::controller::calls;
use crate::controller::calls::Call;
use crate::leader::Leader;
use crate::load::service::Load;
use crate::names::{ClusterName, find_group};
use crate::store::Store;
use placement_model::State;
use placement_model::entity::{BrokerId, ClusterId, GroupId, Resource, Resources, ShardId};
use placement_model::unlogged::load::{BrokerUsage, Freshness};
use placement_model::unlogged::offsets::{Extent, Extents};
use rest_types::groups::{GroupData, ShardData, ShardSum};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a request waits for the offsets, and then for the load.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// The most shards whose load is listed one by one, which takes about a megabyte.
const LISTED_MAX: usize = 10_000;

#[derive(Clone, Copy)]
pub struct GroupReports<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
    pub(crate) load: Load<'a>,
}

/// The load of some shards on their leaders.
#[derive(Default)]
struct Loads {
    shards: BTreeMap<ShardId, Resources>,
    brokers: Vec<BrokerUsage>,
}

impl GroupReports<'_> {
    /// Sums up the shards that have a leader and a recent report.
    pub async fn get(self, cluster: &ClusterName, name: &str) -> Result<GroupData> {
        let read = |state: &State, cluster| {
            let group = find_group(state, cluster, name)?.id;
            let leaders = state.numbered(group).map(|(number, shard)| {
                let leader = shard.acting_leader().map(|leader| leader.node);
                (ShardId { group, number }, leader)
            });
            Ok((cluster, group, Vec::from_iter(leaders)))
        };
        let ((cluster, group, shards), _) = self.store.read_cluster(cluster, read).await?;
        let led = shards
            .iter()
            .filter_map(|(id, leader)| Some((*id, (*leader)?)));
        let led = BTreeMap::from_iter(led);
        let mut extents = self.ask(calls::extents([group].into())).await;
        extents.retain(|id, _| led.contains_key(id));
        let loads = self.loads(cluster, &led).await;
        Ok(sum_up(shards.len(), &extents, &loads))
    }

    /// The size of one replica of each shard, for some groups of a cluster. A group of unknown size may be missing.
    pub async fn sizes(
        mut self,
        cluster: &ClusterName,
        groups: Vec<GroupId>,
    ) -> Result<BTreeMap<GroupId, ShardSum>> {
        let request = calls::group_sizes(self.store.cluster(cluster).await?, groups);
        self.leader.deadline = self.leader.deadline.no_later_than(LEADER_TIMEOUT);
        let Ok(Some(sizes)) = self.leader.ask_once(&request).await else {
            return Ok(BTreeMap::new());
        };
        let sums = sizes.into_iter().map(|(group, (bytes, shards))| {
            let value = (shards > 0).then_some(bytes);
            let shards = shards as usize;
            (group, ShardSum { value, shards })
        });
        Ok(sums.collect())
    }

    /// The offsets of shards that the caller may read.
    pub async fn extents(self, shards: Vec<ShardId>) -> Extents {
        self.ask(calls::extents_of(shards)).await
    }

    async fn ask(mut self, call: Call<Extents>) -> Extents {
        self.leader.deadline = self.leader.deadline.no_later_than(LEADER_TIMEOUT);
        let extents = self.leader.ask_once(&call).await;
        extents.ok().flatten().unwrap_or_default()
    }

    async fn loads(self, cluster: ClusterId, led: &BTreeMap<ShardId, BrokerId>) -> Loads {
        let mut load = self.load;
        load.leader.deadline = load.leader.deadline.no_later_than(LEADER_TIMEOUT);
        let Ok(Some(summary)) = load.summary(cluster, 0).await else {
            return Loads::default();
        };
        let mut brokers = summary.nodes;
        brokers.retain(|usage| matches!(usage.reports, Freshness::Fresh | Freshness::WarmingUp));
        let reporting = BTreeSet::from_iter(brokers.iter().map(|usage| usage.node));
        let is_reported = |id: &ShardId| led.get(id).is_some_and(|node| reporting.contains(node));
        let reported = led.keys().copied().filter(is_reported).collect();
        let request = calls::leader_loads(cluster, reported);
        let shards = load.leader.ask_once(&request).await;
        let shards = shards.ok().flatten().unwrap_or_default();
        Loads { shards, brokers }
    }
}

fn records(extent: &Extent) -> u64 {
    extent.end.saturating_sub(extent.start)
}

/// A load report has 0 for what its broker does not measure, so a 0 counts only with other evidence.
fn sum_up(shards: usize, extents: &Extents, loads: &Loads) -> GroupData {
    let [measures_in, measures_out] = [Resource::BytesIn, Resource::BytesOut].map(|rate| {
        let measures = |usage: &BrokerUsage| usage.capacity[rate] > 0 || usage.used[rate] > 0;
        loads.brokers.iter().any(measures)
    });
    let loads = Vec::from_iter(loads.shards.iter().map(|(id, load)| {
        let is_empty = extents.get(id).map(records) == Some(0);
        ShardData {
            number: id.number,
            size_bytes: (load.disk > 0 || is_empty).then_some(load.disk),
            bytes_in_per_second: measures_in.then_some(load.bytes_in),
            bytes_out_per_second: measures_out.then_some(load.bytes_out),
        }
    }));
    let sum = |figure: fn(&ShardData) -> Option<u64>| loads.iter().filter_map(figure).collect();
    GroupData {
        shards,
        records: extents.values().map(records).collect(),
        end_offsets: extents.values().map(|extent| extent.end).collect(),
        size_bytes: sum(|shard| shard.size_bytes),
        bytes_in_per_second: sum(|shard| shard.bytes_in_per_second),
        bytes_out_per_second: sum(|shard| shard.bytes_out_per_second),
        loads: loads.into_iter().take(LISTED_MAX).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::entity::Watermark;

    fn id(number: u32) -> ShardId {
        let group = GroupId(1);
        ShardId { group, number }
    }

    fn extent(start: u64, end: u64) -> Extent {
        let overrun = None;
        Extent {
            start,
            end,
            overrun,
        }
    }

    fn sum(value: u64, shards: usize) -> ShardSum {
        let value = Some(value);
        ShardSum { value, shards }
    }

    #[test]
    fn sums_count_the_shards_that_are_known() {
        let extents = Extents::from([(id(0), extent(5, 12)), (id(2), extent(0, u64::MAX))]);
        let data = sum_up(3, &extents, &Loads::default());
        assert_eq!(data.records, sum(u64::MAX, 2));
        assert_eq!(data.size_bytes, ShardSum::default());
    }

    #[test]
    fn a_zero_that_may_be_unmeasured_is_unknown() {
        let load = |disk, bytes_in| Resources {
            disk,
            bytes_in,
            ..Resources::ZERO
        };
        let loads = Loads {
            shards: [
                (id(0), load(900, 40)),
                (id(1), load(0, 0)),
                (id(2), load(0, 0)),
            ]
            .into(),
            brokers: vec![BrokerUsage {
                node: BrokerId(1),
                reports: Freshness::Fresh,
                watermark: Watermark::None,
                capacity: Resources::ZERO,
                used: load(900, 40),
            }],
        };
        let extents = Extents::from([(id(1), extent(4, 4)), (id(2), extent(0, 9))]);
        let data = sum_up(3, &extents, &loads);
        assert_eq!(data.size_bytes, sum(900, 2));
        assert_eq!(data.bytes_in_per_second, sum(40, 3));
        assert_eq!(data.bytes_out_per_second, ShardSum::default());
    }
}
