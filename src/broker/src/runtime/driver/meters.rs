//! The counters and histograms that the driver and the builder's calls share.

use std::time::Duration;

use network::prometheus::Observed;

use crate::Error;

const BOUNDS_SECONDS: [f64; 14] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
pub(crate) const OUTCOMES: [&str; 5] = [
    "acknowledged",
    "overloaded",
    "not_leader",
    "refused",
    "unknown",
];

/// The metrics that the runtime measures itself, outside the core.
#[derive(Clone, Default)]
pub(crate) struct Meters {
    /// The number of appends with each of the [`OUTCOMES`].
    pub(crate) outcomes: [u64; OUTCOMES.len()],
    pub(crate) appends: Histogram,
    pub(crate) syncs: Histogram,
    pub(crate) refused_connections: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Histogram {
    cumulative: [u64; BOUNDS_SECONDS.len()],
    sum: f64,
    count: u64,
}

impl Histogram {
    pub(crate) fn observe(&mut self, time: Duration) {
        let seconds = time.as_secs_f64();
        self.sum += seconds;
        self.count += 1;
        for (count, bound) in self.cumulative.iter_mut().zip(BOUNDS_SECONDS) {
            *count += u64::from(seconds <= bound);
        }
    }

    pub(crate) fn observed(&self) -> Observed {
        Observed {
            cumulative: BOUNDS_SECONDS.into_iter().zip(self.cumulative).collect(),
            sum: self.sum,
            count: self.count,
        }
    }
}

impl Meters {
    pub(crate) fn note_append<T>(&mut self, result: &Result<T, Error>, time: Duration) {
        let [acknowledged, overloaded, not_leader, refused, unknown] = &mut self.outcomes;
        *match result {
            Ok(_) => {
                self.appends.observe(time);
                acknowledged
            }
            Err(Error::NotLeader(_) | Error::Sealed) => not_leader,
            Err(Error::OutcomeUnknown(_)) => unknown,
            Err(error) if error.is_overloaded() => overloaded,
            Err(_) => refused,
        } += 1;
    }
}
