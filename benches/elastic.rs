//! Elastic groups and consumer groups: the pause of a split, a failover with many sealed shards, and the center's CPU.
//! Prints a Markdown table.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Parser;
use futures::future::{try_join, try_join_all};
use harness::brokers::Brokers;
use harness::cluster::{Cluster, Plan};
use harness::usage::Usage;
use harness::{ports, wait};
use placement_broker::{Broker, Delivery, FileLog, Options, Producer};
use placement_client::Client;
use placement_client::broker::Registration;
use placement_client::cluster::{ClusterName, Layout, cluster, key_hash};
use protocol::placement::v1;
use tokio::time::{sleep, timeout};

const DEADLINE: Duration = Duration::from_secs(300);
const GROUP: &str = "orders";
const SPLITS: usize = 41;
/// Around each split.
const WRITE_TIME: Duration = Duration::from_millis(500);
const WRITE_PAUSE: Duration = Duration::from_millis(2);
/// The shards that one request rolls, and the open ones.
const BATCH: usize = 50;
const OPEN_SHARDS: u32 = 1_000;
const BROKERS: u32 = 6;
const CPU_TIME: Duration = Duration::from_secs(15);
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Parser)]
struct Flags {
    /// The parts to run
    #[arg(long, value_delimiter = ',', default_value = "split,consumers,failover", value_parser = ["split", "consumers", "failover"])]
    only: Vec<String>,
    /// Sealed shards in the failover
    #[arg(long, default_value_t = 100_000)]
    sealed: u32,
    /// Consumer groups, with one member each
    #[arg(long, default_value_t = 1_000)]
    consumers: u32,
    /// Passed by cargo; ignored
    #[arg(long, hide = true)]
    bench: bool,
}

fn name() -> ClusterName {
    cluster("example", harness::brokers::CLUSTER)
}

fn create(center: &Cluster, shards: u32) -> Result<String> {
    let ctl = center.member(1)?.ctl();
    ctl.retry(
        &format!("group create {GROUP} --elastic --shards {shards}"),
        DEADLINE,
    )?;

    ctl.retry("cluster health --check", DEADLINE)
}

fn start_brokers(center: &Cluster, shards: u32) -> Result<Brokers> {
    let mut brokers = Brokers::under(center)?;
    (1..=BROKERS).try_for_each(|node| brokers.add(node, ""))?;
    brokers.create_group("first", 1)?;
    create(center, shards).map(|_| brokers)
}

async fn slowest_send(producer: &Producer, key: &str) -> Result<Duration> {
    let began = Instant::now();
    let mut slowest = Duration::ZERO;
    while began.elapsed() < WRITE_TIME {
        let sent = Instant::now();
        producer.send(key, "a record").await?;
        slowest = slowest.max(sent.elapsed());
        sleep(WRITE_PAUSE).await;
    }
    Ok(slowest)
}

/// The brokers run in this process, so that the library's producer can call them.
async fn split(center: &Cluster, client: &Client) -> Result<()> {
    let mut brokers = HashMap::new();
    let mut all_running = Vec::new();
    for (node, port) in (1..).zip(ports::several::<3>()?) {
        let address = format!("127.0.0.1:{port}");
        let registration = Registration::new(name(), node)?.address(&address);
        let options = Options::new(
            registration,
            center.member(1)?.dir().join(format!("broker{node}")),
        )
        .replication(&address);
        let (broker, running) = Broker::start(client.clone(), options, FileLog::open).await?;
        brokers.insert(address, broker);
        all_running.push(running);
    }
    create(center, 2)?;
    let leaders = client.leaders(name(), GROUP).await?;
    let producer = Producer::new(leaders.clone(), DEADLINE, move |delivery: Delivery| {
        let broker = brokers[&delivery.address].clone();
        async move {
            broker
                .append(broker.shard(GROUP, delivery.shard)?, delivery.values)
                .await
        }
    });
    let mut keys = Vec::from_iter(('a'..='z').map(String::from));
    keys.sort_by_key(|key| key_hash(key));
    let write = || {
        try_join(
            slowest_send(&producer, &keys[0]),
            slowest_send(&producer, &keys[keys.len() - 1]),
        )
    };
    let mut rounds = Vec::new();
    for _ in 0..SPLITS {
        let (_, usual) = write().await?;
        let parent = leaders.locate(&keys[0]).context("the group")?.number;
        let splitting = async { Ok(client.reshard(&name(), GROUP, &[parent], 2).await?) };
        let ((affected, other), _) = try_join(write(), splitting).await?;
        rounds.push([affected, other, usual]);
    }
    for (column, what) in [
        "a key of the shard that splits",
        "a key of another shard",
        "that key without a split",
    ]
    .iter()
    .enumerate()
    {
        rounds.sort_by_key(|round| round[column]);
        println!(
            "| slowest append to {what}: median, maximum | {:.0?}, {:.0?} |",
            rounds[SPLITS / 2][column],
            rounds[SPLITS - 1][column]
        );
    }
    Ok(())
}

async fn consumers(center: &Cluster, count: u32) -> Result<()> {
    let _brokers = start_brokers(center, 8)?;
    // A follower would do a part of the work, and a client picks its member at random.
    let leader = center.leader(DEADLINE)?;
    let client = Client::new([center.url(leader)?])?;
    let mut members = Vec::new();
    for number in 0..count {
        members.push(client.consume(name(), GROUP, &number.to_string()).await?);
    }
    let leader = center.member(leader)?.pid();
    for (commits, what) in [(0, "idle"), (1, "that commit once a second")] {
        let before = Usage::of(leader)?.cpu;
        let work = (0..).zip(&mut members).map(async |(number, member)| {
            sleep(COMMIT_INTERVAL * number / count).await;
            for offset in 0..=CPU_TIME.as_secs() {
                for shard in &member.poll().await?[..commits] {
                    shard.commit(offset).await?;
                }
                sleep(COMMIT_INTERVAL).await;
            }
            anyhow::Ok(())
        });
        timeout(CPU_TIME, try_join_all(work))
            .await
            .ok()
            .transpose()?;
        let percent = (Usage::of(leader)?.cpu - before).div_duration_f64(CPU_TIME) * 100.0;
        println!(
            "| the center's leader with {count} consumer groups, {what} | {percent:.1} % of a core |"
        );
    }
    Ok(())
}

async fn keep_polling(mut consumer: placement_client::Consumer) {
    while consumer.poll().await.is_ok() {
        sleep(WRITE_TIME).await;
    }
}

/// The median times of a roll, which is a split into one shard, and of the heartbeat of a consumer with all shards.
async fn sealed_costs(center: &Cluster, client: &Client, sealed: u32) -> Result<()> {
    let mut service =
        v1::consumer_service_client::ConsumerServiceClient::connect(center.urls().remove(0))
            .await?;
    let consumer = v1::Consumer {
        cluster: Some(name()),
        group: GROUP.to_owned(),
        name: "timed".to_owned(),
        incarnation: vec![1; 16].into(),
    };
    let mut request = v1::ConsumeRequest {
        consumer: Some(consumer),
        ..Default::default()
    };
    let leaders = client.leaders(name(), GROUP).await?;
    let mut times = [Vec::new(), Vec::new()];
    for range in &leaders.ranges()[..SPLITS] {
        sleep(WRITE_TIME).await;
        let began = Instant::now();
        let response = service.consume(request.clone()).await?.into_inner();
        times[0].push(began.elapsed());
        (request.member, request.applied_revision) = (response.member, response.revision);
        let began = Instant::now();
        client.reshard(&name(), GROUP, &[range.number], 1).await?;
        times[1].push(began.elapsed());
    }
    sleep(WRITE_TIME).await;
    let [heartbeat, roll] = times.map(|mut times| *times.select_nth_unstable(SPLITS / 2).1);
    println!(
        "| with {sealed} sealed shards: a consumer's heartbeat, a roll | {heartbeat:.1?}, {roll:.1?} |"
    );
    Ok(())
}

async fn failover(center: &Cluster, client: &Client, sealed: u32) -> Result<()> {
    const VICTIM: u32 = 1;
    let mut brokers = start_brokers(center, OPEN_SHARDS)?;
    let name = name();
    let leaders = client.leaders(name.clone(), GROUP).await?;
    let consumer = client.consume(name.clone(), GROUP, "billing").await?;
    let reading = tokio::spawn(keep_polling(consumer));
    sealed_costs(center, client, 0).await?;
    for _ in 0..sealed / OPEN_SHARDS {
        let open = Vec::from_iter(leaders.ranges().iter().map(|range| range.number));
        try_join_all(
            open.chunks(BATCH)
                .map(|parents| client.reshard(&name, GROUP, parents, BATCH as u32)),
        )
        .await?;
        wait::until_async("the children", DEADLINE, || {
            open.iter().all(|number| leaders.shard(*number).is_none())
        })
        .await?;
    }
    center
        .member(1)?
        .ctl()
        .retry("cluster health --check", DEADLINE)?;
    sealed_costs(center, client, sealed).await?;
    reading.abort();
    let mut view = client.follow(name);
    let led = view
        .wait_for(|layout| layout.revision > 0)
        .await?
        .shards
        .values()
        .filter(|shard| shard.leader == VICTIM)
        .count();
    brokers.kill(VICTIM)?;
    let killed = Instant::now();
    let is_fenced = |layout: &Layout| {
        layout.nodes[&VICTIM].state() == placement_client::cluster::NodeState::Fenced
    };
    drop(timeout(DEADLINE, view.wait_for(is_fenced)).await??);
    let fenced = killed.elapsed();
    let is_replaced = |layout: &Layout| {
        layout
            .shards
            .values()
            .all(|shard| ![0, VICTIM].contains(&shard.leader))
    };
    drop(timeout(DEADLINE, view.wait_for(is_replaced)).await??);
    let elected = killed.elapsed();
    wait::until("writes", DEADLINE, || {
        brokers
            .probe(GROUP)
            .ok()
            .filter(|writable| writable.len() == OPEN_SHARDS as usize)
    })?;
    println!(
        "| kill with {sealed} sealed shards: fenced, {led} new leaders, all open shards written | {fenced:.1?}, {elected:.1?}, {:.1?} |",
        killed.elapsed()
    );
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let flags = Flags::parse();
    println!("| what | measured |\n|---|--:|");
    for part in &flags.only {
        let center = Cluster::start(Plan::default())?;
        let client = Client::new(center.urls())?;
        match part.as_str() {
            "split" => split(&center, &client).await?,
            "consumers" => consumers(&center, flags.consumers).await?,
            _ => failover(&center, &client, flags.sealed).await?,
        }
    }
    Ok(())
}
