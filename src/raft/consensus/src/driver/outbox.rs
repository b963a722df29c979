//! A non-blocking queue to a worker thread. Items that do not fit in the channel wait here; the producers bound their
//! number.

use crossbeam_channel::{Sender, TrySendError};
use std::collections::VecDeque;

pub(super) struct Outbox<T> {
    tx: Sender<T>,
    waiting: VecDeque<T>,
}

impl<T> Outbox<T> {
    pub(super) fn new(tx: Sender<T>) -> Self {
        Outbox {
            tx,
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn push(&mut self, item: T) {
        self.waiting.push_back(item);
    }

    /// Whether all items have been sent.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Sends items in order until the channel is full.
    pub(super) fn flush(&mut self) {
        while let Some(item) = self.waiting.pop_front() {
            match self.tx.try_send(item) {
                Ok(()) => {}
                Err(TrySendError::Full(item)) => {
                    self.waiting.push_front(item);
                    return;
                }
                // The thread died; its error report will stop the driver.
                Err(TrySendError::Disconnected(_)) => return,
            }
        }
    }
}
