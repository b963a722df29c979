//! With the default policy, the replicas of a shard avoid a shared host. The tens of a broker's id are its host.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use harness::Server;
use placement_client::broker::Registration;
use placement_client::cluster::NewGroup;
use serde_json::Value;

use super::brokers::name;
use super::client;
use super::scheduling::Worker;

const BROKERS: [u32; 9] = [11, 12, 13, 21, 22, 23, 31, 32, 33];

fn show(server: &Server, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(
        &server.ctl().run(&format!("{line} -o json"))?,
    )?)
}

/// The replicas of each shard.
fn replicas(server: &Server, flags: &str) -> Result<Vec<Vec<u32>>> {
    let shards = show(server, &format!("shard list --limit 0 {flags}"))?;
    let shards = shards["shards"].as_array().context("the shards")?.iter();
    shards
        .map(|shard| Ok(serde_json::from_value(shard["replicas"].clone())?))
        .collect()
}

fn sharing(shards: &[Vec<u32>]) -> usize {
    let hosts = |replicas: &[u32]| BTreeSet::from_iter(replicas.iter().map(|node| node / 10)).len();
    shards.iter().filter(|replicas| hosts(replicas) < 3).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_shards_avoid_a_shared_host_and_health_counts_the_others() -> Result<()> {
    let server = Server::center()?;
    let (client, ctl) = (client([server.url()])?, server.ctl());
    let mut brokers = Vec::new();
    for node in BROKERS {
        brokers.push(Worker::of(&client, &Registration::new(name(), node)?).await?);
    }
    ctl.run("cluster balance manual")?;
    ctl.run("group create early --shards 60")?;
    for node in BROKERS {
        ctl.run(&format!("broker labels {node} host=h{}", node / 10))?;
    }
    let crowded = sharing(&replicas(&server, "")?);
    ensure!(crowded > 0);
    assert_eq!(show(&server, "cluster health")?["crowded"], crowded);
    assert_eq!(replicas(&server, "--only crowded")?.len(), crowded);
    ctl.run("group delete early")?;

    ctl.run("group create orders --shards 60")?;
    ctl.run("group update orders --shards 90")?;
    let small = (0..900).map(|number| NewGroup::new(format!("small{number}"), 1));
    ensure!(
        client
            .create_groups(&name(), small)
            .await?
            .iter()
            .all(Result::is_ok)
    );
    let shards = replicas(&server, "")?;
    assert_eq!((shards.len(), sharing(&shards)), (990, 0));
    assert_eq!(show(&server, "cluster health")?["crowded"], 0);
    // Groups that are created together see each other.
    let mut counts: BTreeMap<u32, u32> = BTreeMap::new();
    shards
        .iter()
        .flatten()
        .for_each(|node| *counts.entry(*node).or_default() += 1);
    ensure!(
        counts.values().all(|count| count.abs_diff(330) < 33),
        "{counts:?}"
    );
    Ok(())
}
