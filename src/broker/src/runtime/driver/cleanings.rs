//! Runs the cleaner's steps, with pauses that leave the CPU and the disk to the commits.
//!
//! The steps keep to one thread. The allocator holds freed memory for each thread, so on the pool the cleaner would
//! take its memory several times over.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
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

type Job = Box<dyn FnOnce() + Send>;

/// The cleaner's thread, while that has no job. A step that hangs keeps its thread, and the next one gets another.
#[derive(Clone, Default)]
pub(super) struct Worker(Arc<Mutex<Option<mpsc::SyncSender<Job>>>>);

impl Worker {
    /// Runs a step within the application's `runtime`, and passes its result to the core. The last sync ended at
    /// `synced`.
    pub(super) async fn run(self, step: Cleaning, synced: Instant, calls: Calls, runtime: Handle) {
        let is_busy = synced.elapsed() < BUSY_TIME && !step.is_urgent;
        let thread = self.0.lock().take().unwrap_or_else(|| {
            let (thread, jobs) = mpsc::sync_channel::<Job>(1);
            spawn_within(&runtime, move || jobs.into_iter().for_each(|job| job()));
            thread
        });
        let (reply, result) = oneshot::channel();
        let _ = thread.send(Box::new(move || {
            let began = Instant::now();
            let _ = reply.send((step.run(), began.elapsed()));
        }));
        let Ok((cleaned, took)) = result.await else {
            return;
        };
        *self.0.lock() = Some(thread);
        sleep(PAUSE_MAX.min(if is_busy { BUSY_FACTOR * took } else { took })).await;
        let _ = calls
            .send(move |state| state.core.finish_cleaning(cleaned))
            .await;
    }
}
