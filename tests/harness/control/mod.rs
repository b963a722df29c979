//! Placement performance scenarios: failover time for brokers and clients, heartbeat latency under write load, and the
//! cost of load reports. The tests run some at a small scale, and the `control` benchmark all at full size.

mod failover;
mod followers;
mod groups;
mod heartbeats;
mod reports;
mod runtime;

use std::fmt;
use std::time::Duration;

pub use failover::{Failover, measure_failover};
pub use followers::{Followers, measure_followers};
pub use groups::{ManyGroups, measure_groups};
pub use heartbeats::{Heartbeats, measure_heartbeats};
pub use reports::{ReportCost, measure_reports};
pub use runtime::DedicatedRuntime;

/// Timeout for any step on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);

/// A sorted sample of durations.
#[derive(Clone, Debug, Default)]
pub struct Latencies(Vec<Duration>);

impl Latencies {
    /// Builds a sample from unsorted durations.
    pub fn new(mut times: Vec<Duration>) -> Self {
        times.sort_unstable();
        Self(times)
    }

    /// The sample size.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The given percentile; zero if the sample is empty.
    pub fn percentile(&self, percent: usize) -> Duration {
        let last = self.0.len().saturating_sub(1);
        let at = (self.0.len() * percent / 100).min(last);
        self.0.get(at).copied().unwrap_or_default()
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, p99, worst] = [50, 99, 100].map(|percent| self.percentile(percent));
        let count = self.count();
        write!(
            out,
            "{count}, median {median:?}, p99 {p99:?}, worst {worst:?}"
        )
    }
}
