//! Read access to users and roles for all threads other than the apply thread.

use super::{State, Tokens};
use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The latest users and roles, and the tokens of logged-in users.
#[derive(Debug)]
pub struct AuthReader {
    /// Relaxed ordering suffices: this is stored before the batch commits and loaded after a view of the store is
    /// taken, so the view orders the two.
    is_enforced: AtomicBool,
    /// `None` while a snapshot replaces the state.
    state: ArcSwapOption<State>,
    /// Notified when `state` is published.
    known: Notify,
    /// Since when this member may have missed the enabling of authentication. Held while `is_enforced` changes.
    stale_since: Mutex<Option<Instant>>,
    tokens: Tokens,
}

impl AuthReader {
    pub(super) fn new(state: Arc<State>) -> AuthReader {
        AuthReader {
            is_enforced: AtomicBool::new(state.is_enabled()),
            state: ArcSwapOption::new(Some(state)),
            known: Notify::new(),
            stale_since: Mutex::new(None),
            tokens: Tokens::default(),
        }
    }

    pub(super) fn publish(&self, state: Arc<State>) {
        let is_enabled = state.is_enabled();
        {
            let stale_since = self.stale_since.lock();
            self.state.store(Some(state));
            let is_enforced = is_enabled || stale_since.is_some();
            self.is_enforced.store(is_enforced, Relaxed);
        }
        if !is_enabled {
            self.tokens.clear();
        }
        self.known.notify_waiters();
    }

    /// Admits no requests until the next state is published.
    pub fn close(&self) {
        let _guard = self.stale_since.lock();
        self.state.store(None);
        self.is_enforced.store(true, Relaxed);
    }

    /// Forces authorization even if authentication is disabled in the local state. Used at startup, because it may have
    /// been enabled while this member was down.
    pub fn mark_stale(&self) {
        let mut stale_since = self.stale_since.lock();
        *stale_since = Some(Instant::now());
        self.is_enforced.store(true, Relaxed);
    }

    /// Since when the local auth state has been considered stale; `None` if it is not.
    pub fn stale_since(&self) -> Option<Instant> {
        *self.stale_since.lock()
    }

    /// Clears the stale mark. Call once this member has applied everything that was committed when the mark was set.
    pub fn clear_stale(&self) {
        let mut stale_since = self.stale_since.lock();
        *stale_since = None;
        let is_open = self.state().is_some_and(|state| !state.is_enabled());
        self.is_enforced.store(!is_open, Relaxed);
    }

    /// Whether requests must be authorized. This relaxed load is the only cost while authentication is disabled.
    pub fn is_enforced(&self) -> bool {
        self.is_enforced.load(Relaxed)
    }

    /// The latest users and roles; `None` while a snapshot replaces the state.
    pub fn state(&self) -> Option<Arc<State>> {
        self.state.load_full()
    }

    /// Waits until the state is available. The caller must bound the wait. Cancel-safe.
    pub async fn known(&self) -> Arc<State> {
        loop {
            // Register before checking, so that no notification is missed.
            let notified = self.known.notified();
            if let Some(state) = self.state() {
                return state;
            }
            notified.await;
        }
    }

    /// Waits until another state than the `known` one is available. Cancel-safe.
    pub async fn changed(&self, known: &Arc<State>) {
        loop {
            let notified = self.known.notified();
            if self
                .state()
                .is_some_and(|state| !Arc::ptr_eq(&state, known))
            {
                return;
            }
            notified.await;
        }
    }

    /// This member's token table.
    pub fn tokens(&self) -> &Tokens {
        &self.tokens
    }
}
