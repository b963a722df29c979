//! Runs the many changes of one request. Each is a proposal of its own, and concurrent ones share a log entry and a
//! sync.

use crate::leader::Leader;
use futures::{StreamExt, stream};
use tokio::sync::Semaphore;

/// The requests for many changes leave the other writes all but this share of `limits.proposals_count_max`.
const PROPOSALS_DIVISOR: usize = 4;

/// Runs the changes concurrently, and returns their results in order.
pub(crate) async fn concurrently<F: Future>(leader: Leader<'_>, changes: Vec<F>) -> Vec<F::Output> {
    let permits = &leader.controller.bulk_changes;
    let changes = changes
        .into_iter()
        .map(|change| with_permit(permits, change));
    let changes = Vec::from_iter(changes);
    let proposals_max = leader.raft.limits.proposals_count_max;
    let concurrency = proposals_max.div_ceil(PROPOSALS_DIVISOR);
    stream::iter(changes).buffered(concurrency).collect().await
}

async fn with_permit<F: Future>(permits: &Semaphore, changing: F) -> F::Output {
    let _permit = permits.acquire().await;
    changing.await
}
