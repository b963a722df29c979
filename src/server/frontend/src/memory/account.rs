//! A request's account with the memory budget, and how the code that serves the request finds it.

use super::response::{Delivery, Outgoing};
use super::{Budget, Level};
use bytes::Bytes;
use parking_lot::Mutex;
use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use tokio_util::sync::CancellationToken;

/// An account draws on the budget in multiples of this, rounded down. Small requests and events thus touch no shared
/// state, and what they hold is less than their stream costs anyway.
pub const UNIT_BYTES: usize = 8 * 1024;

tokio::task_local! {
    static SCOPE: Scope;
}

/// One poll of a request or of its response.
struct Scope {
    account: Arc<Account>,
    /// See [`Charge::keep_until_encoded`].
    kept: Cell<Option<Charge>>,
}

/// A client connection.
#[derive(Debug)]
pub struct Connection {
    pub(super) budget: Arc<Budget>,
    pub(super) resets: Mutex<super::resets::Resets>,
    /// Cancelled when the connection must be closed to free its buffers.
    pub(crate) evicted: CancellationToken,
}

impl Connection {
    pub fn new(budget: &Arc<Budget>) -> Arc<Connection> {
        Arc::new(Connection {
            budget: Arc::clone(budget),
            resets: Mutex::default(),
            evicted: CancellationToken::new(),
        })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.resets.get_mut().release(&self.budget);
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Pool {
    /// Freed by serving the request further.
    Working,
    /// Freed when the client reads.
    Sending,
}

/// The memory of one request or stream.
pub struct Account {
    pub(super) connection: Arc<Connection>,
    /// Bytes by [`Pool`].
    held: [AtomicUsize; 2],
    /// The part of [`Pool::Working`] that is charged for the request body.
    pub(super) request_bytes: AtomicUsize,
    /// Bytes received and sent so far.
    pub(super) transferred: AtomicUsize,
    is_exempt: AtomicBool,
    /// The number of [`Reading`] guards.
    reads: AtomicUsize,
    /// See [`Account::compute`].
    pub(super) is_computing: AtomicBool,
    has_waited: AtomicBool,
    is_listed: AtomicBool,
    pub(super) is_evicted: AtomicBool,
    /// Set while the rest of the request body is awaited.
    pub(super) upload: Mutex<Option<Waker>>,
    /// The unsent response. It is kept here so that it can be dropped while the connection does not poll it.
    pub(super) response: Mutex<Option<Outgoing>>,
}

impl Account {
    pub fn open(connection: &Arc<Connection>) -> Arc<Account> {
        Arc::new(Account {
            connection: Arc::clone(connection),
            held: Default::default(),
            request_bytes: AtomicUsize::new(0),
            transferred: AtomicUsize::new(0),
            is_exempt: AtomicBool::new(false),
            reads: AtomicUsize::new(0),
            is_computing: AtomicBool::new(false),
            has_waited: AtomicBool::new(false),
            is_listed: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            upload: Mutex::new(None),
            response: Mutex::new(None),
        })
    }

    /// The account of the request that is being served; `None` in the member's own tasks.
    pub fn current() -> Option<Arc<Account>> {
        SCOPE.try_with(|scope| Arc::clone(&scope.account)).ok()
    }

    /// Runs `poll` with this as the current account.
    pub fn enter<T>(self: &Arc<Self>, poll: impl FnOnce() -> T) -> T {
        let scope = Scope {
            account: Arc::clone(self),
            kept: Cell::new(None),
        };
        SCOPE.sync_scope(scope, poll)
    }

    /// `hub`, with the buffers of the streams that it opens charged to the current account.
    pub fn watches(hub: &state_machine::watch::Hub) -> state_machine::watch::Hub {
        match Account::current() {
            Some(account) => hub.metered(Arc::new(WatchMeter(account))),
            None => hub.clone(),
        }
    }

    /// Lets the request proceed however full the budget is.
    pub(crate) fn exempt(&self) {
        self.is_exempt.store(true, Relaxed);
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.connection.budget
    }

    fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// What the account has drawn from the budget.
    pub(super) fn drawn(&self) -> usize {
        let pools = self.held.iter();
        pools.map(|held| whole_units(held.load(Relaxed))).sum()
    }

    fn list(self: &Arc<Self>) {
        if !self.is_listed.swap(true, Relaxed) {
            let accounts = &self.budget().accounts;
            accounts.lock().insert(self.id(), Arc::downgrade(self));
        }
    }

    pub(super) fn add(self: &Arc<Self>, pool: Pool, bytes: usize) {
        let before = self.held[pool as usize].fetch_add(bytes, Relaxed);
        let drawn = whole_units(before + bytes) - whole_units(before);
        if drawn > 0 {
            self.budget().used.fetch_add(drawn, Relaxed);
            self.list();
        }
    }

    pub(super) fn remove(&self, pool: Pool, bytes: usize) {
        let before = self.held[pool as usize].fetch_sub(bytes, Relaxed);
        let returned = whole_units(before) - whole_units(before - bytes);
        if returned > 0 {
            self.budget().release(returned);
        }
    }

    pub(super) fn charge(self: &Arc<Self>, pool: Pool, bytes: usize) -> Charge {
        self.add(pool, bytes);
        Charge {
            account: Arc::clone(self),
            pool,
            bytes,
        }
    }

    /// Charges memory that the request already holds, and frees as it is served.
    pub fn hold(self: &Arc<Self>, bytes: usize) -> Charge {
        self.charge(Pool::Working, bytes)
    }

    /// Waits until the budget has room for `bytes`, and charges them. Cancel-safe.
    pub(crate) async fn reserve(self: &Arc<Self>, bytes: usize) -> Charge {
        self.wait(self.budget().reserve(bytes, || self.hold(bytes)))
            .await
    }

    /// Awaits something that the budget rations. See [`Account::has_waited`].
    pub async fn wait<T>(&self, rationed: impl Future<Output = T>) -> T {
        let mut rationed = pin!(rationed);
        poll_fn(|task| self.note_wait(rationed.as_mut().poll(task))).await
    }

    /// Whether the request has ever had to wait for the budget.
    pub(crate) fn has_waited(&self) -> bool {
        self.has_waited.load(Relaxed)
    }

    fn note_wait<T>(&self, polled: Poll<T>) -> Poll<T> {
        self.has_waited.fetch_or(polled.is_pending(), Relaxed);
        polled
    }

    /// Waits until the request may produce a response. Cancel-safe.
    pub async fn room(self: &Arc<Self>) {
        poll_fn(|task| self.poll_room(task)).await;
    }

    /// Whether [`Account::room`] would return at once.
    pub(crate) fn has_room(&self) -> bool {
        // One that holds working memory frees it only by going on.
        self.held[Pool::Working as usize].load(Relaxed) >= UNIT_BYTES
            || self.is_exempt.load(Relaxed)
            || self.budget().is_below(Level::Full)
    }

    fn poll_room(self: &Arc<Self>, task: &mut Context<'_>) -> Poll<()> {
        if self.has_room() {
            Poll::Ready(())
        } else {
            self.poll_below(Level::Full, task)
        }
    }

    /// Marks a read that waits for memory by itself. Its stream is polled meanwhile however full the budget is, because
    /// it would otherwise keep its place in the queue of long reads and block those behind it.
    pub fn reading(self: &Arc<Self>) -> Reading {
        self.reads.fetch_add(1, Relaxed);
        Reading(Arc::clone(self))
    }

    /// Runs `work`, which produces part of the response. The client is not slow while it waits for that.
    pub fn compute<T>(&self, work: impl FnOnce() -> T) -> T {
        self.is_computing.store(true, Relaxed);
        let result = work();
        self.is_computing.store(false, Relaxed);
        result
    }

    /// Whether a stream may produce its next frame.
    pub(super) fn poll_turn(
        self: &Arc<Self>,
        delivery: Delivery,
        task: &mut Context<'_>,
    ) -> Poll<()> {
        match delivery {
            _ if self.reads.load(Relaxed) > 0 => Poll::Ready(()),
            // Going on would not free memory: as JSON, the buffered events can grow sixfold.
            Delivery::Http if !self.is_exempt.load(Relaxed) => self.poll_below(Level::Full, task),
            _ => self.poll_room(task),
        }
    }

    fn poll_below(self: &Arc<Self>, level: Level, task: &mut Context<'_>) -> Poll<()> {
        let polled = self.budget().poll_below(level, self.id(), task);
        if polled.is_pending() {
            self.list();
        }
        self.note_wait(polled)
    }
}

fn whole_units(bytes: usize) -> usize {
    bytes / UNIT_BYTES * UNIT_BYTES
}

impl Drop for Account {
    fn drop(&mut self) {
        if self.is_listed.load(Relaxed) {
            let budget = self.budget();
            budget.accounts.lock().remove(&self.id());
            for waiting in &budget.waiting {
                // Dropped after the lock is released.
                let _waker = waiting.lock().remove(&self.id());
            }
            // The body of a request that was abandoned.
            self.remove(Pool::Working, self.request_bytes.load(Relaxed));
        }
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Account").field(&self.held).finish()
    }
}

/// See [`Account::reading`].
pub struct Reading(Arc<Account>);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.reads.fetch_sub(1, Relaxed);
    }
}

/// Memory that is charged until this is dropped.
#[derive(Debug)]
pub struct Charge {
    account: Arc<Account>,
    pool: Pool,
    bytes: usize,
}

impl Charge {
    /// Keeps the charge until the request next yields. By then its response is encoded, and charged in its place.
    pub(crate) fn keep_until_encoded(self) {
        // Outside a request there is no response to wait for.
        let _ = SCOPE.try_with(|scope| scope.kept.set(Some(self)));
    }

    /// Keeps the charge until the last part of `data` is dropped.
    pub fn attach(self, data: Bytes) -> Bytes {
        struct Charged {
            data: Bytes,
            _charge: Charge,
        }

        impl AsRef<[u8]> for Charged {
            fn as_ref(&self) -> &[u8] {
                &self.data
            }
        }

        Bytes::from_owner(Charged {
            data,
            _charge: self,
        })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.account.remove(self.pool, self.bytes);
    }
}

/// Charges the events that wait in a watch stream.
#[derive(Debug)]
struct WatchMeter(Arc<Account>);

impl state_machine::watch::Meter for WatchMeter {
    fn has_room(&self) -> bool {
        self.0.budget().is_below(Level::Bulk)
    }

    fn poll_room(&self, task: &mut Context<'_>) -> Poll<()> {
        self.0.poll_below(Level::Bulk, task)
    }

    fn try_charge(&self, bytes: usize) -> bool {
        let held = self.0.held[Pool::Working as usize].load(Relaxed);
        let fits = held + bytes < UNIT_BYTES || self.has_room();
        if fits {
            self.0.add(Pool::Working, bytes);
        }
        fits
    }

    fn release(&self, bytes: usize) {
        self.0.remove(Pool::Working, bytes);
    }
}
