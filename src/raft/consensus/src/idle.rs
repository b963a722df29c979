//! Blocking receive for the worker threads.

use crossbeam_channel::{Receiver, Select};

/// Blocks for the next item. Returns `None` when the queue is empty and all senders are gone.
///
/// Parks immediately. `Receiver::recv` spins and yields first, which never helps here: the next item is a sync or a
/// round trip away, and each yield on a busy machine costs two context switches.
pub(crate) fn next<T>(queue_rx: &Receiver<T>) -> Option<T> {
    let mut select = Select::new();
    select.recv(queue_rx);
    select.select().recv(queue_rx).ok()
}
