//! Runs the cleaner's steps, with pauses that leave the processor and the disk to the commits.

use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::calls::Calls;
use crate::core::Cleaning;
use crate::pool::spawn_within;

/// A broker counts as busy for this long after a sync.
const BUSY_TIME: Duration = Duration::from_millis(200);
/// On a busy broker, a step is followed by a pause of this many times its own length. Otherwise, and while the cleaner
/// is falling behind, the pause is as long as the step.
const BUSY_FACTOR: u32 = 6;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Runs a step within the builder's `runtime`, and passes its result to the core. The last sync ended at `synced`.
pub(super) async fn run(step: Cleaning, synced: Instant, calls: Calls, runtime: Handle) {
    let is_busy = synced.elapsed() < BUSY_TIME && !step.is_urgent;
    let timed = move || {
        let began = Instant::now();
        (step.run(), began.elapsed())
    };
    let Ok((cleaned, took)) = spawn_within(&runtime, timed).await else {
        return;
    };
    sleep(PAUSE_MAX.min(if is_busy { BUSY_FACTOR * took } else { took })).await;
    let _ = calls
        .send(move |state| state.core.finish_cleaning(cleaned))
        .await;
}
