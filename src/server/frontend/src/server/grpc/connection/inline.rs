//! Runs requests inside their connection's task.
//!
//! A single-key put or get costs less than spawning a task, having another thread steal it, and contending for the
//! connection. Inline, all requests from one socket read are proposed together, and the responses of one round leave in
//! one write. Every request starts here; expensive ones call [`own_task`] first.

use super::spawner::Spawner;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::task::AtomicWaker;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Maximum inline requests per connection. Further ones are spawned, so that one busy client can use all cores.
const INLINE_MAX: usize = 64;
/// Rounds of polling the connection and its requests before yielding. Reading, handling and writing take two.
const ROUNDS_MAX: usize = 4;
/// How long inline requests may block the socket, for example with disk reads. After that, all of them are spawned.
const INLINE_TIME_MAX: Duration = Duration::from_millis(2);

/// The future of a request, from its headers to the end of its response.
pub(super) type Request = BoxFuture<'static, ()>;

tokio::task_local! {
    /// Whether the request being polled wants its own task. Unset once it has one.
    static WANTS_OWN_TASK: Cell<bool>;
}

/// Moves the current request to its own task, if it is running inline. Cancel-safe.
pub(crate) async fn own_task() {
    // No waker is needed: the new task begins with a poll.
    poll_fn(|_| match WANTS_OWN_TASK.try_with(|moves| moves.set(true)) {
        Ok(()) => Poll::Pending,
        Err(_) => Poll::Ready(()),
    })
    .await;
}

/// The inline requests of one connection.
pub struct Inline {
    arrived_rx: mpsc::Receiver<Request>,
    running: FuturesUnordered<InlineRequest>,
    spawner: Spawner,
}

impl Inline {
    /// Returns an empty set and the sender for new requests.
    pub(super) fn new(spawner: Spawner) -> (Inline, mpsc::Sender<Request>) {
        let (arrived_tx, arrived_rx) = mpsc::channel(INLINE_MAX);
        let inline = Inline {
            arrived_rx,
            running: FuturesUnordered::new(),
            spawner,
        };
        (inline, arrived_tx)
    }

    /// Polls `connection` and its requests until the connection ends. Unfinished requests are then dropped.
    pub(super) async fn run_with<F: Future>(mut self, mut connection: Pin<&mut F>) -> F::Output {
        let task_waker = Arc::new(AtomicWaker::new());
        let (socket, socket_waker) = WakeFlag::new(&task_waker);
        let (requests, requests_waker) = WakeFlag::new(&task_waker);
        poll_fn(|task| {
            // The two wake each other constantly. Hide that from the runtime, which would wake another thread.
            task_waker.take();
            for _ in 0..ROUNDS_MAX {
                let has_new = self.admit();
                if requests.take() || has_new {
                    self.advance(&mut Context::from_waker(&requests_waker));
                }
                if socket.take() {
                    let mut task = Context::from_waker(&socket_waker);
                    if let Poll::Ready(ended) = connection.as_mut().poll(&mut task) {
                        return Poll::Ready(ended);
                    }
                } else if !requests.is_set() {
                    break;
                }
            }
            task_waker.register(task.waker());
            if socket.is_set() || requests.is_set() || !self.arrived_rx.is_empty() {
                task_waker.wake();
            }
            Poll::Pending
        })
        .await
    }

    /// Accepts newly arrived requests. Returns whether any of them runs inline.
    fn admit(&mut self) -> bool {
        let before = self.running.len();
        while let Ok(request) = self.arrived_rx.try_recv() {
            if self.running.len() < INLINE_MAX {
                self.running.push(InlineRequest(Some(request)));
            } else {
                self.spawner.spawn(request);
            }
        }
        self.running.len() > before
    }

    fn advance(&mut self, task: &mut Context<'_>) {
        let started = Instant::now();
        while let Poll::Ready(Some(left)) = self.running.poll_next_unpin(task) {
            if let Some(request) = left {
                self.spawner.spawn(request);
            }
            if started.elapsed() > INLINE_TIME_MAX {
                let others = std::mem::take(&mut self.running).into_iter();
                for request in others.filter_map(|inline| inline.0) {
                    self.spawner.spawn(request);
                }
            }
        }
    }
}

/// An inline request. Resolves to `None` when it completes, or to the request if it wants its own task.
struct InlineRequest(Option<Request>);

impl Future for InlineRequest {
    type Output = Option<Request>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Request>> {
        WANTS_OWN_TASK.sync_scope(Cell::new(false), || {
            match self.0.as_mut().map(|request| request.as_mut().poll(task)) {
                Some(Poll::Pending) if WANTS_OWN_TASK.with(Cell::get) => Poll::Ready(self.0.take()),
                Some(Poll::Pending) => Poll::Pending,
                Some(Poll::Ready(())) | None => Poll::Ready(None),
            }
        })
    }
}

/// Records that one part of a task needs polling, and wakes the task if it is idle.
struct WakeFlag {
    is_set: AtomicBool,
    task_waker: Arc<AtomicWaker>,
}

impl WakeFlag {
    /// Returns a flag that is already set, for the first poll, and a waker that sets it.
    fn new(task_waker: &Arc<AtomicWaker>) -> (Arc<WakeFlag>, Waker) {
        let flag = Arc::new(WakeFlag {
            is_set: AtomicBool::new(true),
            task_waker: Arc::clone(task_waker),
        });
        (Arc::clone(&flag), flag.into())
    }

    fn is_set(&self) -> bool {
        self.is_set.load(SeqCst)
    }

    fn take(&self) -> bool {
        self.is_set.swap(false, SeqCst)
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_set.store(true, SeqCst);
        self.task_waker.wake();
    }
}

#[cfg(test)]
mod tests;
