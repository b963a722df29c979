//! Simulates producers, retention and consumer groups of several habits under the real controller, and judges the
//! warning about each consumer group by what really happens to its records.

use super::closed_loop::seeds;
use super::elastic::{TOPIC, id};
use super::fixture::{Fixture, key};
use super::fleet::Member as Center;
use crate::{Core, LAG_INTERVAL_MS};
use placement_model::entity::*;
use placement_model::mutation::{Mutation, plant};
use placement_model::unlogged::offsets::{Extent, Offsets};
use placement_model::unlogged::settings::Settings;
use placement_model::*;
use std::collections::{BTreeMap, VecDeque};
use test_random::Random;

const SECOND: Millis = 1_000;
const STEP: Millis = 250;
const END: Millis = 1_200 * SECOND;
const GROUPS: u32 = 6;
/// A loss of records has to be named within this time.
const LOSS_NAMED_WITHIN: Millis = 5 * SECOND;
/// A consumer that polls, has unread records and does not commit has to be named within this time.
const STANDSTILL_NAMED_WITHIN: Millis = 75 * SECOND;
/// A consumer group has to be named once it is this far behind, if it falls further behind.
const DELAY_NAMED_FROM: Millis = 150 * SECOND;
/// After an election or an outage, the center needs this long to know the offsets again.
const RECOVERY: Millis = 15 * SECOND;

type Checked = Result<(), String>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Habit {
    /// The consumer reads to the end, and then rests for a time between these two.
    ReadsToEnd(Millis, Millis),
    /// The consumer reads each record this long after it was written.
    Delayed(Millis),
    /// The consumer reads at this percentage of the producer's rate.
    Slow(u64),
    /// The consumer reads to the end until this time, and then polls without committing.
    Poisoned(Millis),
}

/// What a consumer does once retention has passed its offset.
#[derive(Clone, Copy, Debug, PartialEq)]
enum OnExpired {
    Skips,
    Stops,
}

struct Partition {
    /// Records in a second.
    rate: u64,
    start: u64,
    /// The end after each step whose records retention has left.
    ends: VecDeque<(Millis, u64)>,
}

impl Partition {
    fn end_at(&self, time: Millis) -> u64 {
        let count = self.ends.partition_point(|(written, _)| *written <= time);
        count
            .checked_sub(1)
            .map_or(self.start, |last| self.ends[last].1)
    }

    fn end(&self) -> u64 {
        self.end_at(Millis::MAX)
    }

    /// When the record at `offset` was written.
    fn written(&self, offset: u64) -> Option<Millis> {
        let index = self.ends.partition_point(|(_, end)| *end <= offset);
        Some(self.ends.get(index)?.0)
    }
}

#[derive(Debug)]
struct Consumer {
    group: GroupId,
    member: BrokerId,
    habit: Habit,
    on_expired: OnExpired,
    last_read: Millis,
    next_read: Millis,
    /// The end of its first rest under the current leader that no outage has disturbed.
    whole_rest: Option<Millis>,
    /// Since when it has had unread records without a commit.
    waiting_since: Option<Millis>,
    /// When retention first deleted one of its unread records that no warning has followed yet.
    unnamed_loss: Option<Millis>,
    lost: u64,
}

struct World {
    core: Core<Center>,
    random: Random,
    partitions: Vec<Partition>,
    retention: Option<Millis>,
    /// The time between two deletions.
    segment_time: Millis,
    /// The brokers report nothing until then, and no one writes or reads.
    outage_end: Millis,
    /// The length of all outages so far, for which no consumer is to blame.
    outage_time: Millis,
    /// The end of the last election or outage.
    disturbed: Millis,
    elected: Millis,
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = Random::new(seed);
        let shards = 1 + random.below(3) as u32;
        let mut center = Center::default();
        center.state = Fixture::elastic(shards, &[]).state;
        let partitions = (0..shards).map(|_| Partition {
            rate: *random.pick(&[2, 20, 500]),
            start: 0,
            ends: VecDeque::new(),
        });
        let world = World {
            partitions: partitions.collect(),
            core: Core::new(center, Settings::default()),
            retention: *random.pick(&[None, Some(10 * SECOND), Some(200 * SECOND)]),
            segment_time: *random.pick(&[STEP, SECOND, 7 * SECOND]),
            random,
            outage_end: 0,
            outage_time: 0,
            disturbed: 0,
            elected: 0,
        };
        world.core.promote(1);
        world
    }

    fn apply(&mut self, command: Command) {
        let Center { state, now, .. } = &mut self.core.host;
        assert_eq!(state.apply(0, *now, command).reply, Reply::Done);
    }

    fn join(&mut self, number: u32) -> Consumer {
        let name = format!("group-{number}");
        self.apply(Command::JoinConsumers(NewConsumer {
            topic: TOPIC,
            name: name.clone(),
            incarnation: number.into(),
            alias: String::new(),
            offsets: BTreeMap::new(),
        }));
        let period = 3 * SECOND + self.random.below(3 * SECOND);
        let rare = (20 + self.random.below(100)) * SECOND;
        let habits = [
            Habit::ReadsToEnd(period, period),
            Habit::ReadsToEnd(3 * SECOND, 6 * SECOND),
            Habit::ReadsToEnd(rare, rare + 10 * SECOND),
            Habit::Delayed(self.random.below(20) * SECOND),
            Habit::Slow(10 + self.random.below(60)),
            Habit::Poisoned(self.random.below(END / 2)),
        ];
        let state = &self.core.host.state;
        let group = state.consumer_group(TOPIC, &name).unwrap().id;
        let member = state.consumers(group).next().unwrap().id;
        Consumer {
            group,
            member,
            habit: *self.random.pick(&habits),
            on_expired: *self.random.pick(&[OnExpired::Skips, OnExpired::Stops]),
            last_read: 0,
            next_read: 0,
            whole_rest: None,
            waiting_since: None,
            unnamed_loss: None,
            lost: 0,
        }
    }

    fn offset(&self, consumer: &Consumer, number: usize) -> Option<u64> {
        self.core.host.state.offset(ShardId {
            group: consumer.group,
            number: number as u32,
        })
    }

    fn produce(&mut self, consumers: &mut [Consumer]) {
        let now = self.core.host.now;
        for number in 0..self.partitions.len() {
            let partition = &mut self.partitions[number];
            let written = (partition.rate * STEP + self.random.below(SECOND)) / SECOND;
            partition.ends.push_back((now, partition.end() + written));
            let Some(retention) = self
                .retention
                .filter(|_| now.is_multiple_of(self.segment_time))
            else {
                continue;
            };
            let (old, new) = (
                partition.start,
                partition.end_at(now.saturating_sub(retention)),
            );
            partition.start = new;
            partition
                .ends
                .retain(|(written, _)| now < written + retention);
            for consumer in consumers.iter_mut() {
                let lost = new.saturating_sub(self.offset(consumer, number).unwrap_or(0).max(old));
                consumer.lost += lost;
                if lost > 0 {
                    consumer.unnamed_loss.get_or_insert(now);
                }
            }
        }
    }

    fn consume(&mut self, consumer: &mut Consumer) {
        let now = self.core.host.now;
        if now < consumer.next_read {
            return;
        }
        if std::mem::replace(&mut consumer.last_read, now) > self.disturbed {
            consumer.whole_rest = consumer
                .whole_rest
                .filter(|ended| *ended > self.elected)
                .or(Some(now));
        }
        consumer.next_read = now
            + match consumer.habit {
                Habit::ReadsToEnd(least, most) => least + self.random.below(most - least + 1),
                _ => 2 * SECOND,
            };
        for number in 0..self.partitions.len() {
            let partition = &self.partitions[number];
            let offset = self.offset(consumer, number);
            let shard = ShardId {
                group: consumer.group,
                number: number as u32,
            };
            // The broker refuses the read. A subscription goes on once the center has told it the first offset.
            let from = match (offset, consumer.on_expired) {
                (None, _) => partition.start,
                (Some(offset), _) if offset >= partition.start => offset,
                (Some(_), OnExpired::Skips) if self.has_expired(consumer, number) => {
                    partition.start
                }
                _ => continue,
            };
            let next = match consumer.habit {
                Habit::Poisoned(time) if now >= time => continue,
                Habit::ReadsToEnd(..) | Habit::Poisoned(_) => partition.end(),
                Habit::Delayed(delay) => partition.end_at(now.saturating_sub(delay)),
                Habit::Slow(percent) => {
                    from + (2 * partition.rate * percent + self.random.below(100)) / 100
                }
            };
            let offset = next.clamp(from, partition.end());
            if Some(offset) > self.offset(consumer, number) {
                consumer.waiting_since = None;
                let state = &self.core.host.state;
                self.apply(Command::CommitOffset(OffsetCommit {
                    shard,
                    incarnation: state.consumer(consumer.member).unwrap().incarnation,
                    epoch: state.shard(shard).unwrap().leader_epoch,
                    offset,
                }));
            }
        }
    }

    fn report(&self) {
        let state = &self.core.host.state;
        let mut reports: BTreeMap<_, Offsets> = BTreeMap::new();
        for (number, partition) in (0..).zip(&self.partitions) {
            let Leader { node, epoch } = state.shard(id(number)).unwrap().leader.unwrap();
            let extent = Extent {
                start: partition.start,
                end: partition.end(),
                overrun: None,
            };
            let own = reports.entry((node, epoch)).or_default();
            own.extents.insert(id(number), extent);
        }
        for ((node, epoch), offsets) in reports {
            let node = key(node.0);
            self.core
                .record_extents(Session { node, epoch }, offsets)
                .unwrap();
        }
    }

    fn has_expired(&self, consumer: &Consumer, number: usize) -> bool {
        let extents = self.core.extents_of(&[id(number as u32)]).unwrap();
        let offset = self.offset(consumer, number);
        extents.values().any(|extent| offset < Some(extent.start))
    }

    fn is_named(&self, consumer: &Consumer) -> bool {
        let lag_statuses = self.core.lag_statuses(&[consumer.group]).unwrap();
        let extents = self.core.extents(&[TOPIC].into()).unwrap();
        lag_statuses.values().any(|status| status.setback.is_some())
            || extents
                .iter()
                .any(|(id, extent)| extent.has_expired(self.offset(consumer, id.number as usize)))
    }

    fn judge(&self, consumer: &mut Consumer) -> Checked {
        let now = self.core.host.now;
        let is_named = self.is_named(consumer);
        let delays = self
            .partitions
            .iter()
            .enumerate()
            .filter_map(|(number, partition)| {
                let offset = self.offset(consumer, number).unwrap_or(0);
                Some(now - partition.written(offset.max(partition.start))?)
            });
        let delay = delays.max();
        consumer.waiting_since = delay.and(consumer.waiting_since.or(Some(now)));
        let calm = now.saturating_sub(self.disturbed);
        if is_named || calm < RECOVERY {
            consumer.unnamed_loss = None;
        }
        let lag_statuses = self.core.lag_statuses(&[consumer.group]).unwrap();
        let counted = lag_statuses
            .values()
            .map(|status| status.expired_records)
            .sum::<u64>();
        ensure!(
            counted <= consumer.lost,
            "counts {counted} lost records of {consumer:?}"
        );
        if !is_named {
            let is_older =
                |since: Option<Millis>, time| since.is_some_and(|since| now > since + time);
            ensure!(
                !is_older(consumer.unnamed_loss, LOSS_NAMED_WITHIN),
                "does not name a loss of records at {now} ms: {consumer:?}"
            );
            let is_settled = calm > DELAY_NAMED_FROM;
            let stands_still = matches!(consumer.habit, Habit::Poisoned(_))
                && is_older(consumer.waiting_since, STANDSTILL_NAMED_WITHIN);
            ensure!(
                !(is_settled && stands_still),
                "does not name a standstill at {now} ms: {consumer:?}"
            );
            let falls_behind = matches!(consumer.habit, Habit::Slow(_))
                && self.retention.is_none()
                && delay > Some(DELAY_NAMED_FROM + self.outage_time);
            ensure!(
                !(is_settled && falls_behind),
                "does not name a growing delay at {now} ms: {consumer:?}"
            );
            return Ok(());
        }
        let keeps_up = match consumer.habit {
            // Until a new leader has seen one whole rest, that looks like a standstill.
            Habit::ReadsToEnd(_, most) => {
                let is_known = |ended| self.elected < ended && ended + LAG_INTERVAL_MS < now;
                most < 25 * SECOND || consumer.whole_rest.is_some_and(is_known)
            }
            Habit::Delayed(_) => true,
            Habit::Poisoned(time) => now < time,
            Habit::Slow(_) => false,
        };
        ensure!(
            !keeps_up || consumer.lost > 0,
            "names one that keeps up at {now} ms, as {lag_statuses:?}: {consumer:?}"
        );
        Ok(())
    }

    fn disturb(&mut self) {
        let now = self.core.host.now;
        match self.random.below(3_000) {
            0 => {
                self.core.promote(now);
                self.elected = now;
            }
            1 => self.outage_end = now + self.random.below(120 * SECOND),
            _ => {}
        }
        self.outage_time += if now < self.outage_end { STEP } else { 0 };
        self.disturbed = self.disturbed.max(self.elected).max(self.outage_end);
    }
}

fn simulate(seed: u64) -> Checked {
    let mut world = World::new(seed);
    let mut consumers = Vec::from_iter((0..GROUPS).map(|number| world.join(number)));
    for now in (STEP..END).step_by(STEP as usize) {
        world.core.host.now = now;
        world.disturb();
        if now >= world.outage_end {
            world.produce(&mut consumers);
            for consumer in &mut consumers {
                world.consume(consumer);
            }
        }
        if now % SECOND != 0 {
            continue;
        }
        if now >= world.outage_end {
            world.report();
        }
        if now % LAG_INTERVAL_MS == 0 {
            let polls = Vec::from_iter(consumers.iter().map(|consumer| (consumer.member, 0)));
            world.core.record_polls(&polls);
            world.core.sample_lags().unwrap();
        }
        consumers
            .iter_mut()
            .try_for_each(|consumer| world.judge(consumer))?;
    }
    Ok(())
}

#[test]
fn simulation_finds_the_planted_mistakes() {
    for (mutation, finding) in [
        (Mutation::LossesIgnored, "does not name a loss"),
        (Mutation::GrowthByTrendAlone, "names one that keeps up"),
    ] {
        plant(Some(mutation));
        assert!(
            (0..100).any(|seed| simulate(seed).is_err_and(|found| found.contains(finding))),
            "{finding}"
        );
    }
}

mod slow {
    use super::*;

    #[test]
    fn warnings_about_consumers_are_true_in_a_sample_of_seeds() {
        let failures = seeds(50).filter_map(|seed| Some((seed, simulate(seed).err()?)));
        assert_eq!(Vec::from_iter(failures.take(10)), []);
    }
}
