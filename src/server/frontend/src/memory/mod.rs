//! The budget for the memory that clients cause: request bodies, reads in progress, watch buffers, and responses until
//! they are sent.
//!
//! The listeners give every request an [`Account`] and charge its body and its response, so a new RPC or route is
//! covered without code of its own. The size of a response is known only once it exists. Memory is therefore charged
//! afterwards, and work that produces a response starts only while the budget has room. That exceeds the budget by one
//! response per thread at most. What may be larger than a few megabytes is reserved beforehand.
//!
//! Raft, broker heartbeats, lease renewals, probes and small writes never wait here.

mod account;
mod eviction;
mod request;
mod resets;
mod response;

pub use account::{Account, Charge, Connection, UNIT_BYTES};
pub use eviction::evict_slow_clients;
pub(crate) use request::RequestBody;
pub(crate) use resets::TrackedBody;
pub(crate) use response::{Delivery, Responding, ResponseBody};

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};

/// A range is held twice while it is encoded.
pub(crate) const RANGE_COPIES: usize = 2;

/// The budget per write in flight that returns a range. The range is measured before the write is proposed, so this
/// leaves room for what other writes add to it meanwhile.
const RANGE_GROWTH_BYTES: usize = 2 << 20;

/// Up to this budget, a socket holds at most [`UNSENT_BYTES_MAX`] beyond the data in flight.
const SMALL_LIMIT_MAX: usize = 512 << 20;
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// A level of usage at which some work has to wait.
#[derive(Clone, Copy, Debug)]
enum Level {
    /// Three quarters: large reads, and watches with a backlog. The rest is for everything that is small.
    Bulk,
    /// The whole budget: all reads and streams.
    Full,
}

/// The budget of one member.
#[derive(Debug)]
pub struct Budget {
    limit: usize,
    /// The memory budget of the whole process, if it has one.
    process_limit: Option<usize>,
    used: AtomicUsize,
    /// See [`Budget::allow_unmeasured`].
    unmeasured: AtomicUsize,
    /// For each [`Level`], the accounts that wait for usage to fall below it.
    waiting: [Mutex<HashMap<usize, Waker>>; 2],
    /// Held by the reservation that is next, so that smaller ones cannot overtake it for ever.
    reservations: tokio::sync::Mutex<()>,
    /// The usage at or below which that reservation is granted. Meaningful only while it waits.
    awaited_usage: AtomicUsize,
    /// See [`RANGE_GROWTH_BYTES`]. A write that waits here holds no memory, and evicts no client.
    pub range_writes: Semaphore,
    released: Notify,
    /// Whether anything had to wait or was refused since the last check for slow clients.
    was_exhausted: AtomicBool,
    /// The accounts that have drawn on the budget.
    accounts: Mutex<HashMap<usize, Weak<Account>>>,
    /// The reset streams for which the connections have room in their tables; see [`resets`].
    reset_streams: AtomicUsize,
    /// Requests refused for lack of memory.
    pub refusals: AtomicU64,
    /// Requests and streams ended because their client was too slow.
    pub evictions: AtomicU64,
}

impl Budget {
    #[cfg(test)]
    pub fn new(limit: usize) -> Arc<Budget> {
        Budget::within(limit, None)
    }

    pub fn within(limit: usize, process_limit: Option<usize>) -> Arc<Budget> {
        Arc::new(Budget {
            limit,
            process_limit,
            used: AtomicUsize::new(0),
            unmeasured: AtomicUsize::new(0),
            waiting: Default::default(),
            reservations: tokio::sync::Mutex::new(()),
            awaited_usage: AtomicUsize::new(0),
            range_writes: Semaphore::new(limit.div_ceil(RANGE_GROWTH_BYTES)),
            released: Notify::new(),
            was_exhausted: AtomicBool::new(false),
            accounts: Mutex::default(),
            reset_streams: AtomicUsize::new(0),
            refusals: AtomicU64::new(0),
            evictions: AtomicU64::new(0),
        })
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    /// The size up to which a range is read without a reservation.
    pub(crate) fn unreserved_bytes_max(&self) -> usize {
        self.limit / 64
    }

    /// Lets a response of unknown size, up to `bytes`, be built without a reservation, unless such responses could then
    /// exceed an eighth of the budget.
    pub(crate) fn allow_unmeasured(&self, bytes: usize) -> Option<Unmeasured<'_>> {
        let before = self.unmeasured.fetch_add(bytes, Relaxed);
        let allowed = Unmeasured(&self.unmeasured, bytes);
        let fits = before + bytes <= self.limit / 8 && self.is_below(Level::Full);
        (fits || bytes == 0).then_some(allowed)
    }

    /// Where memory is short, keeps the kernel from buffering megabytes for a client that does not read. That counts
    /// towards the limit of a cgroup.
    pub(crate) fn limit_send_buffer(&self, stream: &TcpStream) {
        #[cfg(target_os = "linux")]
        if self.limit <= SMALL_LIMIT_MAX {
            // Fails if the connection is already closed.
            let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        }
    }

    fn bytes_at(&self, level: Level) -> usize {
        match level {
            Level::Bulk => self.limit / 4 * 3,
            Level::Full => self.limit,
        }
    }

    fn is_below(&self, level: Level) -> bool {
        self.used() < self.bytes_at(level)
    }

    fn poll_below(&self, level: Level, account: usize, task: &mut Context<'_>) -> Poll<()> {
        if self.is_below(level) {
            return Poll::Ready(());
        }
        let mut waiting = self.waiting[level as usize].lock();
        // A release since the first check found nothing to wake.
        if self.is_below(level) {
            return Poll::Ready(());
        }
        waiting.insert(account, task.waker().clone());
        self.was_exhausted.store(true, Relaxed);
        Poll::Pending
    }

    fn release(&self, bytes: usize) {
        let before = self.used.fetch_sub(bytes, SeqCst);
        for level in [Level::Bulk, Level::Full] {
            if (before - bytes + 1..=before).contains(&self.bytes_at(level)) {
                let waiting = std::mem::take(&mut *self.waiting[level as usize].lock());
                waiting.into_values().for_each(Waker::wake);
            }
        }
        self.released.notify_one();
    }

    /// Waits until `bytes` fit below [`Level::Bulk`], then calls `charge`. Cancel-safe.
    async fn reserve<T>(&self, bytes: usize, charge: impl FnOnce() -> T) -> T {
        let _next = self.reservations.lock().await;
        loop {
            let usage = self.usage_that_admits(bytes);
            if self.used() <= usage {
                return charge();
            }
            self.awaited_usage.store(usage, Relaxed);
            self.was_exhausted.store(true, Relaxed);
            self.released.notified().await;
        }
    }

    /// The highest usage at which `bytes` may be reserved. It is low if they would take the process beyond its own
    /// budget, which full caches and what the allocator keeps can cause before this one is used up.
    fn usage_that_admits(&self, bytes: usize) -> usize {
        let fitting = self.bytes_at(Level::Bulk).saturating_sub(bytes);
        // Waiting helps only while other requests hold memory.
        let low = self.limit / 8;
        let limit = self.process_limit.filter(|_| self.used() > low);
        let would_overrun =
            limit.is_some_and(|limit| anonymous_bytes().is_some_and(|used| used + bytes > limit));
        if would_overrun {
            fitting.min(low)
        } else {
            fitting
        }
    }

    /// Whether anything waits for memory, or has since the last call.
    fn take_exhausted(&self) -> bool {
        self.was_exhausted.swap(false, Relaxed)
            || self.reservations.try_lock().is_err()
            || self.waiting.iter().any(|level| !level.lock().is_empty())
    }
}

/// The resident memory of this process that the kernel cannot reclaim.
fn anonymous_bytes() -> Option<usize> {
    let memory = procfs::process::Process::myself().ok()?.statm().ok()?;
    usize::try_from(memory.resident.saturating_sub(memory.shared) * procfs::page_size()).ok()
}

/// A share of [`Budget::allow_unmeasured`], until it is dropped.
pub struct Unmeasured<'a>(&'a AtomicUsize, usize);

impl Drop for Unmeasured<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

#[cfg(test)]
mod tests;
