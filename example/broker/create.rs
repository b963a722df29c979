//! Creates a shard group once enough brokers are serving.

use anyhow::{Context, Result};
use placement_client::cluster::{ClusterName, ClusterView, Layout, NodeState, Policy};
use placement_client::{Client, Code, Error};
use tokio::time::sleep;

use crate::client::shards;
use crate::report::CALL_TIMEOUT;

/// Waits until `brokers` brokers are serving, then creates the group. An existing group is left unchanged.
pub async fn create(
    center: &Client,
    cluster: ClusterName,
    group: &str,
    count: u32,
    brokers: usize,
) -> Result<()> {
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
    wait_for_shards(&view, group).await
}

async fn wait_for_shards(view: &ClusterView, group: &str) -> Result<()> {
    shards(view, group).await.map(drop)
}
