//! Checkpoints the remaining time of leases that are not being renewed, and clears the checkpoint on renewal. A single
//! task does both, so the log order of a lease's entries matches the order of the decisions.

use super::Leases;
use futures::future::BoxFuture;
use state_machine::lease::Checkpoint;
use state_machine::machine::{self, Reply};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How often leases are checked for due checkpoints. A renewal that waits for a clear wakes the task immediately.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Checkpoints and clears per log entry: about 30 KiB, which take about a millisecond to apply.
const COUNT_MAX: usize = 1000;
/// Time limit for a proposal, after which it is retried.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes checkpoints until stopped.
pub fn write_checkpoints(
    leases: Arc<Leases>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(async move {
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = leases.published.clears() => {}
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = leases.write_batch() => {}
            }
        }
    })
}

impl Leases {
    async fn write_batch(&self) {
        let (term, checkpoints) = {
            let mut deadlines = self.published.deadlines();
            let Some(term) = deadlines.term() else {
                return;
            };
            (term, deadlines.take_checkpoints(COUNT_MAX, self.now_ms()))
        };
        if checkpoints.is_empty() {
            return;
        }
        if self.propose_checkpoints(term, &checkpoints).await {
            let written = &self.published.counters.checkpointed;
            written.fetch_add(checkpoints.len() as u64, Relaxed);
            return;
        }
        let mut deadlines = self.published.deadlines();
        deadlines.requeue_checkpoints(&checkpoints);
    }

    async fn propose_checkpoints(&self, term: u64, checkpoints: &[Checkpoint]) -> bool {
        let command = machine::encode_lease_checkpoint(term, checkpoints);
        match timeout(PROPOSAL_TIMEOUT, self.handle.propose(command)).await {
            Ok(Ok(Reply::Decided(is_of_term))) => is_of_term,
            Ok(Ok(_)) => false,
            Ok(Err(error)) => {
                log::debug!("write {} lease checkpoints: {error}", checkpoints.len());
                false
            }
            Err(_) => {
                log::warn!("timed out writing {} lease checkpoints", checkpoints.len());
                false
            }
        }
    }
}
