//! The committed offsets of each shard, as its leader reports them. The lag of consumer groups follows from these.

use super::{Core, Host, NotLeader};
use crate::entity::*;
use crate::{Session, State};
use std::collections::{BTreeMap, BTreeSet};

/// An older report is no evidence.
const STALE_AFTER_MS: Millis = 10_000;
/// A consumer can be ahead of the last report, but not for this long.
const OVERRUN_MS: Millis = 4_000;
const SCAN_INTERVAL_MS: Millis = 1_000;

/// The offsets of a shard's committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Of the first record that retention has left.
    pub start: u64,
    /// After the last record.
    pub end: u64,
    /// An offset that a consumer group has committed, although the shard does not have it.
    pub overrun: Option<u64>,
}

/// By shard.
pub type Extents = BTreeMap<ShardId, Extent>;

/// The leader's records that each follower lacks, by shard.
pub type FollowerLags = BTreeMap<ShardId, BTreeMap<NodeId, u64>>;

/// A broker's report, or the part of it about one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets {
    /// Of the shards that it leads.
    pub extents: Extents,
    /// As far as it knows them.
    pub lags: FollowerLags,
}

impl Extent {
    /// The records that a consumer has yet to read; `None` if its offset is beyond the shard.
    pub fn lag(self, committed: Option<u64>) -> Option<u64> {
        let offset = committed.unwrap_or(0).max(self.start);
        self.overrun
            .is_none_or(|overrun| offset < overrun)
            .then(|| self.end.saturating_sub(offset))
    }
}

#[derive(Debug, Default)]
pub(super) struct ExtentReports {
    /// Each broker's report, and when it has arrived.
    brokers: BTreeMap<NodeKey, (Millis, Offsets)>,
    /// For each shard, a committed offset that no report has reached, and since when.
    ahead: BTreeMap<ShardId, (u64, Millis)>,
    next_scan: Millis,
}

impl ExtentReports {
    fn of<'a>(
        &'a self,
        state: &'a State,
        group: &'a Group,
        now: Millis,
    ) -> impl Iterator<Item = (ShardId, Extent)> {
        state.numbered(group.id).filter_map(move |(number, shard)| {
            let id = ShardId {
                group: group.id,
                number,
            };
            let (received, reported) = self.brokers.get(&NodeKey {
                cluster: group.cluster,
                node: shard.leader?.node,
            })?;
            let mut extent = *reported
                .extents
                .get(&id)
                .filter(|_| now < received + STALE_AFTER_MS)?;
            let ahead = self
                .ahead
                .get(&id)
                .filter(|(offset, since)| *offset > extent.end && *received >= since + OVERRUN_MS);
            extent.overrun = ahead.map(|(offset, _)| *offset);
            Some((id, extent))
        })
    }

    fn scan(&mut self, state: &State, now: Millis) {
        self.next_scan = now + SCAN_INTERVAL_MS;
        self.brokers
            .retain(|_, (received, _)| now < *received + STALE_AFTER_MS);
        let mut ahead = BTreeMap::new();
        for group in state.consumer_groups() {
            for (id, extent) in self.of(state, group.topic, now) {
                if let Some(offset) = state.offset(ShardId {
                    group: group.id,
                    ..id
                }) && offset > extent.end
                {
                    let known = self
                        .ahead
                        .get(&id)
                        .copied()
                        .filter(|(known, _)| *known > extent.end && *known <= offset);
                    let found = known.unwrap_or((offset, now));
                    ahead
                        .entry(id)
                        .and_modify(|highest| *highest = found.max(*highest))
                        .or_insert(found);
                }
            }
        }
        self.ahead = ahead;
    }
}

impl<H: Host> Core<H> {
    /// Replaces a broker's report, unless its registration has ended.
    pub fn record_extents(&self, session: Session, offsets: Offsets) -> Result<(), NotLeader> {
        self.term().ok_or(NotLeader)?;
        if self.check_session(session).is_ok() {
            let now = self.host.now_ms();
            self.host.read(|state| {
                let mut reports = self.extents.lock();
                reports.brokers.insert(session.node, (now, offsets));
                if now >= reports.next_scan {
                    reports.scan(state, now);
                }
            });
        }
        Ok(())
    }

    /// What the current leader has lately reported about a shard.
    pub fn offsets(&self, id: ShardId) -> Result<Offsets, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        let found = self.host.read(|state| {
            let reports = self.extents.lock();
            let (received, reported) = reports.brokers.get(&NodeKey {
                cluster: state.group(id.group)?.cluster,
                node: state.shard(id)?.acting_leader()?.node,
            })?;
            (now < received + STALE_AFTER_MS).then_some(Offsets {
                extents: [(id, *reported.extents.get(&id)?)].into(),
                lags: [(id, reported.lags.get(&id).cloned().unwrap_or_default())].into(),
            })
        });
        Ok(found.unwrap_or_default())
    }

    /// What the current leaders have lately reported about the shards of some groups.
    pub fn extents(&self, groups: &BTreeSet<GroupId>) -> Result<Extents, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        Ok(self.host.read(|state| {
            let reports = self.extents.lock();
            let groups = groups.iter().filter_map(|id| state.group(*id));
            groups
                .flat_map(|group| reports.of(state, group, now))
                .collect()
        }))
    }
}
