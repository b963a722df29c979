//! The only module of this crate that reads a clock. The core counts ticks, and the state machine sees the timestamp
//! that the leader wrote into the log.

use crate::log_time::{ClockReading, LogTime, Reference};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::time::{Interval, MissedTickBehavior};

/// Wall clock in ms since the Unix epoch; 0 if the system clock is earlier.
#[allow(clippy::disallowed_methods, reason = "this is the clock module")]
pub(crate) fn wall_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| {
            u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
        })
}

/// A running measurement of elapsed time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts measuring now.
    #[allow(clippy::disallowed_methods, reason = "this is the clock module")]
    pub(crate) fn start() -> Self {
        Stopwatch(Instant::now())
    }

    /// Time since the start.
    pub(crate) fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

/// Log time, shared by the driver and all handles.
pub(crate) struct LogClock {
    started: Stopwatch,
    time: Mutex<LogTime>,
    is_known: AtomicBool,
}

impl LogClock {
    pub(crate) fn start() -> Self {
        LogClock {
            started: Stopwatch::start(),
            time: Mutex::default(),
            is_known: AtomicBool::new(false),
        }
    }

    /// See [`LogTime::now_ms`].
    pub(crate) fn now_ms(&self) -> u64 {
        self.with(|time, now| time.now_ms(now))
    }

    /// See [`LogTime::is_known`]. Once that holds, this reads no clock.
    pub(crate) fn is_known(&self) -> bool {
        if !self.is_known.load(Relaxed) && self.with(LogTime::is_known) {
            self.is_known.store(true, Relaxed);
        }
        self.is_known.load(Relaxed)
    }

    /// See [`LogTime::raise`].
    pub(crate) fn raise(&self, time_ms: u64) {
        self.time.lock().raise(time_ms);
    }

    /// See [`LogTime::follow`].
    pub(crate) fn follow(&self, stamp_ms: u64, leads: bool) {
        self.with(|time, now| time.follow(stamp_ms, leads, now));
    }

    /// See [`LogTime::adopt`].
    pub(crate) fn adopt(&self, leader_ms: u64) {
        self.with(|time, now| time.adopt(leader_ms, now));
    }

    /// Replaces this machine's wall clock by one that reads `wall_ms` now, or that is not known yet.
    pub(crate) fn set_reference(&self, wall_ms: Option<u64>) {
        self.with(|time, now| {
            time.reference = wall_ms.map_or(Reference::Awaited, |wall_ms| {
                let wall = Duration::from_millis(wall_ms);
                Reference::Reported(ClockReading { wall, ..now })
            });
        });
    }

    fn with<T>(&self, act: impl FnOnce(&mut LogTime, ClockReading) -> T) -> T {
        let now = ClockReading {
            wall: Duration::from_millis(wall_ms()),
            steady: self.started.elapsed(),
        };
        // Plain numbers: a panic cannot leave them inconsistent.
        let mut time = self.time.lock();
        act(&mut time, now)
    }
}

/// Resolves once the duration has elapsed on the stopwatch; never for `None`. Cancel-safe.
pub(crate) async fn passed(deadline: Option<(Stopwatch, Duration)>) {
    match deadline {
        Some((since, time)) => tokio::time::sleep(time.saturating_sub(since.elapsed())).await,
        None => std::future::pending().await,
    }
}

/// The driver's tick interval; the first tick comes after one period. Missed ticks are not replayed: a burst after a
/// stall would look like an elapsed election timeout and start a needless election.
pub(crate) fn ticker(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(tokio::time::Instant::now() + period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
