//! Requests that run in the task of their connection.
//!
//! A put or the get of one key is less work than a task of its own: being spawned, stolen by another thread, and
//! contending with it for the connection. Here, all that one read brought go to the group together, and the answers of
//! one round leave in one write. Every request begins here; whatever may be more work calls [`own_task`] first.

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
use tokio_util::task::TaskTracker;

/// Requests in the task of one connection. Others get their own, so that a single busy client has all cores.
const INLINE_MAX: usize = 64;
/// Times that connection and requests take turns before other tasks get theirs. Reading, answering and writing are two.
const TURNS_MAX: usize = 4;
/// How long requests may keep their connection from its socket, as gets do that wait for the disk. Then all move out.
const TURN_TIME: Duration = Duration::from_millis(2);

/// A request, from its head to the end of its answer.
pub(super) type Request = BoxFuture<'static, ()>;

tokio::task_local! {
    /// Whether the request that is being polled wants a task of its own. Not there once it has one.
    static MOVES_OUT: Cell<bool>;
}

/// Goes on in a task of its own, if the request runs in that of its connection. Cancel-safe.
pub(in crate::service) async fn own_task() {
    // No waker is needed: the new task begins with a poll.
    poll_fn(|_| match MOVES_OUT.try_with(|moves| moves.set(true)) {
        Ok(()) => Poll::Pending,
        Err(_) => Poll::Ready(()),
    })
    .await;
}

/// The requests in the task of one connection.
pub(in crate::service) struct Inline {
    arrived_rx: mpsc::Receiver<Request>,
    running: FuturesUnordered<Staying>,
    tracker: TaskTracker,
}

impl Inline {
    /// None yet, and where the connection puts new ones while it is polled. `tracker` gets those that move out.
    pub(super) fn new(tracker: TaskTracker) -> (Inline, mpsc::Sender<Request>) {
        let (arrived_tx, arrived_rx) = mpsc::channel(INLINE_MAX);
        let inline = Inline {
            arrived_rx,
            running: FuturesUnordered::new(),
            tracker,
        };
        (inline, arrived_tx)
    }

    /// Runs the requests for as long as their connection. Those that are left then are dropped: nobody hears them.
    pub(super) async fn beside<F: Future>(mut self, mut connection: Pin<&mut F>) -> F::Output {
        let sleeper = Arc::new(AtomicWaker::new());
        let (socket, socket_waker) = Bell::new(&sleeper);
        let (requests, requests_waker) = Bell::new(&sleeper);
        poll_fn(|task| {
            // The two wake each other all the time. The runtime need not hear of that: it would wake another thread.
            sleeper.take();
            for _ in 0..TURNS_MAX {
                let has_new = self.admit();
                if requests.take() || has_new {
                    self.advance(&mut Context::from_waker(&requests_waker));
                }
                if socket.take() {
                    let mut task = Context::from_waker(&socket_waker);
                    if let Poll::Ready(ended) = connection.as_mut().poll(&mut task) {
                        return Poll::Ready(ended);
                    }
                } else if !requests.has_rung() {
                    break;
                }
            }
            sleeper.register(task.waker());
            if socket.has_rung() || requests.has_rung() || !self.arrived_rx.is_empty() {
                sleeper.wake();
            }
            Poll::Pending
        })
        .await
    }

    /// Takes the requests that have arrived; returns whether any of them stays.
    fn admit(&mut self) -> bool {
        let before = self.running.len();
        while let Ok(request) = self.arrived_rx.try_recv() {
            if self.running.len() < INLINE_MAX {
                self.running.push(Staying(Some(request)));
            } else {
                self.tracker.spawn(request);
            }
        }
        self.running.len() > before
    }

    fn advance(&mut self, task: &mut Context<'_>) {
        let begun = Instant::now();
        while let Poll::Ready(Some(left)) = self.running.poll_next_unpin(task) {
            if let Some(request) = left {
                self.tracker.spawn(request);
            }
            if begun.elapsed() > TURN_TIME {
                let others = std::mem::take(&mut self.running).into_iter();
                for request in others.filter_map(|staying| staying.0) {
                    self.tracker.spawn(request);
                }
            }
        }
    }
}

/// A request for as long as it stays. Resolves to what is left of it: nothing, unless it moves out.
struct Staying(Option<Request>);

impl Future for Staying {
    type Output = Option<Request>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Request>> {
        MOVES_OUT.sync_scope(Cell::new(false), || {
            match self.0.as_mut().map(|request| request.as_mut().poll(task)) {
                Some(Poll::Pending) if MOVES_OUT.with(Cell::get) => Poll::Ready(self.0.take()),
                Some(Poll::Pending) => Poll::Pending,
                Some(Poll::Ready(())) | None => Poll::Ready(None),
            }
        })
    }
}

/// Remembers that one part of a task wants to be polled, and wakes the task if it sleeps.
struct Bell {
    has_rung: AtomicBool,
    sleeper: Arc<AtomicWaker>,
}

impl Bell {
    /// One that has rung, for the first poll, and what rings it.
    fn new(sleeper: &Arc<AtomicWaker>) -> (Arc<Bell>, Waker) {
        let bell = Arc::new(Bell {
            has_rung: AtomicBool::new(true),
            sleeper: Arc::clone(sleeper),
        });
        (Arc::clone(&bell), bell.into())
    }

    fn has_rung(&self) -> bool {
        self.has_rung.load(SeqCst)
    }

    fn take(&self) -> bool {
        self.has_rung.swap(false, SeqCst)
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.has_rung.store(true, SeqCst);
        self.sleeper.wake();
    }
}

#[cfg(test)]
mod tests;
