//! Creates a shard group once enough brokers are serving.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use placement_client::cluster::{ClusterName, ClusterView, Layout, NodeState, Policy, ShardId};
use placement_client::{Client, Code, Error};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client::shards;
use crate::connect::CALL_TIMEOUT;
use crate::wire::{Operation, Produce, Produced};

/// Number of shards prefilled concurrently.
const WRITERS: usize = 64;
/// Maximum duration of a prefill.
const PREFILL_TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until `brokers` brokers are serving, then creates the group. An existing group is left unchanged.
pub async fn create(
    center: &Client,
    cluster: ClusterName,
    group: &str,
    count: u32,
    brokers: usize,
) -> Result<ClusterView> {
    let mut view = center.follow(cluster.clone());
    let serves = |layout: &Layout| {
        let nodes = layout.nodes.values();
        nodes
            .filter(|node| node.state() == NodeState::Serving)
            .count()
    };
    drop(view.wait_for(|layout| serves(layout) >= brokers).await?);
    let policy = Policy {
        replicas: 3,
        min_isr: 2,
        ..Policy::default()
    };
    loop {
        match center.create_group(&cluster, group, policy, count).await {
            Ok(_) if count == 1 => break println!("group {group}: 1 shard"),
            Ok(_) => break println!("group {group}: {count} shards"),
            Err(error) if error.code() == Some(Code::AlreadyExists) => {
                break println!("group {group}: already exists");
            }
            Err(error @ (Error::Refused { .. } | Error::Invalid(_))) => {
                return Err(error).context("create the group");
            }
            Err(error) => println!("{error}, retrying"),
        }
        sleep(CALL_TIMEOUT / 10).await;
    }
    // Return only when the group is usable.
    shards(&view, group).await?;
    Ok(view)
}

/// Writes one record of `kib` KiB to each shard, unless that is 0.
pub async fn prefill(view: &ClusterView, group: &str, kib: u8) -> Result<()> {
    if kib == 0 {
        return Ok(());
    }
    let value = Bytes::from(vec![0; usize::from(kib) << 10]);
    let (shards, mut writers) = (shards(view, group).await?, JoinSet::new());
    for part in shards.chunks(shards.len().div_ceil(WRITERS)) {
        let writing = write(
            crate::client::Client::new(view),
            part.to_vec(),
            value.clone(),
        );
        writers.spawn(timeout(PREFILL_TIMEOUT, writing));
    }
    let mut written = writers.join_all().await.into_iter();
    ensure!(
        written.all(|it| it.is_ok()),
        "some shards accept no records"
    );
    Ok(())
}

/// Writes a record to each shard, and retries until it is acknowledged.
async fn write(mut client: crate::client::Client, shards: Vec<ShardId>, value: Bytes) {
    for shard in shards {
        let produce = || {
            Operation::Produce(Produce {
                shard,
                value: value.clone(),
            })
        };
        while !client
            .call::<Produced>(shard, produce())
            .await
            .is_ok_and(|it| it.rejection.is_empty())
        {
            sleep(CALL_TIMEOUT / 100).await;
        }
    }
}
