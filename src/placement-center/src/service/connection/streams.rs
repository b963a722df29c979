//! The requests of one connection: runs them where the server can wait for them, and knows whether there were any.

use super::inline::{Inline, Request};
use futures::FutureExt;
use hyper::rt::Executor;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

/// Whether a connection is of use to its client.
#[derive(Debug, Default)]
pub(in crate::service) struct Streams {
    /// Requests and streams of HTTP/2 whose answers have not left yet.
    open: AtomicUsize,
    /// Whether anything was asked, over any HTTP, since somebody last looked.
    was_used: AtomicBool,
}

impl Streams {
    /// A request has come.
    pub(in crate::service) fn use_now(&self) {
        self.was_used.store(true, Relaxed);
    }

    /// Whether anything was asked since the last call, or is still being answered.
    pub(super) fn were_used(&self) -> bool {
        self.was_used.swap(false, Relaxed) || self.open.load(Relaxed) > 0
    }
}

/// Runs the futures of requests. One for each connection.
#[derive(Clone)]
pub(in crate::service) struct RequestExecutor {
    tracker: TaskTracker,
    arrived_tx: mpsc::Sender<Request>,
    streams: Arc<Streams>,
}

impl RequestExecutor {
    /// One whose futures `tracker` can wait for, but for those that the task of the connection has to run.
    pub(in crate::service) fn new(tracker: TaskTracker) -> (RequestExecutor, Inline) {
        let (inline, arrived_tx) = Inline::new(tracker.clone());
        let executor = RequestExecutor {
            tracker,
            arrived_tx,
            streams: Arc::default(),
        };
        (executor, inline)
    }

    /// What is under way.
    pub(in crate::service) fn streams(&self) -> Arc<Streams> {
        Arc::clone(&self.streams)
    }
}

impl<F> Executor<F> for RequestExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, future: F) {
        self.streams.open.fetch_add(1, Relaxed);
        let open = Open(self.streams());
        let request = future.map(move |()| drop(open)).boxed();
        if let Err(refused) = self.arrived_tx.try_send(request) {
            self.tracker.spawn(refused.into_inner());
        }
    }
}

/// Counts a stream down, however it ends.
struct Open(Arc<Streams>);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}
