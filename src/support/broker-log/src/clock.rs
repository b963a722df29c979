//! This machine's wall clock.

use std::time::UNIX_EPOCH;

/// The Unix time in milliseconds; 0 if the clock is before 1970.
pub fn unix_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
