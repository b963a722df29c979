//! Smooths the brokers' reports into a load per shard. The load belongs to the shard and not to a broker, so the
//! effect of a move is known before the brokers have measured it.

use super::layout::{Layout, ShardLayout};
use super::per_shard::PerShard;
use super::reports::Reports;
use placement_model::entity::*;
use std::collections::BTreeSet;

/// A sample has a weight of one in this many.
const WINDOW: u8 = 8;
/// After this many consecutive outliers on the same side, the load has really changed and the average restarts.
const OUTLIERS_MAX: u8 = 3;
/// Samples that are skipped after a leader change, because their measurement may span both roles.
const SETTLING_SAMPLES: u8 = 2;
/// Samples after that in which a shard does not shrink, because a late report of a new replica has only a part of it.
const LATE_SAMPLES: u8 = 3;
/// Most samples for which a job may cost more after a start without that counting: five minutes by default.
const WARM_UP_SAMPLES: u8 = 60;
/// A job that has moved this often without the time to warm up stays until it has had that time.
const HASTY_MOVES_MAX: u8 = 3;
/// A follower's rate that is within the leader's divided by this counts as the same. Otherwise noise would decide
/// whether a leader transfer adds to a resource such as the inbound network.
const SAME_RATE_DIVISOR: u64 = 20;
/// From the first percentage of its CPU, a broker's shards get less than they need. Below the second, they get it
/// again.
const SATURATED_PERCENT: u64 = 95;
const RELIEVED_PERCENT: u64 = 90;

/// Binary digits after the point in an average.
const FRACTION_BITS: u32 = 8;

/// The smoothed loads of a cluster's shards, by group and number.
#[derive(Debug, Default)]
pub(super) struct Smoother(PerShard<Smoothed>);

#[derive(Clone, Copy, Debug, Default)]
struct Smoothed {
    /// The largest replica, in bytes. Not smoothed: it is not noisy, and watermarks need it promptly.
    size: u64,
    /// Whether an in-sync replica has a recent report. Otherwise `size` is an old one, or none.
    is_sized: bool,
    leader: Rates,
    follower: Rates,
    leader_epoch: u64,
    /// Samples still to skip.
    settling: u8,
    /// See [`LATE_SAMPLES`].
    late: u8,
    /// Whether the average of its CPU time has samples from a saturated leader.
    is_understated: bool,
    /// Whether it was ever sampled on a leader that was not saturated.
    is_known: bool,
    /// Samples for which it may still be warming up.
    warming: u8,
    /// See [`HASTY_MOVES_MAX`].
    hasty_moves: u8,
    /// Samples since the last of those.
    rested: u8,
}

/// Moving averages of the rates, indexed by resource. They damp noise and brief spikes, but follow a lasting change
/// after [`OUTLIERS_MAX`] samples.
#[derive(Clone, Copy, Debug, Default)]
struct Rates {
    averages: [u64; Resource::COUNT],
    /// Samples in each average, at most [`WINDOW`].
    samples: [u8; Resource::COUNT],
    /// Consecutive outliers; negative if they were below the average.
    outliers: [i8; Resource::COUNT],
}

/// What has been measured of a shard.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measured {
    /// The size of a replica, in bytes; `None` while no in-sync replica has a recent report.
    pub(super) size: Option<u64>,
    /// Whether the rates of its leader were ever reported.
    pub(super) has_rates: bool,
    /// Whether it is new, and has yet to show how much memory it needs. No load plan moves it meanwhile.
    pub(super) awaits_memory: bool,
    /// Whether it is a job that has to finish warming up before a load plan moves it again.
    pub(super) must_rest: bool,
}

/// Looks up what each broker has reported, for shards in ascending order.
pub(super) struct ReportCursors<'a> {
    rests: Vec<Option<&'a [(ShardId, Resources)]>>,
    /// Whether each broker measures memory.
    pub(super) has_memory: Vec<bool>,
}

impl<'a> ReportCursors<'a> {
    /// Omits stale reports.
    pub(super) fn new(layout: &Layout, reports: &'a Reports, now: Millis) -> ReportCursors<'a> {
        let interval = layout.load.settings.report_interval_ms;
        let cursors = layout.nodes.iter().map(|node| {
            let reported = reports.of(node).filter(|it| !it.is_stale(interval, now));
            reported.map(|reported| reported.shards.as_slice())
        });
        let has_memory = |broker| {
            reports
                .of(broker)
                .is_some_and(|reported| reported.capacity.memory > 0)
        };
        ReportCursors {
            rests: cursors.collect(),
            has_memory: layout.nodes.iter().map(has_memory).collect(),
        }
    }

    /// The load of a shard on a broker; `None` if the broker has no recent report.
    pub(super) fn load(&mut self, node: u32, shard: ShardId) -> Option<Resources> {
        let rest = self.rests[node as usize].as_mut()?;
        while rest.first().is_some_and(|(id, _)| *id < shard) {
            *rest = &rest[1..];
        }
        let listed = rest.first().filter(|(id, _)| *id == shard);
        Some(listed.map(|(_, load)| *load).unwrap_or_default())
    }
}

impl Smoother {
    /// Takes one sample of every shard, and forgets deleted groups.
    pub(super) fn sample(&mut self, layout: &Layout, reports: &Reports, now: Millis) {
        let mut cursors = ReportCursors::new(layout, reports, now);
        let cpu_percents: Vec<_> = layout
            .nodes
            .iter()
            .map(|broker| reports.of(broker)?.cpu_percent())
            .collect();
        let warming = self
            .0
            .aligned(layout, Smoothed::default())
            .filter(|(shard, smoothed)| layout.is_assignment(shard) && smoothed.leader_epoch != 0)
            .filter_map(|(shard, smoothed)| {
                smoothed.count_moves(shard.leader_epoch);
                let has_started = smoothed.leader_epoch != shard.leader_epoch
                    || layout.restarted.contains(&shard.id);
                smoothed.warming = if smoothed.is_known && has_started {
                    WARM_UP_SAMPLES
                } else {
                    smoothed.warming.saturating_sub(1)
                };
                shard.current_leader.filter(|_| smoothed.warming > 0)
            });
        let warming = BTreeSet::from_iter(warming);
        for (shard, smoothed) in self.0.aligned(layout, Smoothed::default()) {
            let percent = shard
                .current_leader
                .and_then(|leader| cpu_percents[leader as usize])
                .unwrap_or(RELIEVED_PERCENT);
            // Beside a job that warms up, the others get less than usual.
            let is_distorted = percent >= SATURATED_PERCENT
                && shard
                    .current_leader
                    .is_some_and(|leader| warming.contains(&leader));
            let before = *smoothed;
            smoothed.note_saturation(percent);
            let sample = smoothed.sample(shard, &mut cursors);
            smoothed.is_known |= sample.is_some() && percent < SATURATED_PERCENT;
            if (1..WARM_UP_SAMPLES).contains(&smoothed.warming)
                && !is_distorted
                && sample.is_some_and(|sample| before.leader.is_usual(sample))
            {
                smoothed.warming = 0;
            }
            if smoothed.warming > 0 || is_distorted && smoothed.is_known {
                smoothed.leader = before.leader;
                smoothed.is_understated = before.is_understated;
            }
        }
    }

    /// The last known load of each shard of the layout, and how much of it has been measured.
    pub(super) fn loads(&self, layout: &Layout) -> (Vec<ShardLoad>, Vec<Measured>) {
        let load = |(shard, smoothed): (&ShardLayout, Option<&Smoothed>)| {
            let smoothed = smoothed?;
            // Whatever an owner stores stays behind when the shard moves.
            let (size, is_sized) = if layout.is_assignment(shard) {
                (0, true)
            } else {
                (smoothed.size, smoothed.is_sized)
            };
            let [leader, own] =
                [&smoothed.leader, &smoothed.follower].map(|rates| rates.with_size(size));
            let is_noise = |it| leader[it].abs_diff(own[it]) <= leader[it] / SAME_RATE_DIVISOR;
            let follower = Resources::from_fn(|it| if is_noise(it) { leader[it] } else { own[it] });
            let load = ShardLoad { leader, follower };
            let (size, has_rates) = (is_sized.then_some(size), !smoothed.leader.is_empty());
            Some((
                load,
                Measured {
                    size,
                    has_rates,
                    awaits_memory: false,
                    must_rest: smoothed.hasty_moves >= HASTY_MOVES_MAX,
                },
            ))
        };
        let loads = self.0.of(layout).map(load);
        loads.map(Option::unwrap_or_default).unzip()
    }
}

impl Smoothed {
    fn count_moves(&mut self, leader_epoch: u64) {
        if ![0, leader_epoch].contains(&self.leader_epoch) {
            self.hasty_moves = self.hasty_moves.saturating_add(1);
            self.rested = 0;
        } else if self.rested < WARM_UP_SAMPLES {
            self.rested += 1;
        } else {
            self.hasty_moves = 0;
        }
    }

    /// Restarts the average of the CPU time once the leader has time to spare.
    fn note_saturation(&mut self, leader_percent: u64) {
        self.is_understated |= leader_percent >= SATURATED_PERCENT;
        if leader_percent < RELIEVED_PERCENT && std::mem::take(&mut self.is_understated) {
            self.leader.samples[Resource::Cpu as usize] = 0;
        }
    }

    /// Returns the leader's load, if that has counted.
    fn sample(
        &mut self,
        shard: &ShardLayout,
        cursors: &mut ReportCursors<'_>,
    ) -> Option<Resources> {
        let known_epoch = std::mem::replace(&mut self.leader_epoch, shard.leader_epoch);
        if known_epoch != 0 && known_epoch != shard.leader_epoch {
            self.settling = SETTLING_SAMPLES;
            self.late = LATE_SAMPLES;
        }
        let (mut size, mut leader) = (None, None);
        let (mut followers, mut count) = (Resources::default(), 0);
        for node in shard.isr() {
            let Some(load) = cursors.load(node, shard.id) else {
                continue;
            };
            size = size.max(Some(load.disk));
            if shard.current_leader == Some(node) {
                leader = Some(load);
            } else {
                (followers, count) = (followers + load, count + 1);
            }
        }
        // The only report may be that of a new replica, from before it had caught up.
        self.is_sized = size.is_some() && (self.is_sized || self.settling == 0);
        if self.settling > 0 {
            self.settling -= 1;
            // A new replica may not have been reported yet.
            self.size = self.size.max(size.unwrap_or_default());
            return None;
        }
        self.size = size
            .filter(|size| self.late == 0 || *size > self.size)
            .unwrap_or(self.size);
        self.late = self.late.saturating_sub(1);
        let follower = (count > 0).then(|| Resources::from_fn(|it| followers[it] / count));
        if let Some(leader) = leader
            .as_mut()
            .filter(|_| !shard.is_steady && !self.leader.is_empty())
        {
            // A move can take hours, so sampling goes on. Only a rise that the copy cannot explain counts.
            let known = self.leader.with_size(0).bytes_out;
            let least = leader.bytes_out.saturating_sub(copy_rate(shard, cursors));
            leader.bytes_out = known.clamp(least, leader.bytes_out);
        }
        for (rates, sample) in [(&mut self.leader, leader), (&mut self.follower, follower)] {
            if let Some(sample) = sample.filter(|_| shard.is_serving || rates.is_empty()) {
                rates.add(sample);
            }
        }
        leader
    }
}

/// The most bytes per second that the replicas which are not in sync may be receiving.
fn copy_rate(shard: &ShardLayout, cursors: &mut ReportCursors<'_>) -> u64 {
    let copying = (0..)
        .zip(&shard.replicas)
        .filter(|(at, _)| shard.in_sync >> at & 1 == 0);
    let rates = copying.map(|(_, node)| {
        cursors
            .load(*node, shard.id)
            .map_or(u64::MAX, |it| it.bytes_in)
    });
    rates.fold(0, u64::saturating_add)
}

impl Rates {
    fn is_empty(&self) -> bool {
        self.samples == [0; Resource::COUNT]
    }

    /// Whether the CPU time is no outlier above its average.
    fn is_usual(&self, sample: Resources) -> bool {
        let usual = self.with_size(0);
        sample.cpu <= usual.cpu + usual.cpu / 2
    }

    fn add(&mut self, sample: Resources) {
        for rate in Resource::ALL
            .into_iter()
            .filter(|resource| !resource.is_size())
        {
            let at = rate as usize;
            let sample = sample[rate] << FRACTION_BITS;
            let average = self.averages[at];
            // The usual case for a resource that is not measured.
            if sample == average {
                self.samples[at] = WINDOW.min(self.samples[at] + 1);
                self.outliers[at] = 0;
                continue;
            }
            // An outlier differs from the average by more than a factor of 1.5.
            let clamped = sample.clamp(average - average / 3, average + average / 2);
            let side = sample.cmp(&clamped) as i8;
            let continues = self.outliers[at].signum() == side;
            self.outliers[at] = side + if continues { self.outliers[at] } else { 0 };
            if self.samples[at] == 0 || self.outliers[at].unsigned_abs() == OUTLIERS_MAX {
                (self.averages[at], self.samples[at], self.outliers[at]) = (sample, 1, 0);
                continue;
            }
            self.samples[at] = WINDOW.min(self.samples[at] + 1);
            let weight = u64::from(self.samples[at]);
            self.averages[at] = (average * (weight - 1) + clamped) / weight;
        }
    }

    fn with_size(&self, disk: u64) -> Resources {
        let rounded = |average: u64| (average + (1 << (FRACTION_BITS - 1))) >> FRACTION_BITS;
        let rates = Resources::from_fn(|resource| rounded(self.averages[resource as usize]));
        Resources { disk, ..rates }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn averaged(samples: impl IntoIterator<Item = u64>) -> u64 {
        let mut rates = Rates::default();
        for requests in samples {
            rates.add(Resources {
                requests,
                ..Resources::default()
            });
        }
        rates.with_size(0).requests
    }

    #[test]
    fn brief_spike_barely_moves_the_average() {
        let average = averaged([100; 8].into_iter().chain([100_000; 2]));
        assert!((101..=115).contains(&average), "{average}");
    }

    #[test]
    fn lasting_change_is_followed_after_three_samples() {
        assert_eq!(averaged([100; 8].into_iter().chain([900; 3])), 900);
        assert_eq!(averaged([100; 8].into_iter().chain([0; 3])), 0);
        assert_eq!(averaged([0; 8].into_iter().chain([7; 3])), 7);
    }

    #[test]
    fn noise_is_averaged_out() {
        let average = averaged([90, 110].into_iter().cycle().take(40));
        assert!((99..=101).contains(&average), "{average}");
    }
}
