//! Takes memory back from clients that are too slow, while other requests wait for it.

use super::Budget;
use super::account::Account;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long a client has to make progress. Several rounds fit in the default request timeout.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A client that transfers this much per interval is not slow, whatever it holds.
const PROGRESS_BYTES: usize = 4 << 20;
/// Slow clients may keep this fraction of the budget, which leaves half of it to large reads.
const SLOW_FRACTION: usize = 4;

/// An account at the last check.
pub(super) struct Sample {
    account: Weak<Account>,
    drawn: usize,
    transferred: usize,
}

/// Checks for slow clients until `stop`.
///
/// # Errors
/// Never; the signature matches the member's other tasks.
pub async fn evict_slow_clients(budget: Arc<Budget>, stop: CancellationToken) -> Result<(), !> {
    let checking = async {
        let mut samples = Vec::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            samples = budget.check(&samples);
        }
    };
    stop.run_until_cancelled(checking).await;
    Ok(())
}

impl Budget {
    /// Evicts the accounts that have not transferred what they held at the `last` check, if others wait because of
    /// them. Returns the samples for the next check.
    pub(super) fn check(&self, last: &[Sample]) -> Vec<Sample> {
        // Not upgraded under the lock, which dropping an account takes.
        let accounts: Vec<_> = self.accounts.lock().values().cloned().collect();
        let accounts: Vec<_> = accounts.iter().filter_map(Weak::upgrade).collect();
        if self.take_exhausted() {
            self.close_connections(&accounts);
            let slow: Vec<_> = last.iter().filter_map(Sample::slow_account).collect();
            let ended = accounts
                .iter()
                .filter(|account| account.is_evicted.load(Relaxed));
            let held: usize = ended.chain(&slow).map(|account| account.drawn()).sum();
            if !slow.is_empty() && held > self.slow_bytes_max() {
                slow.iter().for_each(|account| account.evict());
                let evicted = slow.len();
                self.evictions.fetch_add(evicted as u64, Relaxed);
                log::warn!(
                    "limits.client_memory_mib is used up: ended {evicted} requests whose clients were too slow"
                );
            }
        }
        let samples = accounts.iter().filter_map(|account| {
            let drawn = account.drawn();
            (drawn > 0 && account.awaits_client()).then(|| Sample {
                account: Arc::downgrade(account),
                drawn,
                transferred: account.transferred.load(Relaxed),
            })
        });
        samples.collect()
    }

    /// The bytes that slow clients may hold while others wait. Up to this amount, the wait ends when the requests in
    /// progress do.
    fn slow_bytes_max(&self) -> usize {
        let share = self.limit / SLOW_FRACTION;
        match self.reservations.try_lock() {
            Ok(_) => share,
            Err(_) => share.min(self.awaited_usage.load(Relaxed)),
        }
    }

    /// Closes the connections of evicted responses. What a connection has taken of such a response is freed only by
    /// reading it or by closing the connection, which also fails its other requests. So this is the last resort.
    fn close_connections(&self, accounts: &[Arc<Account>]) {
        let evicted = accounts.iter().filter(|it| it.is_evicted.load(Relaxed));
        if evicted.clone().map(|it| it.drawn()).sum::<usize>() > self.limit / 8 {
            log::warn!(
                "limits.client_memory_mib is used up: closing connections that are not read"
            );
            for account in evicted.filter(|account| account.drawn() > 0) {
                account.connection.evicted.cancel();
            }
        }
    }
}

impl Sample {
    fn slow_account(&self) -> Option<Arc<Account>> {
        let account = self.account.upgrade()?;
        let progress = account.transferred.load(Relaxed) - self.transferred;
        // Halved, because a request body is charged twice, and a watch's buffer holds more than is sent of it.
        let is_slow = progress < PROGRESS_BYTES.min(self.drawn / 2)
            && account.drawn() > 0
            && account.awaits_client();
        is_slow.then_some(account)
    }
}

impl Account {
    /// Whether it is the client's turn, and not that of Raft, the disk or the CPU.
    fn awaits_client(&self) -> bool {
        !self.is_computing.load(Relaxed)
            && (self.response.lock().is_some() || self.upload.lock().is_some())
    }

    fn evict(&self) {
        self.is_evicted.store(true, Relaxed);
        let response = self.response.lock().take();
        let upload = self.upload.lock().take();
        let sending = response.and_then(|response| response.waker);
        upload.into_iter().chain(sending).for_each(|it| it.wake());
    }
}
