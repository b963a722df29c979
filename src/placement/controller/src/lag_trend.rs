//! Whether the lag of a consumer group grows although it falls most of the time, as when a job writes in bursts.
//!
//! Between two bursts such a lag falls to a low. The consumer group keeps up if it is empty then, and falls behind if
//! the lows rise. The period of the bursts is unknown, so the lows are compared over windows of several lengths.

use crate::LAG_INTERVAL_MS;
use placement_model::entity::Millis;
use std::collections::VecDeque;

const SAMPLES_PER_BUCKET: u64 = 4;
const BUCKET_MS: Millis = SAMPLES_PER_BUCKET * LAG_INTERVAL_MS;
/// The lengths of the windows, in buckets. The longest is a little over an hour.
const WINDOWS: [usize; 8] = [2, 3, 6, 12, 24, 48, 96, 192];
/// A comparison takes three windows.
const BUCKETS_MAX: usize = 3 * WINDOWS[WINDOWS.len() - 1];
/// A rise counts if the consumers need longer than this to read it. A smaller one can come from the sampling.
const NOISE_MS: Millis = 2 * LAG_INTERVAL_MS;
/// The buckets over which the present rate of reading is measured: five minutes.
const RECENT_BUCKETS: usize = 15;
/// The consumers catch up if they now read at this percentage of the rate of the writes.
const CATCH_UP_PERCENT: u128 = 110;

/// The lag of a consumer group since it has fallen behind.
#[derive(Debug)]
pub(super) struct LagTrend {
    /// Newest first.
    buckets: VecDeque<Bucket>,
    /// The bucket that is being filled, and its number of samples.
    open: (Bucket, u64),
    is_growing: bool,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// The lowest lag.
    low: u64,
    /// The records that were committed.
    read: u64,
}

impl Bucket {
    const EMPTY: Bucket = Bucket {
        low: u64::MAX,
        read: 0,
    };
}

impl LagTrend {
    /// Begins after a time whose lowest lag was `low`.
    pub(super) fn new(low: u64) -> LagTrend {
        LagTrend {
            buckets: [Bucket { low, read: 0 }].into(),
            open: (Bucket::EMPTY, 0),
            is_growing: false,
        }
    }

    /// Takes in a sample of the lag, and the records that were committed since the previous one.
    pub(super) fn record(&mut self, lag: u64, read: u64) {
        let (bucket, samples) = &mut self.open;
        bucket.low = bucket.low.min(lag);
        bucket.read = bucket.read.saturating_add(read);
        *samples += 1;
        if *samples == SAMPLES_PER_BUCKET {
            let (bucket, _) = std::mem::replace(&mut self.open, (Bucket::EMPTY, 0));
            self.buckets.truncate(BUCKETS_MAX - 1);
            self.buckets.push_front(bucket);
            let buckets = &*self.buckets.make_contiguous();
            self.is_growing = WINDOWS.iter().any(|window| grows_over(buckets, *window));
        }
    }

    pub(super) fn is_growing(&self) -> bool {
        self.is_growing
    }
}

fn records_read(buckets: &[Bucket]) -> u128 {
    buckets.iter().map(|bucket| u128::from(bucket.read)).sum()
}

/// Whether the lowest lag has risen from each of the last three windows to the next, and is likely to go on rising.
fn grows_over(buckets: &[Bucket], window: usize) -> bool {
    let lows = buckets.chunks(window).take(3);
    let lows = lows.filter_map(|part| part.iter().map(|bucket| u128::from(bucket.low)).min());
    let [newest, middle, oldest] = Vec::from_iter(lows)[..] else {
        return false;
    };
    let compared = &buckets[..2 * window];
    let (read, length) = (records_read(compared), compared.len() as u128);
    let noise = read * u128::from(NOISE_MS) / (length * u128::from(BUCKET_MS));
    if middle <= oldest + noise || newest <= middle + noise {
        return false;
    }
    // The lows also rise while one long burst is being worked off.
    let mut neighbors = buckets[..=window].windows(2);
    let has_new_burst = neighbors.any(|pair| pair[0].low > pair[1].low);
    let recent = &compared[..RECENT_BUCKETS.min(window)];
    let written = read + 2 * (newest - middle);
    let catches_up =
        100 * records_read(recent) * length > CATCH_UP_PERCENT * written * recent.len() as u128;
    has_new_burst && !catches_up
}
