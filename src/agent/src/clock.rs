//! The agent's clock, as the core gets it.

use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::Instant;

/// A moment, as the time since the clock was first read.
pub type Time = Duration;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

pub fn now() -> Time {
    START.elapsed()
}
