//! Finds out which shards accept a write right now.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use placement_client::cluster::{ClusterView, ShardId};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client::{Client, shards};
use crate::wire::{Operation, Produce, Produced};

/// How long a shard has to acknowledge, and the backoff between attempts.
const LIMIT: Duration = Duration::from_secs(2);
const BACKOFF: Duration = Duration::from_millis(200);
/// Number of shards probed concurrently; each uses a connection.
const CONCURRENCY: usize = 500;

/// Writes one record to every shard of a group, and prints the numbers of those that acknowledged it.
pub async fn run(view: &ClusterView, group: &str) -> Result<()> {
    let all = timeout(5 * LIMIT, shards(view, group)).await;
    let all = all.with_context(|| format!("the center does not list group {group}"))??;
    let mut writable = Vec::new();
    for batch in all.chunks(CONCURRENCY) {
        let writes = batch
            .iter()
            .map(|id| timeout(LIMIT, write(Client::new(view), *id)));
        let written = JoinSet::from_iter(writes).join_all().await;
        writable.extend(written.into_iter().flatten());
    }
    writable.sort_unstable();
    println!(
        "{} of {} shards accept writes: {writable:?}",
        writable.len(),
        all.len()
    );
    Ok(())
}

async fn write(mut client: Client, shard: ShardId) -> u32 {
    loop {
        let value = Bytes::from_static(b"probe");
        let response = client.call::<Produced>(shard, Operation::Produce(Produce { shard, value }));
        if response
            .await
            .is_ok_and(|response| response.rejection.is_empty())
        {
            return shard.number;
        }
        sleep(BACKOFF).await;
    }
}
