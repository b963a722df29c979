//! Decides when the shards of an elastic group are split and merged: quickly in one direction, slowly in the other.

mod status;

use placement_model::entity::*;
use placement_model::scaling::Scaling;
use placement_model::{Command, State, counted};
use status::{Blocker, ScalingStatus};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A shard above this percentage of the target is split, and two that are together below the next one are merged.
const SPLIT_PERCENT: u64 = 125;
const MERGE_PERCENT: u64 = 70;
/// A split has not divided the load if one child has this percentage of it.
const UNDIVIDED_PERCENT: u128 = 90;
const CHILDREN_MAX: usize = 4;
/// The first reports of a leader may cover a time in which it did not lead.
const SKIPPED_SAMPLES: usize = 2;
/// The load is the median of this many samples, so one spike splits nothing.
const WINDOW: usize = 3;
/// The pause after a change that has failed. It doubles, because each attempt holds up appends.
const RETRY_MS: Millis = 60_000;
const DOUBLINGS_MAX: u32 = 4;
/// A split within this many merge delays after a merge doubles the group's delay. It halves after the next many.
const FLAP_DELAYS: u64 = 4;
const CALM_DELAYS: u64 = 24;

/// The history of one group. A new leader of the center begins anew, which only delays its decisions.
#[derive(Debug, Default)]
pub(crate) struct Scaler {
    /// The open shards, in the order of their ranges.
    shards: Vec<Tracked>,
    merged: Option<Millis>,
    /// How often the merge delay is doubled, and since when.
    doublings: u32,
    doubled: Millis,
}

#[derive(Debug, Default)]
struct Tracked {
    number: u32,
    leader_epoch: u64,
    /// Percentages of the target, oldest first.
    samples: Vec<u64>,
    /// The next shard, and since when the two have been cool.
    cool: Option<(u32, Millis)>,
    attempts: u32,
    retry: Millis,
    /// Whether a change of it is running, or was just decided.
    is_changing: bool,
    status: ScalingStatus,
}

impl Tracked {
    fn percent(&self) -> Option<u64> {
        let mut window: [u64; WINDOW] = self.samples.get(SKIPPED_SAMPLES..)?.try_into().ok()?;
        window.sort_unstable();
        Some(window[WINDOW / 2])
    }
}

/// One decision about a group.
struct Round<'a> {
    scaler: &'a mut Scaler,
    state: &'a State,
    group: GroupId,
    scaling: Scaling,
    lineages: Vec<&'a Lineage>,
    /// The open shards after the changes so far.
    count: usize,
    now: Millis,
    commands: Vec<Command>,
}

impl Scaler {
    /// Takes one sample. `rate` gives the bytes per second that a shard receives, if they are known.
    pub(crate) fn decide(
        &mut self,
        state: &State,
        group: &Group,
        rate: impl Fn(ShardId) -> Option<u64>,
        now: Millis,
    ) -> Vec<Command> {
        let Ok(scaling) = Scaling::of(&group.options, &group.settings) else {
            return Vec::new();
        };
        self.sample(state, group, |id| Some(rate(id)? * 100 / scaling.target?));
        if now > self.doubled + CALM_DELAYS * (scaling.merge_after_ms << self.doublings) {
            self.doublings = self.doublings.saturating_sub(1);
            self.doubled = now;
        }
        let lineages = Vec::from_iter(state.open_shards(group.id).map(|(_, lineage)| lineage));
        let counts = state
            .open_shards(group.id)
            .map(|(number, lineage)| match lineage.pending() {
                Some(change) if change.parents[0] == number => change.children as usize,
                Some(_) => 0,
                None => 1,
            });
        let mut round = Round {
            scaler: self,
            state,
            group: group.id,
            scaling,
            lineages,
            count: counts.sum(),
            now,
            commands: Vec::new(),
        };
        let mut order = Vec::from_iter(0..round.lineages.len());
        order.sort_by_key(|index| {
            Reverse((
                round.scaler.shards[*index].percent(),
                round.lineages[*index].range.width(),
            ))
        });
        for index in order {
            round.consider_split(index);
        }
        round.consider_merges();
        round.commands
    }

    /// What the last sample has decided about an open shard.
    pub(crate) fn status(&self, number: u32) -> Option<&ScalingStatus> {
        let shard = self.shards.iter().find(|shard| shard.number == number)?;
        Some(&shard.status)
    }

    fn sample(&mut self, state: &State, group: &Group, percent: impl Fn(ShardId) -> Option<u64>) {
        let mut known =
            BTreeMap::from_iter(self.shards.drain(..).map(|shard| (shard.number, shard)));
        for (number, lineage) in state.open_shards(group.id) {
            let id = ShardId {
                group: group.id,
                number,
            };
            let mut tracked = known.remove(&number).unwrap_or_default();
            tracked.number = number;
            tracked.is_changing = lineage.pending().is_some();
            // A shard that refuses appends is not cool.
            let writable = state.shard(id).filter(|shard| {
                !tracked.is_changing && shard.isr().count() >= group.policy.min_isr.into()
            });
            let sample = writable.and(percent(id));
            let epoch = writable.map_or(0, |shard| shard.leader_epoch);
            if std::mem::replace(&mut tracked.leader_epoch, epoch) != epoch || sample.is_none() {
                tracked.samples.clear();
            }
            tracked.samples.extend(sample);
            if tracked.samples.len() > SKIPPED_SAMPLES + WINDOW {
                tracked.samples.remove(0);
            }
            self.shards.push(tracked);
        }
    }
}

impl Round<'_> {
    fn merge_delay(&self) -> Millis {
        self.scaling.merge_after_ms << self.scaler.doublings
    }

    /// Returns why the change cannot begin.
    fn begin(
        &mut self,
        indexes: std::ops::RangeInclusive<usize>,
        children: usize,
        reason: String,
    ) -> Result<(), Blocker> {
        let parents = &mut self.scaler.shards[indexes];
        if parents.iter().any(|parent| self.now < parent.retry) {
            return Err(Blocker::RetryNotDue);
        }
        let change = Reshard {
            parents: parents.iter().map(|parent| parent.number).collect(),
            children: children as u32,
            reason,
        };
        self.state
            .check_reshard(self.group, &change)
            .map_err(Blocker::Rejected)?;
        self.count = self.count + children - parents.len();
        for parent in parents {
            parent.is_changing = true;
            parent.retry = self.now + (RETRY_MS << parent.attempts.min(DOUBLINGS_MAX));
            parent.attempts += 1;
        }
        self.commands
            .push(Command::Reshard(self.group, change, None));
        Ok(())
    }

    /// Whether a shard has nearly all the load of the range that it was split from; `None` if that is unknown.
    fn is_undivided(&self, index: usize) -> Option<bool> {
        let Some(whole) = self.lineages[index].split_from else {
            return Some(false);
        };
        let mut total = 0;
        for (shard, lineage) in self.scaler.shards.iter().zip(&self.lineages) {
            if let overlap @ 1.. = lineage.range.overlap(whole) {
                total += u128::from(shard.percent()?) * overlap / lineage.range.width();
            }
        }
        Some(u128::from(self.scaler.shards[index].percent()?) * 100 >= total * UNDIVIDED_PERCENT)
    }

    /// The blocker that the replicated state has for a shard, which stands while the load says nothing new.
    fn stored_blocker(&self, index: usize) -> Option<Blocker> {
        self.lineages[index].obstacle.clone().map(Blocker::Stored)
    }

    fn split_hot(&mut self, index: usize, percent: u64) -> Result<(), Blocker> {
        let Scaling { max_shards, .. } = self.scaling;
        match self.is_undivided(index) {
            None => return self.stored_blocker(index).map_or(Ok(()), Err),
            Some(true) => return Err(Blocker::HotKey),
            Some(false) if self.count >= max_shards => return Err(Blocker::MaxShards(max_shards)),
            Some(false) => {}
        }
        // The room is shared among the hot shards.
        let hot = self
            .scaler
            .shards
            .iter()
            .filter(|shard| !shard.is_changing && shard.percent() > Some(SPLIT_PERCENT));
        let room = (max_shards - self.count).div_ceil(hot.count());
        let children = (percent.div_ceil(100) as usize)
            .min(CHILDREN_MAX)
            .min(1 + room);
        self.begin(
            index..=index,
            children,
            format!("the load was {percent} % of the target"),
        )?;
        if self
            .scaler
            .merged
            .take()
            .is_some_and(|merged| self.now < merged + FLAP_DELAYS * self.merge_delay())
        {
            self.scaler.doublings = DOUBLINGS_MAX.min(self.scaler.doublings + 1);
            self.scaler.doubled = self.now;
        }
        Ok(())
    }

    fn consider_split(&mut self, index: usize) {
        let Scaling {
            min_shards, target, ..
        } = self.scaling;
        let percent = self.scaler.shards[index].percent();
        let blocker = match percent {
            _ if self.scaler.shards[index].is_changing => self.stored_blocker(index),
            _ if self.count < min_shards => self
                .begin(
                    index..=index,
                    2,
                    format!("the group had fewer than {min_shards} shards"),
                )
                .err(),
            Some(percent) if percent > SPLIT_PERCENT => self.split_hot(index, percent).err(),
            Some(..=100) => None,
            _ => target.and(self.stored_blocker(index)),
        };
        let obstacle = blocker.as_ref().map(Blocker::to_string);
        let shard = &mut self.scaler.shards[index];
        shard.status = match (percent, blocker) {
            (_, Some(blocker)) => ScalingStatus::NotSplit(blocker),
            _ if target.is_none() => ScalingStatus::NoTarget,
            (None, _) => ScalingStatus::LoadUnknown,
            (Some(percent), _) if percent > SPLIT_PERCENT && !shard.is_changing => {
                ScalingStatus::AwaitsSiblings { percent }
            }
            (Some(percent), _) => ScalingStatus::Measured { percent },
        };
        // The replicated state stores a blocker as its text.
        if obstacle != self.lineages[index].obstacle && !shard.is_changing {
            self.commands.push(Command::NoteObstacle(
                ShardId {
                    group: self.group,
                    number: shard.number,
                },
                obstacle,
            ));
        }
    }

    fn consider_merges(&mut self) {
        let Scaling {
            min_shards,
            max_shards,
            ..
        } = self.scaling;
        let delay = self.merge_delay();
        let sums = self
            .scaler
            .shards
            .windows(2)
            .map(|pair| Some(pair[0].percent()? + pair[1].percent()?));
        let mut pairs = Vec::from_iter(sums.enumerate());
        // Narrow ranges first, so that the remaining ones are about equal.
        pairs.sort_by_key(|(index, _)| {
            self.lineages[index + 1].range.last - self.lineages[*index].range.first
        });
        for (index, sum) in pairs {
            let [one, next, ..] = &mut self.scaler.shards[index..] else {
                continue;
            };
            one.cool
                .take_if(|(neighbor, _)| *neighbor != next.number || sum >= Some(MERGE_PERCENT));
            if one.is_changing || next.is_changing {
                continue;
            }
            let outcome = match sum {
                _ if self.count > max_shards => self.begin(
                    index..=index + 1,
                    1,
                    format!("the group had more than {}", counted(max_shards, "shard")),
                ),
                Some(sum) if sum < MERGE_PERCENT => {
                    let due = one.cool.get_or_insert((next.number, self.now)).1 + delay;
                    if self.count <= min_shards {
                        Err(Blocker::MinShards(min_shards))
                    } else if self.now < due {
                        Err(Blocker::MergeNotDue {
                            seconds_left: (due - self.now).div_ceil(1_000),
                            doublings: self.scaler.doublings,
                        })
                    } else {
                        self.begin(
                            index..=index + 1,
                            1,
                            format!("the joint load was {sum} % of the target"),
                        )
                    }
                }
                _ => continue,
            };
            match outcome {
                Ok(()) => self.scaler.merged = Some(self.now),
                Err(blocker) => {
                    for shard in &mut self.scaler.shards[index..=index + 1] {
                        shard.status = ScalingStatus::NotMerged(blocker.clone());
                    }
                }
            }
        }
    }
}
