//! Brokers that send heartbeats and load reports, store offsets, use the registry, and take over the shards of those
//! that die.

use std::time::Duration;

use anyhow::{Context, Result};
use placement_client::Client;
use placement_client::broker::{Broker, LoadReport, Registration, ShardWriter};
use placement_client::cluster::{ClusterName, Layout, NewGroup, NodeState, Resource, cluster};
use tokio::task::JoinSet;

use crate::DEADLINE;

const BROKERS: u32 = 90;
const RACKS: u32 = 3;
const SHARDS: u32 = 9_000;
const COUNTER_UPDATES: usize = 1000;
const TOPICS: u32 = 200;
const COMMITS_PER_TOPIC: u64 = 10;
/// Fenced writes of each broker between two of its reports.
const CHECKPOINTS: usize = 3;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Capacity of a broker, in thousandths of a core.
const CPU: u64 = 16_000;

/// Starts the brokers, places a group, and fails one rack.
pub async fn run(client: &Client) -> Result<()> {
    let name = cluster("log", "training");
    let is_victim = |id: u32| id.is_multiple_of(RACKS);
    let mut victims = JoinSet::new();
    let mut survivors = JoinSet::new();
    for id in 1..=BROKERS {
        let registration = Registration::new(name.clone(), id)?
            .address(format!("broker-{id}.invalid:9092"))
            .rack(format!("rack-{}", id % RACKS));
        let serving = serve(client.register(&registration, |_| {}).await?);
        if is_victim(id) {
            victims.spawn(serving)
        } else {
            survivors.spawn(serving)
        };
    }
    let mut view = client.follow(name.clone());
    let mut until = async |what: &'static str, holds: &dyn Fn(&Layout) -> bool| {
        let reached = tokio::time::timeout(DEADLINE, view.wait_for(holds)).await;
        anyhow::Ok(reached.context(what)?.map(drop)?)
    };
    until("all brokers serve", &|layout| {
        let nodes = layout.nodes.values();
        nodes
            .filter(|node| node.state() == NodeState::Serving)
            .count()
            == BROKERS as usize
    })
    .await?;
    client
        .create(&name, NewGroup::new("orders", SHARDS))
        .await?;
    churn(client, &name).await.context("short-lived topics")?;
    let registry = client.registry(name);
    for _ in 0..COUNTER_UPDATES {
        registry.add("ids", 1).await?;
    }
    victims.shutdown().await;
    until("the survivors lead all shards", &|layout| {
        let shards = layout.shards.values();
        shards.filter(|shard| !is_victim(shard.leader)).count() == SHARDS as usize
    })
    .await?;
    survivors.try_join_next().transpose()?.unwrap_or(Ok(()))
}

async fn churn(client: &Client, name: &ClusterName) -> Result<()> {
    for number in 0..TOPICS {
        let topic = format!("replies.{number}");
        client
            .create(
                name,
                NewGroup::new(&topic, 1 + number % 7).setting("retention", "1h"),
            )
            .await?;
        let mut consumer = client.consume(name.clone(), &topic, "requester").await?;
        for (offset, shard) in (0..COMMITS_PER_TOPIC).zip(consumer.poll().await?.iter().cycle()) {
            shard.commit(offset).await?;
        }
        consumer.leave().await?;
        client.delete_group(name, &topic).await?;
    }
    Ok(())
}

fn writers(broker: &Broker, layout: &Layout) -> Vec<ShardWriter> {
    let led = layout
        .shards
        .iter()
        .filter(|(_, shard)| shard.leader == broker.member().node);
    let writers = led.filter_map(|(id, shard)| {
        Some(broker.shard_writer(
            &layout.groups.get(&id.group)?.name,
            id.number,
            shard.leader_epoch,
        ))
    });
    writers.take(CHECKPOINTS).collect()
}

async fn serve(broker: Broker) -> Result<()> {
    let mut view = broker.follow();
    let mut reporter = broker.load_reporter();
    let mut reports = tokio::time::interval(REPORT_INTERVAL);
    loop {
        let is_report_due = tokio::select! {
            layout = view.changed() => {
                let layout = layout?;
                broker.acted_on(layout.revision, layout.config_version());
                false
            }
            _ = reports.tick() => true,
        };
        if is_report_due {
            let mut report = LoadReport::default();
            report.set_capacity(Resource::Cpu, CPU);
            for shard in view.layout().shards.values().filter_map(|shard| shard.id) {
                report.set_load(shard, Resource::Cpu, u64::from(shard.number.count_ones()));
            }
            reporter.send(&report).await?;
            let writers = writers(&broker, &view.layout());
            for writer in writers {
                match writer
                    .put(format!("checkpoints/{}", writer.shard_fence()), "4711")
                    .await
                {
                    Ok(_) | Err(placement_client::Error::Deposed) => {}
                    Err(error) => return Err(error).context("a fenced write"),
                }
            }
        }
    }
}
