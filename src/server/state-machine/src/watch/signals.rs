//! Non-blocking, infallible signals from streams to the hub: an outbox has room again, or a stream was dropped.
//! Bounded, because each stream appears at most once per list.

use super::core::StreamId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// Pending signals, and the notification that wakes the hub.
#[derive(Debug, Default)]
pub(super) struct Signals {
    lists: Mutex<Lists>,
    raised: Notify,
}

/// Streams with a pending signal.
#[derive(Debug, Default)]
pub(super) struct Lists {
    /// Streams whose full outbox has room again.
    pub(super) have_room: Vec<StreamId>,
    /// Streams that were dropped.
    pub(super) gone: Vec<StreamId>,
}

impl Signals {
    pub(super) fn signal_room(&self, stream: StreamId) {
        self.lists.lock().have_room.push(stream);
        self.raised.notify_one();
    }

    pub(super) fn signal_closed(&self, stream: StreamId) {
        self.lists.lock().gone.push(stream);
        self.raised.notify_one();
    }

    /// Resolves when a signal is pending. Cancel-safe.
    pub(super) fn raised(&self) -> Notified<'_> {
        self.raised.notified()
    }

    pub(super) fn take(&self) -> Lists {
        std::mem::take(&mut self.lists.lock())
    }
}
