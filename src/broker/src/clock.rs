//! The wall clock, which stamps records for their retention. Timeouts use tokio's monotonic clock.

use std::time::UNIX_EPOCH;

pub(crate) fn unix_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
