//! Executes and tracks the requests of one connection.

use super::inline::{Inline, Request};
use super::spawner::{Backlog, Spawner};
use super::{PENDING_RESETS_MAX, Slots};
use crate::memory::{Budget, Connection};
use config::LimitsConfig;
use futures::FutureExt;
use hyper::rt::Executor;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

/// The HTTP/2 streams that a connection may have open: its unary requests, and one for each watcher of the node, since
/// some clients open a stream per watcher.
pub(super) fn stream_limit(limits: &LimitsConfig) -> u32 {
    let watchers = u32::try_from(limits.watchers_max).unwrap_or(u32::MAX);
    limits.concurrent_streams_max.saturating_add(watchers)
}

/// The activity of one connection.
#[derive(Debug)]
pub struct Streams {
    /// HTTP/2 streams whose responses are not complete.
    open: AtomicUsize,
    /// Whether a request arrived, over either HTTP version, since the last idle check.
    was_used: AtomicBool,
    open_max: usize,
    pub(super) backlog: Arc<Backlog>,
    pub slots: Slots,
    pub memory: Arc<Connection>,
}

impl Streams {
    pub fn new(limits: &LimitsConfig, memory: &Arc<Budget>) -> Streams {
        Streams {
            open: AtomicUsize::new(0),
            was_used: AtomicBool::new(false),
            open_max: stream_limit(limits) as usize + 2 * PENDING_RESETS_MAX,
            backlog: Arc::default(),
            slots: Slots::new(limits.concurrent_streams_max),
            memory: Connection::new(memory),
        }
    }

    /// Whether the client resets streams faster than their requests end. HTTP/2 does not count a reset stream against
    /// its limit, although the request still has a task.
    pub(super) fn is_flooded(&self) -> bool {
        self.open.load(Relaxed) > self.open_max
    }

    /// Records that a request arrived.
    pub(crate) fn mark_used(&self) {
        self.was_used.store(true, Relaxed);
    }

    /// Whether a request arrived since the last call, or is still in progress.
    pub(super) fn were_used(&self) -> bool {
        self.was_used.swap(false, Relaxed) || self.open.load(Relaxed) > 0
    }
}

/// Runs the futures of requests. One for each connection.
#[derive(Clone)]
pub struct RequestExecutor {
    spawner: Spawner,
    arrived_tx: mpsc::Sender<Request>,
    streams: Arc<Streams>,
}

impl RequestExecutor {
    /// Creates an executor that spawns on `tracker`, and the set of requests that the connection's task must poll.
    pub fn new(tracker: TaskTracker, streams: Streams) -> (RequestExecutor, Inline) {
        let backlog = Arc::clone(&streams.backlog);
        let spawner = Spawner { tracker, backlog };
        let (inline, arrived_tx) = Inline::new(spawner.clone());
        let executor = RequestExecutor {
            spawner,
            arrived_tx,
            streams: Arc::new(streams),
        };
        (executor, inline)
    }

    /// The connection's activity.
    pub fn streams(&self) -> Arc<Streams> {
        Arc::clone(&self.streams)
    }
}

impl<F> Executor<F> for RequestExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, future: F) {
        self.streams.open.fetch_add(1, Relaxed);
        let open = OpenStreamGuard(self.streams());
        let request = future.map(move |()| drop(open)).boxed();
        if let Err(refused) = self.arrived_tx.try_send(request) {
            self.spawner.spawn(refused.into_inner());
        }
    }
}

/// Decrements the count of open streams on drop.
struct OpenStreamGuard(Arc<Streams>);

impl Drop for OpenStreamGuard {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_far_beyond_the_stream_limit_are_a_flood() {
        let limits = LimitsConfig {
            concurrent_streams_max: 1,
            watchers_max: 1,
            ..LimitsConfig::default()
        };
        let (executor, inline) =
            RequestExecutor::new(TaskTracker::new(), Streams::new(&limits, &Budget::new(0)));
        for _ in 0..=2 + 2 * PENDING_RESETS_MAX {
            assert!(!executor.streams.is_flooded());
            executor.execute(std::future::pending());
        }
        assert!(executor.streams.is_flooded());
        drop(inline);
        assert!(!executor.streams.is_flooded());
    }
}
