//! Wall clock access for this crate.

use std::time::{SystemTime, UNIX_EPOCH};

/// Current Unix time in seconds; 0 if the clock is before 1970.
#[allow(clippy::disallowed_methods, reason = "this is the clock module")]
pub fn unix_seconds() -> u64 {
    seconds_since_epoch(SystemTime::now())
}

/// Converts a timestamp to Unix seconds.
pub fn seconds_since_epoch(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}
