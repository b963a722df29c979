//! Handles accept errors, which usually mean that the process is out of file descriptors or memory until other
//! connections close.

use parking_lot::Mutex;
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// Delay before the next accept. Retrying at once would only burn CPU.
const PAUSE: Duration = Duration::from_millis(50);
/// Minimum time between log lines; doubles with each line.
const SILENCE_MIN: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(600);

/// Shared by all listeners, since the shortage affects the whole process.
static FAILURES: Mutex<Failures> = Mutex::new(Failures::NONE);

/// Logs a failed accept, with decreasing frequency, and waits before the next attempt.
pub async fn accept_failed(target: &str, error: &io::Error) {
    let count = FAILURES.lock().add(Instant::now());
    if let Some(count) = count {
        log::warn!(target: target, "accept a connection: {error} (failures since the last such line: {count})");
    }
    tokio::time::sleep(PAUSE).await;
}

/// Accepts that failed.
#[derive(Debug)]
struct Failures {
    /// Failures since the last line.
    count: u64,
    silence: Duration,
    silent_until: Option<Instant>,
}

impl Failures {
    const NONE: Failures = Failures {
        count: 0,
        silence: SILENCE_MIN,
        silent_until: None,
    };

    /// Counts a failure. If a line is due, returns the count since the last one.
    fn add(&mut self, now: Instant) -> Option<u64> {
        self.count += 1;
        self.silence = match self.silent_until {
            Some(until) if now < until => return None,
            Some(until) if now < until + self.silence => (2 * self.silence).min(SILENCE_MAX),
            // No failures for a while: start over.
            _ => SILENCE_MIN,
        };
        self.silent_until = Some(now + self.silence);
        Some(std::mem::take(&mut self.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persistent_failure_logs_few_lines() {
        let (mut failures, start) = (Failures::NONE, Instant::now());
        let attempts = 3600 * 20_u32;
        let lines: Vec<u64> = (0..attempts)
            .filter_map(|attempt| failures.add(start + attempt * PAUSE))
            .collect();
        assert!((10..20).contains(&lines.len()), "{lines:?}");
        assert_eq!(
            lines[..2],
            [1, 20],
            "the first at once, then after a second"
        );
        let later = start + attempts * PAUSE + 3 * SILENCE_MAX;
        assert!(failures.add(later).is_some(), "a new outage is logged");
        assert_eq!(failures.silence, SILENCE_MIN);
    }
}
