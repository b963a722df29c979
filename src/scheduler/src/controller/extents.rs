//! The committed offsets of each shard, as its leader reports them. The lag of consumer groups follows from these.

use super::{Core, Host, NotLeader};
use crate::entity::*;
use crate::{Reading, Session, State};
use std::collections::{BTreeMap, BTreeSet};

/// An older report is no evidence.
const STALE_AFTER_MS: Millis = 10_000;
/// A consumer can be ahead of the last report, but not for this long.
const OVERRUN_MS: Millis = 4_000;
/// Nor by more records than this, plus a multiple of those between the last two reports.
const LEAD_MAX: u64 = 100;
const LEAD_FACTOR: u64 = 8;
/// Between two samples of a consumer group's lag.
pub const LAG_INTERVAL_MS: Millis = 5_000;
const LAG_SAMPLES: usize = 180;
const SHARDS_PER_LOCK: usize = 1_000;
const LOOKUPS_MAX: usize = 10_000;
/// The time whose offset is the end of a shard.
pub const LATEST: Millis = Millis::MAX;

/// Shards, each with a Unix time whose offset is wanted.
pub type Lookups = Vec<(ShardId, Millis)>;

/// Asks for the offsets of a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimeQuery {
    /// The topic.
    pub group: GroupId,
    /// The number of one shard; `None` means all.
    pub only: Option<u32>,
    /// A Unix time, or [`LATEST`].
    pub time: Millis,
}

impl TimeQuery {
    /// Its shards, with their numbers.
    pub fn shards(self, state: &State) -> impl Iterator<Item = (u32, &Shard)> {
        state
            .numbered_from(self.group, self.only.unwrap_or(0))
            .take_while(move |(number, _)| self.only.is_none_or(|only| only == *number))
    }
}

/// Whether the lowest lag has risen from each third of the last minute to the next.
pub fn is_growing(lags: &[Option<u64>]) -> bool {
    const THIRD: usize = 4;
    let lows = lags
        .rchunks_exact(THIRD)
        .take(3)
        .filter_map(|third| third.iter().flatten().min());
    matches!(Vec::from_iter(lows)[..], [newest, middle, oldest] if oldest < middle && middle < newest)
}

/// The offsets of a shard's committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Of the first record that retention has left.
    pub start: u64,
    /// After the last record.
    pub end: u64,
    /// The lowest offset that the shard is taken not to have, even if it has grown since the report.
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
    /// The results of [`Lookups`].
    pub found: BTreeMap<(ShardId, Millis), u64>,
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
    /// The committed offsets that no report of their shard has reached, and since when.
    ahead: BTreeMap<(ShardId, u64), Millis>,
    lags: BTreeMap<GroupId, Vec<Option<u64>>>,
    lookups: BTreeMap<TimeQuery, Lookup>,
}

#[derive(Debug, Default)]
struct Lookup {
    asked: Millis,
    /// By shard number.
    found: BTreeMap<u32, u64>,
}

impl ExtentReports {
    /// From a report of the current leader that is younger than `age`.
    fn of(&self, state: &State, id: ShardId, now: Millis, age: Millis) -> Option<Extent> {
        let (received, reported) = self.brokers.get(&NodeKey {
            cluster: state.group(id.group)?.cluster,
            node: state.shard(id)?.leader?.node,
        })?;
        let mut extent = *reported.extents.get(&id).filter(|_| now < received + age)?;
        let mut ahead = self
            .ahead
            .range((id, extent.end.saturating_add(1))..=(id, u64::MAX));
        if let Some(((_, offset), _)) = ahead.find(|(_, since)| *received >= *since + OVERRUN_MS) {
            extent.overrun = extent.overrun.min(Some(*offset));
        }
        Some(extent)
    }

    pub(super) fn recent(&self, state: &State, id: ShardId, now: Millis) -> Option<Extent> {
        self.of(state, id, now, STALE_AFTER_MS)
    }

    pub(super) fn lags(&self, group: GroupId) -> Vec<Option<u64>> {
        self.lags.get(&group).cloned().unwrap_or_default()
    }
}

impl<H: Host> Core<H> {
    /// Samples the lag of each consumer group; call it every [`LAG_INTERVAL_MS`]. It locks the state for only a few
    /// shards at a time, so it delays neither commands nor passes.
    pub fn sample_lags(&self) -> Result<(), NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        let groups = self.host.read(|state| {
            let mut reports = self.extents.lock();
            reports
                .brokers
                .retain(|_, (received, _)| now < *received + STALE_AFTER_MS);
            reports
                .lookups
                .retain(|_, lookup| now < lookup.asked + STALE_AFTER_MS);
            reports
                .lags
                .retain(|group, _| state.group(*group).is_some());
            Vec::from_iter(
                state
                    .consumer_groups()
                    .map(|group| [group.id, group.topic.id]),
            )
        });
        let mut ahead = BTreeMap::new();
        for ids @ [group, _] in groups {
            let mut sum = Some(0_u64);
            let numbers = self.host.read(|state| state.remaining_shards(group));
            for numbers in numbers.chunks(SHARDS_PER_LOCK) {
                self.host.read(|state| {
                    let reports = self.extents.lock();
                    for &number in numbers {
                        let [own, log] = ids.map(|group| ShardId { group, number });
                        if state.reading(own, state.lineage(log)) == Reading::Finished {
                            continue;
                        }
                        let offset = state.offset(own);
                        let extent = reports.recent(state, log, now);
                        sum = sum.and_then(|sum| Some(sum.saturating_add(extent?.lag(offset)?)));
                        if let Some((offset, extent)) = offset.zip(extent)
                            && offset > extent.end
                        {
                            // An offset that goes on rising stays beyond an earlier one.
                            let mut earlier =
                                reports.ahead.range((log, extent.end + 1)..=(log, offset));
                            let (key, since) = earlier
                                .next()
                                .map_or(((log, offset), now), |(key, since)| (*key, *since));
                            ahead.insert(key, since);
                        }
                    }
                });
            }
            let mut reports = self.extents.lock();
            let lags = reports.lags.entry(group).or_default();
            lags.drain(..lags.len().saturating_sub(LAG_SAMPLES - 1));
            lags.push(sum);
        }
        self.extents.lock().ahead = ahead;
        Ok(())
    }

    /// Replaces a broker's report, unless its registration has ended. Returns what it is to look up.
    pub fn record_extents(
        &self,
        session: Session,
        mut offsets: Offsets,
    ) -> Result<Lookups, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let mut wanted = Lookups::new();
        if self.check_session(session).is_err() {
            return Ok(wanted);
        }
        self.host.read(|state| {
            let mut reports = self.extents.lock();
            let earlier = reports.brokers.remove(&session.node).unwrap_or_default().1;
            for (id, extent) in &mut offsets.extents {
                let growth = earlier
                    .extents
                    .get(id)
                    .map_or(0, |old| extent.end.saturating_sub(old.end));
                extent.overrun = Some(
                    growth
                        .saturating_mul(LEAD_FACTOR)
                        .saturating_add(LEAD_MAX)
                        .saturating_add(extent.end),
                );
            }
            for (query, lookup) in &mut reports.lookups {
                let TimeQuery { group, time, .. } = *query;
                let is_own = state
                    .group(group)
                    .is_some_and(|topic| topic.cluster == session.node.cluster);
                for (number, _) in query
                    .shards(state)
                    .filter(|(_, shard)| is_own && shard.is_led_by(session.node.node))
                {
                    let key = (ShardId { group, number }, time);
                    lookup
                        .found
                        .extend(Some(number).zip(offsets.found.get(&key).copied()));
                    wanted.extend((!lookup.found.contains_key(&number)).then_some(key));
                }
            }
            reports
                .brokers
                .insert(session.node, (self.host.now_ms(), offsets));
        });
        Ok(wanted)
    }

    /// Has the leaders of a topic look up a time, and returns the offsets that are known so far, by shard number. For
    /// [`LATEST`], these are the ends that were reported while the caller has `waited`.
    pub fn offsets_at(
        &self,
        query: TimeQuery,
        waited: Millis,
    ) -> Result<BTreeMap<u32, u64>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        Ok(self.host.read(|state| {
            let mut reports = self.extents.lock();
            let TimeQuery { group, time, .. } = query;
            if reports.lookups.len() > LOOKUPS_MAX {
                reports.lookups.pop_first();
            }
            let lookup = reports.lookups.entry(query).or_default();
            lookup.asked = now;
            if time != LATEST {
                return lookup.found.clone();
            }
            let end = |id| {
                state
                    .lineage(id)
                    .and_then(Lineage::sealed_end)
                    .or_else(|| Some(reports.of(state, id, now, waited)?.end))
            };
            query
                .shards(state)
                .filter_map(|(number, _)| Some((number, end(ShardId { group, number })?)))
                .collect()
        }))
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
                ..Offsets::default()
            })
        });
        Ok(found.unwrap_or_default())
    }

    /// What the current leaders have lately reported about the shards of some groups.
    pub fn extents(&self, groups: &BTreeSet<GroupId>) -> Result<Extents, NotLeader> {
        self.extents_of(&self.host.read(|state| {
            Vec::from_iter(groups.iter().flat_map(|&group| {
                state
                    .numbered(group)
                    .map(move |(number, _)| ShardId { group, number })
            }))
        }))
    }

    /// Like [`Core::extents`], for some shards.
    pub fn extents_of(&self, shards: &[ShardId]) -> Result<Extents, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        Ok(self.host.read(|state| {
            let reports = self.extents.lock();
            shards
                .iter()
                .filter_map(|id| Some((*id, reports.recent(state, *id, now)?)))
                .collect()
        }))
    }
}
