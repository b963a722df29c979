//! The hub's public handle: opens streams and forwards their requests to the task that owns the watchers.

use super::core::{Limits, ListRequest, StreamId, WatcherList};
use super::dispatcher::Dispatcher;
use super::metrics::WatchMetrics;
use super::outbox::{End, Meter, Notice, Outbox};
use super::recent::RevisionBuffer;
use super::run::Runner;
use super::signals::Signals;
use super::spec::{Rejection, Spec};
use super::tuning::Tuning;
use crate::kv;
use futures::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use storage::StateStore;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::PollSender;

/// Capacity of the hub's request queue. Each request takes a few microseconds. When it is full, only the streams that
/// are sending wait.
const COMMANDS_MAX: usize = 1024;

/// The dependencies of a hub.
pub struct Parts {
    /// The read side of the state.
    pub state: StateStore,
    /// Counters of the key-value store.
    pub published: Arc<kv::KvReader>,
    /// The buffer that the apply thread writes events to.
    pub recent: Arc<RevisionBuffer>,
    /// Configurable limits.
    pub limits: Limits,
    /// Internal limits.
    pub tuning: Tuning,
}

/// Opens watch streams. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Hub {
    shared: Arc<Shared>,
    meter: Option<Arc<dyn Meter>>,
}

#[derive(Debug)]
struct Shared {
    commands_tx: mpsc::Sender<Command>,
    signals: Arc<Signals>,
    metrics: Arc<WatchMetrics>,
    tuning: Tuning,
    last_stream: AtomicU64,
}

/// A request to the hub from a stream or an operator.
#[derive(Debug)]
pub(super) enum Command {
    Open {
        stream: StreamId,
        outbox: Arc<Outbox>,
        needs_leader: bool,
    },
    Create {
        stream: StreamId,
        watch_id: Option<i64>,
        spec: Result<Spec, Rejection>,
    },
    Cancel {
        stream: StreamId,
        watch_id: i64,
    },
    AskProgress {
        stream: StreamId,
    },
    EndLeaderless,
    WatcherList {
        request: ListRequest,
        reply_tx: oneshot::Sender<WatcherList>,
    },
}

impl Hub {
    /// Creates a hub and the task that must run for it.
    pub fn new(parts: Parts) -> (Hub, Runner) {
        let (hub, dispatcher, commands_rx) = Hub::with_dispatcher(parts);
        (hub, Runner::new(dispatcher, commands_rx))
    }

    /// Creates a hub, its dispatcher and the dispatcher's request queue.
    pub(super) fn with_dispatcher(parts: Parts) -> (Hub, Dispatcher, mpsc::Receiver<Command>) {
        let (commands_tx, commands_rx) = mpsc::channel(COMMANDS_MAX);
        let (signals, metrics) = (
            Arc::new(Signals::default()),
            Arc::new(WatchMetrics::default()),
        );
        let shared = Shared {
            commands_tx,
            signals: Arc::clone(&signals),
            metrics: Arc::clone(&metrics),
            tuning: parts.tuning,
            last_stream: AtomicU64::new(0),
        };
        let dispatcher = Dispatcher::new(parts, signals, metrics);
        let (shared, meter) = (Arc::new(shared), None);
        (Hub { shared, meter }, dispatcher, commands_rx)
    }

    /// A handle whose new streams charge their queued events to `meter`.
    pub fn metered(&self, meter: Arc<dyn Meter>) -> Hub {
        Hub {
            shared: Arc::clone(&self.shared),
            meter: Some(meter),
        }
    }

    /// Metrics of all watches.
    pub fn metrics(&self) -> &WatchMetrics {
        &self.shared.metrics
    }

    /// Opens a stream. With `needs_leader`, it ends when this member has had no leader for some time.
    pub fn open(&self, needs_leader: bool) -> Subscription {
        let stream = StreamId(self.shared.last_stream.fetch_add(1, Relaxed) + 1);
        let shared = &self.shared;
        let (metrics, signals) = (Arc::clone(&shared.metrics), Arc::clone(&shared.signals));
        let outbox = Outbox::new(stream, &shared.tuning, metrics, signals, self.meter.clone());
        let outbox = Arc::new(outbox);
        let opening = Command::Open {
            stream,
            outbox: Arc::clone(&outbox),
            needs_leader,
        };
        Subscription {
            stream,
            outbox,
            commands_tx: PollSender::new(self.shared.commands_tx.clone()),
            unsent: Some(opening),
        }
    }

    /// Lists watchers; `None` if the hub has stopped. The caller must bound the wait.
    pub async fn list_watchers(&self, request: ListRequest) -> Option<WatcherList> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let command = Command::WatcherList { request, reply_tx };
        self.shared.commands_tx.send(command).await.ok()?;
        reply_rx.await.ok()
    }

    /// Ends the streams that require a leader.
    pub(super) async fn end_leaderless(&self) {
        // A stopped hub has already ended all streams.
        let _ = self.shared.commands_tx.send(Command::EndLeaderless).await;
    }
}

/// A stream with any number of watchers. Dropping it removes them.
///
/// It accepts one request at a time: wait for [`Subscription::poll_ready`] before each.
#[derive(Debug)]
pub struct Subscription {
    stream: StreamId,
    outbox: Arc<Outbox>,
    commands_tx: PollSender<Command>,
    /// A request waiting for room in the hub's queue.
    unsent: Option<Command>,
}

impl Subscription {
    /// Ready once the previous request has been sent.
    pub fn poll_ready(&mut self, task: &mut Context<'_>) -> Poll<Result<(), End>> {
        if self.unsent.is_none() {
            return Poll::Ready(Ok(()));
        }
        let reserved = ready!(self.commands_tx.poll_reserve(task));
        let sent = reserved.and_then(|()| match self.unsent.take() {
            Some(command) => self.commands_tx.send_item(command),
            None => Ok(()),
        });
        Poll::Ready(sent.map_err(|_| End::Stopping))
    }

    /// Requests a watcher with `watch_id`, or an id chosen by the hub. The response is [`Notice::Created`] or
    /// [`Notice::Refused`]; responses arrive in request order.
    ///
    /// # Panics
    /// When the previous request has not been sent.
    pub fn create(&mut self, watch_id: Option<i64>, spec: Result<Spec, Rejection>) {
        let stream = self.stream;
        self.enqueue(Command::Create {
            stream,
            watch_id,
            spec,
        });
    }

    /// Requests cancellation of a watcher. There is no response for an unknown id.
    ///
    /// # Panics
    /// As [`Subscription::create`].
    pub fn cancel(&mut self, watch_id: i64) {
        let stream = self.stream;
        self.enqueue(Command::Cancel { stream, watch_id });
    }

    /// Requests a progress notification, which is sent once all watchers are synced.
    ///
    /// # Panics
    /// As [`Subscription::create`].
    pub fn request_progress(&mut self) {
        let stream = self.stream;
        self.enqueue(Command::AskProgress { stream });
    }

    fn enqueue(&mut self, command: Command) {
        assert!(self.unsent.is_none(), "the previous request was sent");
        self.unsent = Some(command);
    }

    /// The next notice, or the reason the stream ended. Cancel-safe; does not send a pending request.
    pub fn poll_notice(&mut self, task: &mut Context<'_>) -> Poll<Result<Notice, End>> {
        let polled = self.outbox.poll(task);
        if polled.is_pending() && self.commands_tx.is_closed() {
            return Poll::Ready(Err(End::Stopping));
        }
        polled
    }

    /// Sends any pending request, then waits for the next notice. Cancel-safe.
    ///
    /// # Errors
    /// The reason the stream ended.
    pub async fn next(&mut self) -> Result<Notice, End> {
        poll_fn(|task| {
            if let Poll::Ready(Err(end)) = self.poll_ready(task) {
                return Poll::Ready(Err(end));
            }
            self.poll_notice(task)
        })
        .await
    }

    /// Adds events consumed from a batch to the metrics.
    pub fn count_events(&self, events: usize) {
        self.outbox.count_events(events as u64);
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.outbox.abandon();
    }
}
