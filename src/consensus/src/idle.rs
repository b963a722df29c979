//! How a thread of the group waits for work.

use crossbeam_channel::{Receiver, Select};

/// The next item; `None` when the senders are gone and the queue is empty.
///
/// Sleeps at once. `Receiver::recv` first spins and then yields several times, which never pays here: the next item is
/// a sync or a round trip away, and each yield on a busy machine is a switch to another thread and back.
pub(crate) fn next<T>(queue_rx: &Receiver<T>) -> Option<T> {
    let mut select = Select::new();
    select.recv(queue_rx);
    select.select().recv(queue_rx).ok()
}
