//! The counters and histograms that the driver and the application's calls share.

use std::time::Duration;

use network::prometheus::Observed;
use parking_lot::Mutex;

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
    pub(crate) appends: RequestMeter,
    /// The calls of [`Anywhere`](crate::Anywhere).
    pub(crate) relays: RequestMeter,
    pub(crate) relay_retries: u64,
    /// The calls of [`Broker::call`](crate::Broker::call).
    pub(crate) calls: RequestMeter,
    pub(crate) syncs: Histogram,
    pub(crate) refused_connections: u64,
    pub(crate) applied_commands: u64,
    /// The time that the state machines have spent on commands, restores and questions.
    pub(crate) machine_time: Duration,
    pub(crate) machine_failures: u64,
    pub(crate) written_snapshots: u64,
    pub(crate) waiting_callers: u64,
    pub(crate) leader_tasks: u64,
    pub(crate) leader_task_failures: u64,
}

/// The requests of one kind that have ended.
#[derive(Clone, Default)]
pub(crate) struct RequestMeter {
    /// The number of requests with each of the [`OUTCOMES`].
    pub(crate) outcomes: [u64; OUTCOMES.len()],
    /// The times of those that have succeeded.
    pub(crate) times: Histogram,
}

/// Adds one to a field of the [`Meters`] until it is dropped.
pub(crate) struct Gauge<'a> {
    meters: &'a Mutex<Meters>,
    field: fn(&mut Meters) -> &mut u64,
}

impl Gauge<'_> {
    pub(crate) fn raise(meters: &Mutex<Meters>, field: fn(&mut Meters) -> &mut u64) -> Gauge<'_> {
        *field(&mut meters.lock()) += 1;
        Gauge { meters, field }
    }
}

impl Drop for Gauge<'_> {
    fn drop(&mut self) {
        *(self.field)(&mut self.meters.lock()) -= 1;
    }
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

impl RequestMeter {
    pub(crate) fn note<T>(&mut self, result: &Result<T, Error>, time: Option<Duration>) {
        let [acknowledged, overloaded, not_leader, refused, unknown] = &mut self.outcomes;
        *match result {
            Ok(_) => {
                time.into_iter().for_each(|time| self.times.observe(time));
                acknowledged
            }
            Err(Error::NotLeader(_) | Error::Sealed) => not_leader,
            Err(Error::OutcomeUnknown(_)) => unknown,
            Err(error) if error.is_overloaded() => overloaded,
            Err(_) => refused,
        } += 1;
    }
}
