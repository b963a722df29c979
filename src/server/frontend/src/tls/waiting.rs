//! Limits pending handshakes by evicting the oldest. Idle unauthenticated connections cannot lock others out, and
//! memory stays bounded.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Pending handshakes, oldest first.
#[derive(Debug, Default)]
pub(super) struct PendingHandshakes {
    max: usize,
    slots: Mutex<Slots>,
}

#[derive(Debug, Default)]
struct Slots {
    last: u64,
    taken: BTreeMap<u64, CancellationToken>,
}

/// The handshake was evicted because too many were pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Evicted;

impl PendingHandshakes {
    pub(super) fn new(max: usize) -> PendingHandshakes {
        PendingHandshakes {
            max,
            slots: Mutex::default(),
        }
    }

    /// Waits for `client` unless evicted. If both happen, the completed future wins.
    pub(super) async fn wait<F: Future>(self: &Arc<Self>, client: F) -> Result<F::Output, Evicted> {
        let slot = self.enter();
        let mut client = pin!(client);
        tokio::select! {
            biased;
            done = client.as_mut() => Ok(done),
            () = slot.evicted.cancelled() => Err(Evicted),
        }
    }

    fn enter(self: &Arc<Self>) -> Slot {
        let mut slots = self.slots.lock();
        slots.last += 1;
        let (number, evicted) = (slots.last, CancellationToken::new());
        slots.taken.insert(number, evicted.clone());
        while slots.taken.len() > self.max
            && let Some((_, longest)) = slots.taken.pop_first()
        {
            longest.cancel();
        }
        Slot {
            waiting: Arc::clone(self),
            number,
            evicted,
        }
    }
}

struct Slot {
    waiting: Arc<PendingHandshakes>,
    number: u64,
    evicted: CancellationToken,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.waiting.slots.lock().taken.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::future::{pending, ready};

    #[tokio::test]
    async fn evicts_oldest() {
        let waiting = Arc::new(PendingHandshakes::new(2));
        let mut silent: Vec<_> = (0..2)
            .map(|_| Box::pin(waiting.wait(pending::<()>())))
            .collect();
        for client in &mut silent {
            assert_eq!(client.as_mut().now_or_never(), None);
        }
        assert_eq!(
            waiting.wait(ready(7)).await,
            Ok(7),
            "one that speaks is served"
        );
        assert_eq!(silent[0].as_mut().now_or_never(), Some(Err(Evicted)));
        assert_eq!(
            silent[1].as_mut().now_or_never(),
            None,
            "the younger one stays"
        );
        drop(silent);
        assert!(waiting.slots.lock().taken.is_empty());
    }

    #[tokio::test]
    async fn completion_wins_over_eviction() {
        let waiting = Arc::new(PendingHandshakes::new(1));
        let (answer_tx, answer_rx) = tokio::sync::oneshot::channel();
        let mut slow = Box::pin(waiting.wait(answer_rx));
        assert!(slow.as_mut().now_or_never().is_none());
        answer_tx.send(3).expect("it waits");
        assert_eq!(waiting.wait(ready(())).await, Ok(()));
        assert_eq!(slow.await, Ok(Ok(3)));
    }
}
