//! Deduplication, the producers and state machines. Three brokers run in this process, so no protocol hides their cost.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::{join_all, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use harness::usage::Usage;
use harness::{Server, binary, ports};
use placement_broker::{
    Broker, Bytes, Delivery, FileLog, NewBatch, Producer, Record, Running, Sequence, ShardId,
    Snapshot, StateMachine,
};
use placement_client::Client;
use placement_client::cluster::{NewGroup, cluster};

use super::{DEADLINE, Flags, MIB};

pub const SLOW_DISK: &str = "SLOW_DISK";
const SYNC_MS: u64 = 5;
const RECORD: Bytes = Bytes::from_static(&[7; 100]);
const CLIENTS: u128 = 32;
const UNANSWERED_RECORDS: usize = 16_384;
const UPDATES: u64 = 10_000_000;
const KEYS: u64 = 1_000;
const PROPOSERS: usize = 1_000;
const SHORT_LIVED_PRODUCERS: u64 = 100_000;

/// A command is a key of eight bytes and its value.
#[derive(Default)]
struct Store(HashMap<Vec<u8>, Bytes>);

impl StateMachine for Store {
    fn apply(&mut self, _offset: u64, record: Record) -> Bytes {
        self.0
            .insert(record.value[..size_of::<u64>()].to_vec(), record.value);
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        Box::new(self.0.clone().into_values())
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        self.apply(0, Record::new(0, 0, piece));
        Ok(())
    }
}

struct Fleet {
    center: Client,
    brokers: BTreeMap<String, Broker>,
    running: Vec<Running>,
}

impl Fleet {
    async fn start(server: &Server) -> Result<Fleet> {
        let center = Client::new([server.url()])?;
        let starts = (1..).zip(ports::several::<3>()?).map(async |(node, port)| {
            let options =
                harness::embedded::options(node, port, server.dir().join(node.to_string()))?
                    .state_machine(|group| group == "state", Store::default);
            let (broker, running) = Broker::start(center.clone(), options, FileLog::open).await?;
            anyhow::Ok(((format!("127.0.0.1:{port}"), broker), running))
        });
        let (brokers, running) = try_join_all(starts).await?.into_iter().unzip();
        server.ctl().run("cluster balance manual")?;
        Ok(Fleet {
            center,
            brokers,
            running,
        })
    }

    async fn leader(&self, group: &str) -> Result<(&Broker, ShardId)> {
        let any = self.brokers.values().next().expect("a broker");
        let attempt = |address: Option<String>| async move {
            let broker = address.map_or(any, |address| &self.brokers[&address]);
            broker
                .create_group(NewGroup::new(group, 1).setting("retention", "256MiB"))
                .await?;
            let shard = broker.shard(group, 0)?;
            broker
                .append_batch(shard, NewBatch::new(&[RECORD]))
                .await
                .map(|_| (broker, shard))
        };
        Ok(any.at_leader(DEADLINE, attempt).await?)
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Microseconds for each record, with `append` or from producers with ids from `first_producer` on.
async fn cpu(
    fleet: &Fleet,
    records: usize,
    first_producer: Option<u128>,
    time: Duration,
) -> Result<f64> {
    let (broker, shard) = fleet.leader("orders").await?;
    let (began, before) = (Instant::now(), Usage::of(std::process::id())?.cpu);
    let clients = (0..CLIENTS).map(async |client| {
        let mut count = 0;
        while began.elapsed() < time {
            let values = vec![RECORD; records];
            match first_producer.map(|first| Sequence::new(first + client, count)) {
                Some(sequence) => {
                    _ = broker
                        .append_batch(shard, NewBatch::new(&values).sequence(sequence))
                        .await?
                }
                None => _ = broker.append(shard, values).await?,
            }
            count += records as u64;
        }
        anyhow::Ok(count as f64)
    });
    let total: f64 = try_join_all(clients).await?.iter().sum();
    Ok((Usage::of(std::process::id())?.cpu - before).as_micros() as f64 / total)
}

async fn deduplication(fleet: &Fleet, flags: &Flags) -> Result<()> {
    let time = Duration::from_secs(flags.seconds);
    let mut producers = (0..).step_by(CLIENTS as usize);
    for records in [1, 16] {
        let mut ratios = Vec::new();
        for _ in 0..flags.rounds {
            ratios.push(
                cpu(fleet, records, producers.next(), time).await?
                    / cpu(fleet, records, None, time).await?,
            );
        }
        println!(
            "| batches of {records}: CPU with a sequence / with `append` | {:.2} |",
            median(ratios)
        );
    }
    Ok(())
}

async fn producers(fleet: &Fleet, flags: &Flags) -> Result<()> {
    let (broker, shard) = fleet.leader("orders").await?;
    let broker = broker.clone();
    let deliver = move |Delivery {
                            values, sequence, ..
                        }| {
        let broker = broker.clone();
        async move {
            match sequence {
                Some(_) => Ok(broker
                    .append_batch(shard, NewBatch::new(&values).sequence(sequence))
                    .await?
                    .offset),
                None => broker.append(shard, values).await,
            }
        }
    };
    let leaders = fleet
        .center
        .leaders(cluster("log", "main"), "orders")
        .await?;
    let new = Producer::idempotent(leaders.clone(), DEADLINE, deliver.clone());
    let old = Producer::new(leaders, DEADLINE, deliver);
    let rate = async |producer: &Producer| {
        let began = Instant::now();
        let sends = (0..)
            .take_while(|_| began.elapsed().as_secs() < flags.seconds)
            .map(|_| producer.send("key", RECORD));
        let counting = stream::iter(sends)
            .buffer_unordered(UNANSWERED_RECORDS)
            .try_fold(0.0, async |count, _| Ok(count + 1.0));
        anyhow::Ok(tokio::task::unconstrained(counting).await? / began.elapsed().as_secs_f64())
    };
    let mut ratios = Vec::new();
    for _ in 0..flags.rounds {
        ratios.push(rate(&new).await? / rate(&old).await?);
    }
    println!(
        "| syncs of {SYNC_MS} ms: records a second of `Producer::idempotent` / `Producer::new` | {:.2} |",
        median(ratios)
    );
    Ok(())
}

fn disk_mib(directory: &Path) -> Result<f64> {
    let files = directory
        .read_dir()?
        .filter_map(|file| file.ok()?.metadata().ok());
    Ok(files.map(|file| file.len() as f64 / MIB).sum())
}

async fn state(server: &Server, fleet: Fleet) -> Result<()> {
    fleet.leader("orders").await?;
    let (broker, shard) = fleet.leader("state").await?;
    let update = async |number: u64| {
        let command = [(number % KEYS).to_be_bytes(), number.to_be_bytes()].concat();
        let sequence = (number < SHORT_LIVED_PRODUCERS).then(|| Sequence::new(number.into(), 0));
        broker.propose(shard, command, sequence).await.map(drop)
    };
    let updates = stream::iter(0..UPDATES)
        .map(update)
        .buffer_unordered(PROPOSERS)
        .try_collect::<()>();
    tokio::task::unconstrained(updates).await?;
    let mib = disk_mib(&server.dir().join("1/logs"))?;
    join_all(
        fleet
            .running
            .into_iter()
            .map(|running| running.until(async {})),
    )
    .await;
    let began = Instant::now();
    let fleet = Fleet::start(server).await?;
    fleet.leader("orders").await?;
    let other = began.elapsed();
    let (broker, shard) = fleet.leader("state").await?;
    let keys = broker
        .at_leader(DEADLINE, |_| {
            broker.query(shard, |store: &Store| store.0.len())
        })
        .await?;
    ensure!(keys as u64 > KEYS);
    println!("| {UPDATES} updates of {KEYS} keys: a broker's disk | {mib:.0} MiB |");
    println!(
        "| then from a start until another shard's append, and until a read | {other:.2?}, {:.2?} |",
        began.elapsed()
    );
    Ok(())
}

/// Runs this program again.
fn with_slow_syncs(part: &str, flags: &Flags) -> Result<()> {
    let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
    let [library, settings] = ["slow_disk.so", "settings"].map(|name| directory.path().join(name));
    binary::compile_preload("tests/broker/slow_disk.c", &library)?;
    std::fs::write(&settings, format!("{SYNC_MS} 0 0"))?;
    let line = format!(
        "--only {part} --rounds {} --seconds {}",
        flags.rounds, flags.seconds
    );
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(line.split(' '))
        .envs([("LD_PRELOAD", library), (SLOW_DISK, settings)]);
    ensure!(command.status()?.success());
    Ok(())
}

#[tokio::main]
pub async fn run(part: &str, flags: &Flags) -> Result<()> {
    if part == "producers" && std::env::var_os(SLOW_DISK).is_none() {
        return with_slow_syncs(part, flags);
    }
    let server = Server::center()?;
    let fleet = Fleet::start(&server).await?;
    match part {
        "batches" => deduplication(&fleet, flags).await,
        "producers" => producers(&fleet, flags).await,
        _ => state(&server, fleet).await,
    }
}
