//! Polling with a deadline. Tests wait only through this module.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Short compared with anything awaited, long compared with the cost of a check.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Blocks until `check` returns a value. Fails with `what` after `deadline`.
pub fn until<T>(what: &str, deadline: Duration, mut check: impl FnMut() -> Option<T>) -> Result<T> {
    let end = Instant::now() + deadline;
    loop {
        if let Some(found) = check() {
            return Ok(found);
        }
        if Instant::now() >= end {
            bail!("{what}: not within {deadline:?}");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Like [`until`], but yields to the runtime between checks.
pub async fn until_async(
    what: &str,
    deadline: Duration,
    mut check: impl FnMut() -> bool,
) -> Result<()> {
    let end = Instant::now() + deadline;
    while !check() {
        if Instant::now() >= end {
            bail!("{what}: not within {deadline:?}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Sleeps, for rate limiting.
pub async fn rest(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Sleeps briefly before a retry.
pub async fn back_off() {
    tokio::time::sleep(POLL_INTERVAL).await;
}
