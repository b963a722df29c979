//! Runs the background tasks of one HTTP/2 connection, and ends them with it.

use futures::task::AtomicWaker;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// How often a task that wakes itself is polled before it yields to the runtime.
const POLLS_MAX: usize = 3;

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
            let task = pin!(task);
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                _ = absorb_self_wakeups(task) => {}
            }
        });
    }
}

#[derive(Default)]
struct Wakeup {
    is_pending: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.is_pending.store(true, SeqCst);
        self.task.wake();
    }
}

/// Polls a future again at once if it woke itself. hyper's body writer does that for every batch, when h2 grants it
/// capacity, and the runtime would wake another thread each time.
async fn absorb_self_wakeups<F: Future>(mut future: Pin<&mut F>) -> F::Output {
    let wakeup = Arc::new(Wakeup::default());
    let waker = Waker::from(Arc::clone(&wakeup));
    poll_fn(|task| {
        wakeup.task.take();
        for _ in 0..POLLS_MAX {
            wakeup.is_pending.store(false, SeqCst);
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Poll::Ready(output);
            }
            if !wakeup.is_pending.load(SeqCst) {
                break;
            }
        }
        wakeup.task.register(task.waker());
        if wakeup.is_pending.load(SeqCst) {
            wakeup.task.wake();
        }
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the runtime is woken by a future that wakes itself in its first `count` polls and then waits.
    fn wakes_runtime(mut count: usize) -> bool {
        let future = pin!(poll_fn(|task| {
            if count > 0 {
                count -= 1;
                task.waker().wake_by_ref();
            }
            Poll::<()>::Pending
        }));
        let runtime = Arc::new(Wakeup::default());
        let waker = Waker::from(Arc::clone(&runtime));
        let polled = pin!(absorb_self_wakeups(future)).poll(&mut Context::from_waker(&waker));
        assert!(polled.is_pending());
        runtime.is_pending.load(SeqCst)
    }

    #[test]
    fn self_wakeups_are_absorbed_but_never_lost() {
        assert!(!wakes_runtime(POLLS_MAX - 1));
        assert!(wakes_runtime(POLLS_MAX));
    }
}
