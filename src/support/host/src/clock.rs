//! The wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

/// Current Unix time in seconds; 0 if the clock is before 1970.
#[allow(clippy::disallowed_methods, reason = "this is the clock module")]
pub fn unix_seconds() -> u64 {
    seconds_since_epoch(SystemTime::now())
}

/// Current Unix time in milliseconds; 0 if the clock is before 1970.
#[allow(clippy::disallowed_methods, reason = "this is the clock module")]
pub fn unix_millis() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Converts a timestamp to Unix seconds.
pub fn seconds_since_epoch(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}
