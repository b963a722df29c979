//! Limits how fast hooks and processes are started, so that a failover of many shards does not swamp the machine. Each
//! kind of hook has its own limit, and one that takes long makes way for the next.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Hooks that run at once, not counting slow ones.
const FRESH_MAX: usize = 16;
/// A hook that takes longer is waiting for something rather than using the CPU.
const SLOW_AFTER: Duration = Duration::from_millis(250);
/// Hooks that run at once, slow ones included. Each takes at least two processes and four file descriptors.
const RUNNING_MAX: usize = 1_024;

/// The limit of one kind.
#[derive(Debug)]
pub struct Pacer {
    fresh: Arc<Semaphore>,
    running: Arc<Semaphore>,
}

/// The right to run one hook. The default is no limit.
#[derive(Default)]
pub struct Turn {
    fresh: Option<OwnedSemaphorePermit>,
    _running: Option<OwnedSemaphorePermit>,
}

impl Default for Pacer {
    fn default() -> Pacer {
        Pacer {
            fresh: Arc::new(Semaphore::new(FRESH_MAX)),
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
        }
    }
}

impl Pacer {
    /// Cancelling this loses the place in the queue.
    pub async fn turn(&self) -> Turn {
        Turn {
            _running: self.running.clone().acquire_owned().await.ok(),
            fresh: self.fresh.clone().acquire_owned().await.ok(),
        }
    }
}

impl Turn {
    pub async fn run<T>(mut self, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        if let Ok(result) = timeout(SLOW_AFTER, &mut work).await {
            return result;
        }
        self.fresh = None;
        work.await
    }
}
