//! Long polls: waits for new records on one shard or on many.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;

use super::Broker;
use crate::ShardId;
use crate::runtime::driver::state::{Readiness, State};

impl Broker {
    /// Waits while a [`read`](Broker::read) at `offset` would return no records and no error, unless the shard is
    /// sealed. Use a timeout for a long poll.
    ///
    /// The call does not fail: if the broker stops or no longer leads the shard, the call returns, and the next read
    /// has the error. Cancel-safe.
    pub async fn wait_for(&self, shard: ShardId, offset: u64) {
        self.wait_for_any([(shard, offset)]).await;
    }

    /// Like [`Broker::wait_for`] on several shards, each with its offset. Returns the shards for which that call would
    /// return, in the given order, so that only those have to be read. Cancel-safe.
    ///
    /// Without any shard, the call waits until the broker is [stopping](Broker::stopping).
    pub async fn wait_for_any(
        &self,
        positions: impl IntoIterator<Item = (ShardId, u64)>,
    ) -> Vec<ShardId> {
        let positions: Arc<[(ShardId, u64)]> = positions.into_iter().collect();
        if positions.is_empty() {
            self.stopping().await;
            return Vec::new();
        }
        loop {
            let polled = Arc::clone(&positions);
            let poll = move |state: &mut State| state.poll_ends(&polled);
            match self.0.requests.reads.request(poll).await {
                Ok(Readiness::Ready(shards)) => return shards,
                Ok(Readiness::Waiting(mut channels)) => {
                    let changes = channels.iter_mut().map(watch::Receiver::changed);
                    FuturesUnordered::from_iter(changes).next().await;
                }
                Err(_) => return positions.iter().map(|(shard, _)| *shard).collect(),
            }
        }
    }
}
