//! Users and roles as everybody but the apply thread sees them.

use super::{State, Tokens};
use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The newest users and roles, and the tokens of those who logged in.
#[derive(Debug)]
pub struct Published {
    /// Whoever took a view of the store before reads what was stored before that view was committed: the view is
    /// what orders the two, so this needs no order of its own.
    is_restricted: AtomicBool,
    /// `None` while a snapshot takes the place of the state.
    state: ArcSwapOption<State>,
    /// Wakes those who wait for it.
    known: Notify,
    /// Since when others may know of a restriction that this node does not know of. Held while `is_restricted` changes.
    doubted: Mutex<Option<Instant>>,
    tokens: Tokens,
}

impl Published {
    pub(super) fn new(state: Arc<State>) -> Published {
        Published {
            is_restricted: AtomicBool::new(state.is_enabled()),
            state: ArcSwapOption::new(Some(state)),
            known: Notify::new(),
            doubted: Mutex::new(None),
            tokens: Tokens::default(),
        }
    }

    pub(super) fn publish(&self, state: Arc<State>) {
        let is_enabled = state.is_enabled();
        {
            let doubted = self.doubted.lock();
            self.state.store(Some(state));
            let is_restricted = is_enabled || doubted.is_some();
            self.is_restricted.store(is_restricted, Relaxed);
        }
        if !is_enabled {
            self.tokens.forget_all();
        }
        self.known.notify_waiters();
    }

    /// Lets nobody in until the next change is published.
    pub fn close(&self) {
        let _doubted = self.doubted.lock();
        self.state.store(None);
        self.is_restricted.store(true, Relaxed);
    }

    /// Has requests judged although access is not restricted as far as this node knows: it starts, and that may have
    /// changed while it was away.
    pub fn doubt(&self) {
        let mut doubted = self.doubted.lock();
        *doubted = Some(Instant::now());
        self.is_restricted.store(true, Relaxed);
    }

    /// Since when this node has been in doubt; `None` when it is not.
    pub fn doubted_since(&self) -> Option<Instant> {
        *self.doubted.lock()
    }

    /// Ends the doubt: this node has caught up with what the others knew at some time since it began.
    pub fn trust(&self) {
        let mut doubted = self.doubted.lock();
        *doubted = None;
        let is_open = self.state().is_some_and(|state| !state.is_enabled());
        self.is_restricted.store(!is_open, Relaxed);
    }

    /// Whether requests are to be judged. One relaxed load: all that a request costs while they are not.
    pub fn is_restricted(&self) -> bool {
        self.is_restricted.load(Relaxed)
    }

    /// Users and roles as of the newest command; `None` for the moment in which they are not known.
    pub fn state(&self) -> Option<Arc<State>> {
        self.state.load_full()
    }

    /// The same, once they are known. Bound the wait. Cancel-safe.
    pub async fn known(&self) -> Arc<State> {
        loop {
            // Made before the look, so that nothing is missed in between.
            let told = self.known.notified();
            if let Some(state) = self.state() {
                return state;
            }
            told.await;
        }
    }

    /// The tokens that this node knows.
    pub fn tokens(&self) -> &Tokens {
        &self.tokens
    }
}
