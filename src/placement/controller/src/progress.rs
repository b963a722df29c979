//! Judges whether consumer groups keep up, from samples of their offsets and from what retention deletes.
//!
//! A sampled lag says little: that of a consumer which reads to the end every few seconds can rise from sample to
//! sample for minutes. So the statuses rest on times: how long a shard has gone without a commit, and how long ago its
//! oldest unread record was there. A new Raft leader starts over.

use super::lag_trend::LagTrend;
use super::{Core, Host, NotLeader};
use mutants::mutant;
use placement_model::State;
use placement_model::entity::*;
use placement_model::unlogged::consumers::{LagStatus, LagStatuses, Setback, Setbacks};
use placement_model::unlogged::offsets::Extent;
use std::collections::BTreeMap;
use std::ops::Range;

/// The time between two samples of a consumer group's lag.
pub const LAG_INTERVAL_MS: Millis = 5_000;
/// The samples of lag that are kept for each consumer group: a quarter of an hour.
const LAG_SAMPLES: usize = 180;
/// The samples in a third of a minute.
const THIRD: usize = 4;
/// A consumer group is behind if it has not read a record this long after that was sampled.
const BEHIND_MS: Millis = 30_000;
/// A consumer group is stuck if a shard with unread records has gone this long without a commit.
const STUCK_MS: Millis = 60_000;
/// A consumer group that commits rarely gets this multiple of its longest recent pause, if that is more.
const PAUSE_FACTOR: u64 = 2;
/// How long the longest pause between two commits is remembered after the last similar one.
const PAUSE_MEMORY_MS: Millis = 900_000;
/// How long a consumer group is named after it has lost records.
const LOSS_MEMORY_MS: Millis = 300_000;
/// A consumer group without an offset starts at the first record, wherever that is by then. It loses records only if
/// it has not committed within this time.
const FIRST_COMMIT_MS: Millis = 10_000;

/// An unfinished shard of a consumer group at one moment.
pub(super) struct ShardSample {
    pub number: u32,
    pub offset: Option<u64>,
    /// `None` unless the shard's leader has lately reported it.
    pub extent: Option<Extent>,
    /// Whether a member may read it.
    pub is_held: bool,
    /// The time since that member's last poll, if it reports that.
    pub poll_age: Option<Millis>,
}

/// The Raft leader's memory of all consumer groups.
#[derive(Debug, Default)]
pub(super) struct ProgressTracker(BTreeMap<GroupId, GroupProgress>);

#[derive(Debug, Default)]
struct GroupProgress {
    first_sampled: Millis,
    last_sampled: Millis,
    /// The samples of the lag, oldest first.
    lags: Vec<Option<u64>>,
    /// The samples of the last minute. Here a shard that its leader does not report counts with its last known lag.
    trend: [Option<u64>; 3 * THIRD],
    /// The shards that had unread records in the last sample, by number.
    backlogs: BTreeMap<u32, Backlog>,
    /// The longest recent time for which a shard with unread records has waited for a commit.
    pause: Millis,
    pause_ended: Millis,
    /// [`Consumption::missed`] in the last sample.
    missed: Option<u32>,
    expired_records: u64,
    lost_at: Option<Millis>,
    /// The lag since the consumer group has fallen behind; `None` while it is not behind.
    long_trend: Option<LagTrend>,
    /// The numbers of the shards that were stuck in the last sample.
    stuck_shards: Vec<u32>,
    /// Whether the lag was growing in the last sample.
    is_growing: bool,
}

/// The unread records of one shard. Its times stand still while the shard's leader does not report.
#[derive(Clone, Copy, Debug)]
struct Backlog {
    offset: Option<u64>,
    lag: u64,
    /// How long members have held the shard at this offset.
    without_commit: Millis,
    /// An earlier end of the shard that the offset has yet to reach, and how long ago it was sampled.
    goal: u64,
    goal_age: Millis,
    /// The age of the previous goal when the offset reached it.
    reached_age: Millis,
}

impl Backlog {
    fn is_behind(&self, usual: Millis) -> bool {
        self.goal_age.max(self.reached_age) > BEHIND_MS.max(usual)
    }
}

/// The minimum of the lag in each third of the last minute, newest first.
fn lows(lags: &[Option<u64>]) -> Option<[u64; 3]> {
    let lows = lags
        .rchunks_exact(THIRD)
        .take(3)
        .filter_map(|third| third.iter().flatten().min().copied());
    Vec::from_iter(lows).try_into().ok()
}

/// Whether the minimum of the lag has risen from each third of the last minute to the next.
pub(crate) fn is_rising(lags: &[Option<u64>]) -> bool {
    lows(lags).is_some_and(|[newest, middle, oldest]| oldest < middle && middle < newest)
}

impl ProgressTracker {
    pub(super) fn lags(&self, group: GroupId) -> Vec<Option<u64>> {
        self.0
            .get(&group)
            .map_or(Vec::new(), |own| own.lags.clone())
    }

    /// All setbacks of a consumer group, worst first; `None` unless it has been sampled.
    pub(super) fn setbacks(&self, group: GroupId, now: Millis) -> Option<Vec<Setback>> {
        Some(self.0.get(&group)?.setbacks(now).collect())
    }

    pub(super) fn forget_deleted(&mut self, state: &State) {
        self.0.retain(|group, _| state.group(*group).is_some());
    }

    /// Counts the `deleted` records of a shard against each consumer group that had not committed them.
    pub(super) fn count_deleted(
        &mut self,
        state: &State,
        log: ShardId,
        deleted: Range<u64>,
        now: Millis,
    ) {
        for group in state.readers_of(log.group) {
            let Some(own) = self.0.get_mut(&group) else {
                continue;
            };
            let next = match state.offset(ShardId { group, ..log }) {
                Some(offset) => offset.max(deleted.start),
                None if now < own.first_sampled + FIRST_COMMIT_MS => continue,
                None => deleted.start,
            };
            if next < deleted.end {
                own.lose(deleted.end - next, now);
            }
        }
    }

    /// Takes in the samples of all unfinished shards of a consumer group.
    pub(super) fn sample(
        &mut self,
        group: GroupId,
        consumption: Consumption,
        samples: &[ShardSample],
        now: Millis,
    ) {
        let own = self.0.entry(group).or_insert_with(|| GroupProgress {
            first_sampled: now,
            last_sampled: now,
            missed: consumption.missed,
            ..GroupProgress::default()
        });
        if std::mem::replace(&mut own.missed, consumption.missed) != consumption.missed
            && let Some(number) = consumption.missed
        {
            let unread = own.backlogs.get(&number).map_or(0, |backlog| backlog.lag);
            own.lose(unread, now);
        }
        let lag = samples.iter().try_fold(0_u64, |sum, sample| {
            Some(sum.saturating_add(sample.extent?.lag(sample.offset)?))
        });
        own.lags
            .drain(..own.lags.len().saturating_sub(LAG_SAMPLES - 1));
        own.lags.push(lag);
        let read = own.records_read(samples);
        own.update_backlogs(samples, now);
        let usual = (PAUSE_FACTOR * own.pause).min(consumption.poll_limit);
        own.update_trends(read, usual);
        own.judge(samples, usual, consumption.poll_limit);
    }
}

impl GroupProgress {
    fn lose(&mut self, records: u64, now: Millis) {
        if !mutant!(LossesIgnored) {
            self.expired_records = self.expired_records.saturating_add(records);
            self.lost_at = Some(now);
        }
    }

    /// A pause of a similar length keeps the longest one in memory.
    fn record_pause(&mut self, pause: Millis, now: Millis) {
        if PAUSE_FACTOR * pause > self.pause {
            (self.pause, self.pause_ended) = (self.pause.max(pause), now);
        }
    }

    fn update_backlogs(&mut self, samples: &[ShardSample], now: Millis) {
        // No consumer can commit while the center stalls.
        let elapsed = (now - self.last_sampled).min(2 * LAG_INTERVAL_MS);
        self.last_sampled = now;
        if now >= self.pause_ended + PAUSE_MEMORY_MS {
            self.pause = 0;
        }
        let earlier = std::mem::take(&mut self.backlogs);
        for sample in samples {
            let old = earlier.get(&sample.number).copied();
            let Some(extent) = sample.extent else {
                self.backlogs.extend(Some(sample.number).zip(old));
                continue;
            };
            if let Some(old) = old.filter(|old| old.offset != sample.offset) {
                self.record_pause(old.without_commit + elapsed, now);
            }
            let Some(lag @ 1..) = extent.lag(sample.offset) else {
                continue;
            };
            let without_commit = old
                .filter(|old| old.offset == sample.offset)
                .map_or(0, |old| {
                    old.without_commit + if sample.is_held { elapsed } else { 0 }
                });
            let (goal, goal_age, reached_age) = match old {
                Some(old) if sample.offset < Some(old.goal) && old.goal <= extent.end => {
                    (old.goal, old.goal_age + elapsed, old.reached_age)
                }
                _ => (extent.end, 0, old.map_or(0, |old| old.goal_age)),
            };
            let backlog = Backlog {
                offset: sample.offset,
                lag,
                without_commit,
                goal,
                goal_age,
                reached_age,
            };
            self.backlogs.insert(sample.number, backlog);
        }
    }

    /// The records of the last sample's backlogs that have been committed since.
    fn records_read(&self, samples: &[ShardSample]) -> u64 {
        let advances = samples.iter().filter_map(|sample| {
            let earlier = self.backlogs.get(&sample.number)?.offset?;
            sample.extent.and(sample.offset)?.checked_sub(earlier)
        });
        advances.fold(0, u64::saturating_add)
    }

    fn update_trends(&mut self, read: u64, usual: Millis) {
        let known = self.backlogs.values().map(|backlog| backlog.lag);
        let lag = known.fold(0, u64::saturating_add);
        self.trend[0] = Some(lag);
        self.trend.rotate_left(1);
        let mut backlogs = self.backlogs.values();
        if backlogs.any(|backlog| backlog.is_behind(usual)) {
            let low = self
                .trend
                .iter()
                .flatten()
                .fold(lag, |low, lag| low.min(*lag));
            let trend = self.long_trend.get_or_insert_with(|| LagTrend::new(low));
            trend.record(lag, read);
        } else {
            self.long_trend = None;
        }
    }

    /// `usual` is the time that the consumer group may go without a commit, by its habits.
    fn judge(&mut self, samples: &[ShardSample], usual: Millis, poll_limit: Millis) {
        let reported = samples.iter().filter(|sample| sample.extent.is_some());
        let mut backlogs =
            reported.filter_map(|sample| Some((sample, self.backlogs.get(&sample.number)?)));
        let is_stuck = |(sample, backlog): &(&ShardSample, &Backlog)| {
            let waited = backlog.without_commit;
            // A member that has not polled is at work on a record, for which it has the poll limit.
            let is_at_work = sample.poll_age.is_some_and(|age| age > waited / 2);
            waited >= STUCK_MS.max(if is_at_work { poll_limit } else { usual })
        };
        let stuck = backlogs.clone().filter(is_stuck);
        self.stuck_shards = stuck.map(|(sample, _)| sample.number).collect();
        let is_behind =
            backlogs.any(|(_, backlog)| backlog.is_behind(usual) || mutant!(GrowthByTrendAlone));
        // One third that is out of line does not end the warning.
        let goes_on =
            self.is_growing && lows(&self.trend).is_some_and(|[newest, _, oldest]| oldest < newest);
        let grows_in_bursts = self.long_trend.as_ref().is_some_and(LagTrend::is_growing);
        self.is_growing = is_behind && (goes_on || is_rising(&self.trend) || grows_in_bursts);
    }

    /// Worst first.
    fn setbacks(&self, now: Millis) -> impl Iterator<Item = Setback> {
        let has_lost = self.lost_at.is_some_and(|time| now < time + LOSS_MEMORY_MS);
        let all = [
            (Setback::Stuck, !self.stuck_shards.is_empty()),
            (Setback::Skipped, has_lost),
            (Setback::Growing, self.is_growing),
        ];
        all.into_iter()
            .filter_map(|(setback, applies)| applies.then_some(setback))
    }

    fn status(&self, now: Millis) -> LagStatus {
        LagStatus {
            setback: self.setbacks(now).next(),
            expired_records: self.expired_records,
        }
    }
}

impl<H: Host> Core<H> {
    /// Whether some consumer groups keep up.
    pub fn lag_statuses(&self, groups: &[GroupId]) -> Result<LagStatuses, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        let memory = self.memory();
        let ProgressTracker(known) = &memory.extents.lock().progress;
        let status = |group: &GroupId| Some((*group, known.get(group)?.status(now)));
        Ok(groups.iter().filter_map(status).collect())
    }

    /// Every reason why some consumer groups do not keep up. A [`LagStatus`] has only the worst.
    pub fn setbacks(&self, groups: &[GroupId]) -> Result<Setbacks, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        let memory = self.memory();
        let tracker = &memory.extents.lock().progress;
        let setbacks = |group: &GroupId| Some((*group, tracker.setbacks(*group, now)?));
        Ok(groups.iter().filter_map(setbacks).collect())
    }

    /// The numbers of the shards for which a consumer group has [`Setback::Stuck`].
    pub fn stuck_shards(&self, group: GroupId) -> Result<Vec<u32>, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let memory = self.memory();
        let ProgressTracker(known) = &memory.extents.lock().progress;
        Ok(known
            .get(&group)
            .map_or(Vec::new(), |own| own.stuck_shards.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_without_a_leader_does_not_hide_the_growth_of_another() {
        let group = GroupId(1);
        let mut tracker = ProgressTracker::default();
        for round in 0..30 {
            let slow = ShardSample {
                number: 0,
                offset: Some(10 * round),
                extent: Some(Extent {
                    start: 0,
                    end: 100 * round,
                    overrun: None,
                }),
                is_held: true,
                poll_age: Some(0),
            };
            let leaderless = ShardSample {
                number: 1,
                extent: None,
                ..slow
            };
            let now = round * LAG_INTERVAL_MS;
            tracker.sample(group, Consumption::default(), &[slow, leaderless], now);
        }
        assert_eq!(tracker.lags(group).last(), Some(&None));
        let setbacks = Vec::from_iter(tracker.0[&group].setbacks(0));
        assert_eq!(setbacks, [Setback::Growing]);
    }
}
