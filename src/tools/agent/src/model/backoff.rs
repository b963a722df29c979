//! The delays between attempts.

pub use network::backoff::Backoff;
use std::time::Duration;

const DELAY_FIRST: Duration = Duration::from_millis(50);

/// The backoff for quick retries, such as those of hooks.
pub const SHORT_BACKOFF: Backoff = Backoff::new(DELAY_FIRST, Duration::from_secs(2));
/// The backoff for slow retries, such as the restarts of a program.
pub const LONG_BACKOFF: Backoff = Backoff::new(DELAY_FIRST, Duration::from_secs(30));
