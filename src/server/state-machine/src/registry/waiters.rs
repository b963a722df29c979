//! The requests on this member that wait in the queue of a claim. Each is woken only when it has left that queue, so
//! that a change costs nothing for the waiters that it does not concern.

use registry::entity::{Entry, EntryKey, Holder, Owner};
use registry::{Event, State};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub(super) struct Waiters {
    by_claim: BTreeMap<EntryKey, Vec<(Holder, oneshot::Sender<()>)>>,
    /// The claims of `by_claim` that have changed since the last [`Waiters::wake`].
    changed: BTreeSet<EntryKey>,
}

impl Waiters {
    /// Adds a request whose `holder` is in the queue of `claim`. The receiver ends once the holder has left the queue.
    pub(super) fn add(&mut self, claim: &EntryKey, holder: &Holder) -> oneshot::Receiver<()> {
        let (left_tx, left_rx) = oneshot::channel();
        let requests = self.by_claim.entry(claim.clone()).or_default();
        // A client that retries keeps its position, so its abandoned requests would add up.
        requests.retain(|(_, request_tx)| !request_tx.is_closed());
        requests.push((holder.clone(), left_tx));
        left_rx
    }

    pub(super) fn record(&mut self, events: &[Event]) {
        for event in events {
            if self.by_claim.contains_key(&event.entry_key) {
                self.changed.insert(event.entry_key.clone());
            }
        }
    }

    /// Records that any claim may have changed.
    pub(super) fn record_all(&mut self) {
        self.changed = self.by_claim.keys().cloned().collect();
    }

    /// Wakes the requests that the recorded changes took out of their queues, by dropping their senders.
    pub(super) fn wake(&mut self, state: &State) {
        for claim in std::mem::take(&mut self.changed) {
            let Some(requests) = self.by_claim.get_mut(&claim) else {
                continue;
            };
            let queued: BTreeMap<(Owner, &str), &Holder> = queue(state, &claim)
                .map(|holder| ((holder.owner, holder.id.as_str()), holder))
                .collect();
            requests.retain(|(holder, _)| {
                let known = queued.get(&(holder.owner, holder.id.as_str()));
                known.is_some_and(|known| known.is_still(holder))
            });
            if requests.is_empty() {
                self.by_claim.remove(&claim);
            }
        }
    }
}

/// The holders that wait for `claim`.
pub(super) fn queue<'a>(
    state: &'a State,
    claim: &EntryKey,
) -> impl Iterator<Item = &'a Holder> + use<'a> {
    let waiting = match state.get(claim).map(|entry| &**entry) {
        Some(Entry::Claim(claim)) => claim.waiting.as_slice(),
        _ => &[],
    };
    waiting.iter().map(|waiter| &waiter.holder)
}
