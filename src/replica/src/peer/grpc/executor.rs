//! Runs the background tasks of one HTTP/2 connection, and ends them with it.

use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// Spawns tasks for hyper.
#[derive(Clone)]
pub(super) struct Executor {
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Executor {
    /// An executor whose tasks end when the guard is dropped.
    pub(super) fn new(tasks: &TaskTracker) -> (Executor, DropGuard) {
        let (tasks, stop) = (tasks.clone(), CancellationToken::new());
        let guard = stop.clone().drop_guard();
        (Executor { tasks, stop }, guard)
    }
}

impl<F: Future + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, task: F) {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                _ = task => {}
            }
        });
    }
}
