//! A call with many parts reports a true outcome, and shares its rounds of Raft.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Kind, Options, Server, client as raw};
use placement_client::cluster::{GroupMode, NewGroup};
use protocol::placement::v1::consumer_service_client::ConsumerServiceClient;
use protocol::placement::v1::{
    CommitOffsetRequest, CommitOffsetsRequest, ConsumeRequest, Consumer,
};
use serde_json::Value;

use super::brokers::name;
use super::scheduling::Worker;
use super::{DEADLINE, client};

const PARTS: u32 = 1_000;

#[tokio::test(flavor = "multi_thread")]
async fn overloaded_commit_of_many_offsets_does_not_deny_the_stored_ones() -> Result<()> {
    let config = "[limits]\nproposals_count_max = 16".to_owned();
    let server = Server::start(
        Kind::Center,
        Options {
            config,
            ..Options::default()
        },
    )?;
    let group = NewGroup::new("orders", PARTS).mode(GroupMode::Assignment);
    client([server.url()])?.create(&name(), group).await?;
    let mut service = ConsumerServiceClient::new(raw::connect(&server.url()).await?);
    let consumer = Some(Consumer {
        cluster: Some(name()),
        group: "orders".to_owned(),
        name: "billing".to_owned(),
        incarnation: vec![7; 16].into(),
    });
    let join = ConsumeRequest {
        consumer: consumer.clone(),
        ..ConsumeRequest::default()
    };
    let held = service.consume(join).await?.into_inner().shards;
    let commits = (0..).zip(&held).map(|(number, shard)| CommitOffsetRequest {
        consumer: consumer.clone(),
        number,
        epoch: shard.epoch,
        offset: 5,
    });
    let request = CommitOffsetsRequest {
        commits: commits.collect(),
    };
    let status = service
        .commit_offsets(request)
        .await
        .err()
        .context("an overload")?;
    let shown: Value =
        serde_json::from_str(&server.ctl().run("consumer show orders billing -o json")?)?;
    let shards = shown["shards"].as_array().context("the shards")?;
    ensure!(shards.iter().any(|shard| shard["offset"] == 5), "{status}");
    assert_eq!(
        status
            .metadata()
            .get("placement-outcome")
            .context("an outcome")?,
        "unknown"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn thousand_groups_are_created_in_few_rounds() -> Result<()> {
    let cluster = Cluster::three_with_network()?;
    let leader = cluster.leader(DEADLINE)?;
    let client = client([cluster.url(leader)?])?;
    let _worker = Worker::start(&client, 1).await?;
    for follower in cluster.others(leader) {
        cluster
            .network()?
            .delay(leader, follower, Duration::from_millis(50));
    }
    let before = cluster.raft_status(leader)?.applied;
    let groups =
        (0..PARTS).map(|number| NewGroup::new(format!("g{number}"), 1).mode(GroupMode::Assignment));
    ensure!(
        client
            .create_groups(&name(), groups)
            .await?
            .iter()
            .all(Result::is_ok)
    );
    let entries = cluster.raft_status(leader)?.applied - before;
    // With 32 groups at a time, there are at least 32.
    ensure!(entries < 32, "{entries} entries");
    Ok(())
}
