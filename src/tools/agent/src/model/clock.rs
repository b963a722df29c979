//! The agent's clock, as the core gets it.

use rustix::time::{ClockId, clock_gettime};
use std::sync::LazyLock;
use std::time::Duration;

/// A moment, as the time since the clock was first read.
pub type Time = Duration;

static START: LazyLock<Duration> = LazyLock::new(since_boot);

pub fn now() -> Time {
    let start = *START;
    since_boot().saturating_sub(start)
}

/// Includes the time for which the machine was suspended, as a lease must.
pub fn since_boot() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}
