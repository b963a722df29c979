//! A member of a consumer group, which appends the records that it reads to a file.

use crate::client::{Client, shards};
use crate::wire::{Consume, Consumed, Operation};
use anyhow::{Context, Result};
use placement_client::cluster::{ClusterName, ShardId};
use std::io::Write;
use std::path::Path;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until SIGTERM or Ctrl-C. Several members can share the file.
pub async fn run(
    center: &placement_client::Client,
    cluster: ClusterName,
    group: &str,
    name: &str,
    path: &Path,
) -> Result<()> {
    let mut signals = crate::signals::Signals::listen()?;
    let mut file = std::fs::File::options()
        .create(true)
        .append(true)
        .open(path)
        .context("open the file of consumed records")?;
    let mut consumer = center.consume(cluster.clone(), group, name).await?;
    let mut client = Client::new(&center.follow(cluster));
    let group = shards(&client.view, group).await?[0].group;
    loop {
        let held = tokio::select! {
            held = consumer.poll() => held?,
            _ = signals.next() => return Ok(consumer.leave().await?),
        };
        for held in held {
            let shard = ShardId {
                group,
                number: held.number(),
            };
            let offset = held.offset().unwrap_or(0);
            let response: Consumed = client
                .call(shard, Operation::Consume(Consume { shard, offset }))
                .await
                .unwrap_or_default();
            let next = response.start.max(offset + response.records.len() as u64);
            if next == offset || !held.is_held() {
                continue;
            }
            let lines = response
                .records
                .iter()
                .flat_map(|record| [&record.value[..], b"\n"]);
            file.write_all(&Vec::from_iter(lines).concat())?;
            if let Err(error) = held.commit(next).await {
                println!("records of shard {} may come again: {error}", shard.number);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
