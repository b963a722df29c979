//! Measures for how long the driver, the log writer and apply have made no progress, for health checks.

use crate::clock::Stopwatch;
use parking_lot::Mutex;
use std::time::Duration;

const STAGES: [&str; 3] = [
    "the Raft task",
    "writing the Raft log",
    "applying committed entries",
];

/// Each stage waits for the one before it, which is named if both have stalled within this time of each other.
const SAME_CAUSE: Duration = Duration::from_millis(500);

/// What each of [`STAGES`] is working on, and since when.
pub(crate) struct Stalls(Mutex<[(Option<u64>, Stopwatch); 3]>);

impl Stalls {
    pub(crate) fn start() -> Stalls {
        Stalls(Mutex::new([(None, Stopwatch::start()); 3]))
    }

    /// Records a tick of the driver, with the oldest write and the oldest committed entry that are not done.
    pub(crate) fn tick(&self, write: Option<u64>, entry: Option<u64>) {
        let mut stages = self.0.lock();
        for (stage, work) in stages.iter_mut().zip([None, write, entry]) {
            if work.is_none() || stage.0 != work {
                *stage = (work, Stopwatch::start());
            }
        }
    }

    pub(crate) fn longest(&self) -> (&'static str, Duration) {
        let stages = *self.0.lock();
        // The driver always has work: its next tick.
        let mut longest = (STAGES[0], stages[0].1.elapsed());
        for (name, (work, since)) in STAGES.into_iter().zip(stages) {
            let time = since.elapsed();
            if work.is_some() && time > longest.1 {
                let is_own = longest.1 < SAME_CAUSE || time > longest.1 + SAME_CAUSE;
                longest = (if is_own { name } else { longest.0 }, time);
            }
        }
        longest
    }
}
