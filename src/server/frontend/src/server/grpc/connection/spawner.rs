//! Gives requests their own tasks, with backpressure on the connection.
//!
//! Reading a request is cheaper than running it, and HTTP/2 does not count a reset stream against its limit. Without
//! backpressure, a client could queue tasks faster than a busy runtime starts them.

use super::inline::Request;
use futures::task::AtomicWaker;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll};
use tokio_util::task::TaskTracker;

/// The socket is not read while more tasks than this wait for their first poll.
const BACKLOG_MAX: usize = 1024;

/// The tasks of one connection that have not started.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    tasks: AtomicUsize,
    reader: AtomicWaker,
}

impl Backlog {
    /// Ready when the connection may read further requests.
    pub(super) fn poll_room(&self, task: &Context<'_>) -> Poll<()> {
        let is_full = || self.tasks.load(SeqCst) > BACKLOG_MAX;
        if is_full() {
            self.reader.register(task.waker());
            if is_full() {
                return Poll::Pending;
            }
        }
        Poll::Ready(())
    }
}

/// Spawns the requests of one connection.
#[derive(Clone)]
pub(super) struct Spawner {
    pub(super) tracker: TaskTracker,
    pub(super) backlog: Arc<Backlog>,
}

impl Spawner {
    pub(super) fn spawn(&self, request: Request) {
        let backlog = Arc::clone(&self.backlog);
        backlog.tasks.fetch_add(1, SeqCst);
        self.tracker.spawn(async move {
            if backlog.tasks.fetch_sub(1, SeqCst) == BACKLOG_MAX + 1 {
                backlog.reader.wake();
            }
            request.await;
        });
    }
}
