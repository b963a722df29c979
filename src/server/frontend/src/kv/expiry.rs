//! Acts on the deadlines of keys. One task on the Raft leader proposes a command whenever the earliest has passed.

use consensus::{Handle, Role};
use futures::future::BoxFuture;
use state_machine::kv::{KvReader, Overdue};
use state_machine::machine::{self, Reply};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use storage::StateStore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How often deadlines are checked. A key may outlive its deadline by this much.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Keys per log entry. Applying it delays the next write by a few milliseconds.
const KEYS_MAX: u32 = 128;
/// Time limit for a proposal. It exceeds an outage, so a leader that could not commit for so long begins a grace.
const PROPOSAL_TIMEOUT: Duration = Duration::from_millis(2 * state_machine::kv::OUTAGE_MS);

/// The task that acts on deadlines.
pub struct Expiry {
    pub handle: Handle<Reply>,
    pub state: StateStore,
    pub published: Arc<KvReader>,
    /// How long it proposes nothing after an outage.
    pub grace: Duration,
}

impl Expiry {
    /// Runs until `stop` is cancelled.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, Result<(), !>> {
        Box::pin(async move {
            let expiring = async {
                let (mut was_in_grace, mut done_ms) = (false, None);
                loop {
                    // One small entry is in flight at a time, so each waits behind the clients' writes.
                    done_ms = self.step(&mut was_in_grace, done_ms).await;
                    if done_ms.is_none() {
                        sleep(CHECK_INTERVAL).await;
                    }
                }
            };
            stop.run_until_cancelled(expiring).await;
            Ok(())
        })
    }

    /// Proposes one command if a deadline has passed, and returns the time up to which it has acted.
    /// Right after a command up to `done_ms`, another follows only for keys that were left over. Keys that expire in a
    /// steady stream thus share their entries.
    async fn step(&self, was_in_grace: &mut bool, done_ms: Option<u64>) -> Option<u64> {
        let (status, deadlines) = (self.handle.status(), &self.published.deadlines);
        let late_ms = &self.published.expiry_delay_ms;
        if status.leader.is_none() || !self.handle.is_time_known() {
            late_ms.store(0, Relaxed);
            return None;
        }
        // Followers observe the leader too, so that the next one knows how long the election took.
        let now_ms = self.handle.time_ms();
        let is_in_grace = deadlines.is_in_grace(now_ms, self.grace.as_millis() as u64);
        if status.role != Role::Leader || deadlines.count() == 0 {
            late_ms.store(0, Relaxed);
            return None;
        }
        if !std::mem::replace(was_in_grace, is_in_grace) && is_in_grace {
            log::info!(
                "the center has been without a leader, so no key expires or becomes due for up to {:?} \
                 (storage.deadline_grace_ms)",
                self.grace
            );
        }
        let (state, published) = (self.state.clone(), Arc::clone(&self.published));
        let scan = tokio::task::spawn_blocking(move || {
            published.deadlines.overdue(&state, now_ms, KEYS_MAX)
        });
        let overdue = scan
            .await
            .ok()?
            .inspect_err(|error| log::error!("read the deadlines of keys: {error}"))
            .ok()?;
        late_ms.store(
            overdue
                .as_ref()
                .map_or(0, |overdue| now_ms - overdue.time_ms),
            Relaxed,
        );
        let is_left = |overdue: &Overdue| done_ms.is_none_or(|done_ms| overdue.time_ms <= done_ms);
        let overdue = overdue.filter(|overdue| !is_in_grace && is_left(overdue))?;
        let command = machine::encode_keys_expire(overdue.command);
        match timeout(PROPOSAL_TIMEOUT, self.handle.propose(command)).await {
            Ok(Ok(_)) => return Some(now_ms),
            Ok(Err(error)) => log::debug!("cannot act on the deadlines of keys: {error}"),
            Err(_) => log::warn!("timed out acting on the deadlines of keys"),
        }
        None
    }
}
