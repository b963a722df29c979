//! Polling with a deadline. Tests wait only through this module.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Bounds of the pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Blocks until `check` returns a value. Fails with `what` after `deadline`.
pub fn until<T>(what: &str, deadline: Duration, mut check: impl FnMut() -> Option<T>) -> Result<T> {
    let start = Instant::now();
    let end = start + deadline;
    loop {
        if let Some(found) = check() {
            return Ok(found);
        }
        if Instant::now() >= end {
            bail!("{what}: not within {deadline:?}");
        }
        // A check may be a request or a process. Backing off adds at most a tenth to the wait.
        std::thread::sleep((start.elapsed() / 10).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX));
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

/// Lets `time` pass, in a test whose subject is time: something must not happen before `what` is over.
pub fn outlast(what: &str, time: Duration) {
    println!("outlasting {what}: {time:?}");
    std::thread::sleep(time);
}

/// Sleeps between the steps of a load or a fault that has a rate.
pub fn pace(time: Duration) {
    std::thread::sleep(time);
}

/// Sleeps, for rate limiting.
pub async fn rest(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Sleeps briefly before a retry.
pub async fn back_off() {
    tokio::time::sleep(POLL_INTERVAL).await;
}
