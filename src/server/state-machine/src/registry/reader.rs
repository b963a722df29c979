//! Read access to the registry state from outside the apply thread. Readers share the live state behind a lock, and
//! must hold it briefly.

use super::history::{Delta, History};
use super::waiters::{Waiters, queue};
use mutants::mutant;
use parking_lot::{Mutex, RwLock};
use registry::entity::{ClusterId, Entry, EntryKey, Holder};
use registry::{Counters, Event, State};
use std::sync::Arc;
use tokio::sync::watch;

/// The registry state as of the last applied command.
#[derive(Debug)]
pub struct RegistryReader {
    /// The steps of rolling restarts, which the state does not keep.
    pub restarts: super::RestartLog,
    inner: RwLock<Inner>,
    /// Revision of the newest change that is committed to the state store.
    revision: watch::Sender<u64>,
    /// Locked after `inner`, if both are needed.
    waiters: Mutex<Waiters>,
}

#[derive(Debug)]
struct Inner {
    state: State,
    history: History,
}

impl Inner {
    fn new(state: State) -> Inner {
        Inner {
            history: History::new(state.revision()),
            state,
        }
    }
}

impl RegistryReader {
    pub(super) fn new(state: State) -> RegistryReader {
        RegistryReader {
            restarts: super::RestartLog::default(),
            revision: watch::Sender::new(state.revision()),
            inner: RwLock::new(Inner::new(state)),
            waiters: Mutex::default(),
        }
    }

    /// Reads the state. Blocks the apply thread meanwhile, so copy one page of data and encode it afterwards. Not
    /// reentrant.
    pub fn read<T>(&self, reader: impl FnOnce(&State) -> T) -> T {
        reader(&self.inner.read().state)
    }

    /// A cluster's changes after revision `after`: whole revisions, in order, of about `bytes_max` at most. `None` if
    /// the history no longer covers them.
    pub fn since(&self, after: u64, cluster: ClusterId, bytes_max: usize) -> Option<Delta> {
        let Inner { state, history } = &*self.inner.read();
        history.since(after, state.revision(), cluster, bytes_max)
    }

    /// Revision of the newest committed change.
    pub fn revision(&self) -> u64 {
        *self.revision.borrow()
    }

    /// Waits until this member has reached `revision`, which may be never, so apply a timeout. Cancel-safe.
    pub async fn reached(&self, revision: u64) {
        let mut newest = self.subscribe();
        if newest.wait_for(|newest| *newest >= revision).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits until `holder` is not in the queue of `claim`, and returns the claim as it is then; `None` if it is free.
    /// Other changes do not wake the caller. Cancel-safe.
    pub async fn dequeued(&self, claim: &EntryKey, holder: &Holder) -> Option<Arc<Entry>> {
        loop {
            // The state stays locked until the request is added, so that no change can come between.
            let left_rx = {
                let inner = self.inner.read();
                if !queue(&inner.state, claim).any(|known| known.is_still(holder)) {
                    return inner.state.get(claim).cloned();
                }
                self.waiters.lock().add(claim, holder)
            };
            let _ = left_rx.await;
        }
    }

    /// Subscribes to the revision of the last committed change.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Mutates the state. Returns the result of `work` and the data to persist.
    pub(super) fn change<T>(
        &self,
        work: impl FnOnce(&mut State) -> (T, Vec<Event>),
    ) -> (T, Counters, Vec<Event>) {
        let mut inner = self.inner.write();
        let (done, events) = work(&mut inner.state);
        inner.history.add(&events);
        self.waiters.lock().record(&events);
        (done, inner.state.counters(), events)
    }

    pub(super) fn replace(&self, state: State) {
        let fresh = Inner::new(state);
        let fresh = if mutant!(HistoryKept) {
            Inner {
                history: self.inner.read().history.clone(),
                ..fresh
            }
        } else {
            fresh
        };
        let old = std::mem::replace(&mut *self.inner.write(), fresh);
        // It may be large, so drop it after releasing the lock.
        drop(old);
        self.waiters.lock().record_all();
        self.notify();
    }

    /// Notifies subscribers of the committed revision, and wakes the requests that have left a queue.
    pub(super) fn notify(&self) {
        let inner = self.inner.read();
        let newest = inner.state.revision();
        self.revision.send_if_modified(|revision| {
            let is_new = *revision != newest;
            *revision = newest;
            is_new
        });
        self.waiters.lock().wake(&inner.state);
    }
}
