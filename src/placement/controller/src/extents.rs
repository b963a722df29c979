//! The range of committed offsets of each shard, as the shard's leader reports it. The lag of consumer groups follows
//! from these ranges. Brokers also look up the offsets of a time for the center, in the same exchange.

use super::progress::{ProgressTracker, ShardSample};
use super::{Core, Host, NotLeader};
use placement_model::entity::*;
use placement_model::unlogged::offsets::{Extent, Extents, LATEST, Lookups, Offsets, TimeQuery};
use placement_model::{Reading, Session, State};
use std::collections::{BTreeMap, BTreeSet};

/// A report that is older than this is ignored, and a lookup that no caller has repeated for this long is dropped.
const STALE_AFTER_MS: Millis = 10_000;
/// A consumer's offset can be beyond the last reported end of its shard, but not for this long.
const OVERRUN_MS: Millis = 4_000;
/// A consumer's offset can be beyond the last reported end by this many records, plus the allowance for growth.
const LEAD_MAX: u64 = 100;
/// The allowance for growth, as a multiple of the records that a shard has gained between its last two reports.
const LEAD_FACTOR: u64 = 8;
/// The shards that sampling reads before it releases the state's lock.
const SHARDS_PER_LOCK: usize = 1_000;
/// The most lookups that are remembered, so that callers cannot exhaust the Raft leader's memory.
const LOOKUPS_MAX: usize = 10_000;

/// The brokers' reports of their offsets, and what the Raft leader derives from them.
#[derive(Debug, Default)]
pub(super) struct ExtentReports {
    /// Each broker's last report, with the time of its arrival.
    brokers: BTreeMap<BrokerKey, (Millis, Offsets)>,
    /// The offsets that consumers have committed beyond the reported end of a shard, each with the time since when.
    ahead: BTreeMap<(ShardId, u64), Millis>,
    pub(super) progress: ProgressTracker,
    lookups: BTreeMap<TimeQuery, Lookup>,
}

/// A [`TimeQuery`] that the shards' leaders are asked to look up.
#[derive(Debug, Default)]
struct Lookup {
    /// When a caller last repeated the query.
    requested_at: Millis,
    /// The offsets that the leaders have found so far, by shard number.
    found: BTreeMap<u32, u64>,
}

impl ExtentReports {
    /// The extent of a shard, if its current leader has reported it less than `age` ago.
    fn of(&self, state: &State, id: ShardId, now: Millis, age: Millis) -> Option<Extent> {
        let (received, reported) = self.brokers.get(&BrokerKey {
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

    /// The extent of a shard, unless its leader's report is stale.
    pub(super) fn recent(&self, state: &State, id: ShardId, now: Millis) -> Option<Extent> {
        self.of(state, id, now, STALE_AFTER_MS)
    }
}

impl<H: Host> Core<H> {
    /// Samples the lag of each consumer group; call it every [`super::LAG_INTERVAL_MS`]. Sampling locks the state for
    /// only a few shards at a time, so it delays neither commands nor passes.
    pub fn sample_lags(&self) -> Result<(), NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        let memory = self.memory();
        let groups = self.host.read(|state| {
            let mut reports = memory.extents.lock();
            reports
                .brokers
                .retain(|_, (received, _)| now < *received + STALE_AFTER_MS);
            reports
                .lookups
                .retain(|_, lookup| now < lookup.requested_at + STALE_AFTER_MS);
            reports.progress.forget_deleted(state);
            Vec::from_iter(
                state
                    .consumer_groups()
                    .map(|group| [group.id, group.topic.id]),
            )
        });
        let mut ahead = BTreeMap::new();
        for ids @ [group, _] in groups {
            let mut samples = Vec::new();
            let numbers = self.host.read(|state| state.remaining_shards(group));
            for numbers in numbers.chunks(SHARDS_PER_LOCK) {
                self.host.read(|state| {
                    let consumers = memory.consumers.lock();
                    let holder_of = |id| Some(state.shard(id)?.holder()?.0.node);
                    let poll_ages =
                        Vec::from_iter(numbers.iter().map(|&number| {
                            consumers.poll_age(holder_of(ShardId { group, number })?)
                        }));
                    drop(consumers);
                    let reports = memory.extents.lock();
                    for (&number, poll_age) in numbers.iter().zip(poll_ages) {
                        let [own, log] = ids.map(|group| ShardId { group, number });
                        let reading = state.reading(own, state.lineage(log));
                        if reading == Reading::Finished {
                            continue;
                        }
                        let offset = state.offset(own);
                        let extent = reports.recent(state, log, now);
                        samples.push(ShardSample {
                            number,
                            offset,
                            extent,
                            is_held: reading == Reading::Due && holder_of(own).is_some(),
                            poll_age,
                        });
                        if let Some((offset, extent)) = offset.zip(extent)
                            && offset > extent.end
                        {
                            // Keep an earlier offset that is still beyond the end, or a rising offset would restart the
                            // time with every sample.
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
            let consumption = self
                .host
                .read(|state| state.group(group).and_then(|found| found.consumption));
            let consumption = consumption.unwrap_or_default();
            let progress = &mut memory.extents.lock().progress;
            progress.sample(group, consumption, &samples, now);
        }
        memory.extents.lock().ahead = ahead;
        Ok(())
    }

    /// Replaces a broker's report, unless its registration has ended. Returns the times that the broker is to look up.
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
            let memory = self.memory();
            let mut reports = memory.extents.lock();
            let cluster_of = |group| state.group(group).map(|topic| topic.cluster);
            let is_own = |group| cluster_of(group) == Some(session.node.cluster);
            let earlier = reports.brokers.remove(&session.node).unwrap_or_default().1;
            for (id, extent) in &mut offsets.extents {
                let old = earlier.extents.get(id);
                if let Some(old) = old.filter(|old| old.start < extent.start && is_own(id.group)) {
                    let (deleted, now) = (old.start..extent.start, self.host.now_ms());
                    reports.progress.count_deleted(state, *id, deleted, now);
                }
                let growth = old.map_or(0, |old| extent.end.saturating_sub(old.end));
                extent.overrun = Some(
                    growth
                        .saturating_mul(LEAD_FACTOR)
                        .saturating_add(LEAD_MAX)
                        .saturating_add(extent.end),
                );
            }
            for (query, lookup) in &mut reports.lookups {
                let TimeQuery { group, time, .. } = *query;
                let is_own = is_own(group);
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

    /// Asks the leaders of a topic to look up a time, and returns the offsets that are known so far, by shard number.
    /// For [`LATEST`], the offsets are the ends that were reported in the time that the caller has `waited`.
    pub fn offsets_at(
        &self,
        query: TimeQuery,
        waited: Millis,
    ) -> Result<BTreeMap<u32, u64>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        Ok(self.host.read(|state| {
            let memory = self.memory();
            let mut reports = memory.extents.lock();
            let TimeQuery { group, time, .. } = query;
            if reports.lookups.len() > LOOKUPS_MAX {
                reports.lookups.pop_first();
            }
            let lookup = reports.lookups.entry(query).or_default();
            lookup.requested_at = now;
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
            let memory = self.memory();
            let reports = memory.extents.lock();
            let (received, reported) = reports.brokers.get(&BrokerKey {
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

    /// What the current leaders have lately reported about some shards.
    pub fn extents_of(&self, shards: &[ShardId]) -> Result<Extents, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        Ok(self.host.read(|state| {
            let memory = self.memory();
            let reports = memory.extents.lock();
            shards
                .iter()
                .filter_map(|id| Some((*id, reports.recent(state, *id, now)?)))
                .collect()
        }))
    }
}
