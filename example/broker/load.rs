//! A write load that records acknowledged writes.

use hdrhistogram::Histogram;
use std::collections::HashMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use placement_client::cluster::{ClusterView, ShardId};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, shards};
use crate::wire::{Operation, Produce, Produced};
use crate::workload::{Shape, Workload};

/// Backoff after a failed request.
pub const PAUSE: Duration = Duration::from_millis(5);
const ELASTIC_KEYS: u32 = 1_000;
const LATENCY_DIGITS: u8 = 2;

/// Results shared by all clients.
struct Stats {
    /// One line for each acknowledged record: group, shard, offset, value.
    file: BufWriter<File>,
    acknowledged: u64,
    failed: u64,
    /// Shards whose last write failed, with the time of the first failure.
    failing: HashMap<ShardId, Instant>,
    /// Longest time between the first failure of a shard and its next success.
    longest: Duration,
    last_error: String,
    /// Of the acknowledged records, in microseconds.
    latencies: Histogram<u64>,
}

/// Writes to the shards of a group until `end` completes.
pub async fn run(
    view: &ClusterView,
    group: &str,
    shape: Shape,
    path: &Path,
    end: impl Future<Output = ()>,
) -> Result<()> {
    tokio::pin!(end);
    let shards = tokio::select! {
        found = shards(view, group) => Arc::new(found?),
        () = &mut end => bail!("there is no group {group} yet"),
    };
    let (clients, workload) = (shape.clients, Arc::new(Workload::new(shape, shards.len())));
    println!("{} shards, {clients} clients", shards.len());
    let stats = Arc::new(Mutex::new(Stats {
        file: BufWriter::new(
            File::create(path).context("create the file of acknowledged records")?,
        ),
        acknowledged: 0,
        failed: 0,
        failing: HashMap::new(),
        longest: Duration::ZERO,
        last_error: String::new(),
        latencies: Histogram::new(LATENCY_DIGITS)?,
    }));
    let next = Arc::new(AtomicU64::new(0));
    let start = Instant::now();
    let mut workers = JoinSet::new();
    let is_elastic = view.layout().ranges.contains_key(&shards[0].group);
    let keys = shape.keys.or(is_elastic.then_some(ELASTIC_KEYS));
    for index in 0..keys.unwrap_or(u32::MAX).min(clients as u32) {
        // One client writes each key, so that its records have an order.
        let own = (index..keys.unwrap_or(0)).step_by(clients).cycle();
        let (shards, stats, next) = (shards.clone(), stats.clone(), next.clone());
        let client = Client::new(view);
        workers.spawn(write(
            client,
            shards,
            own,
            workload.clone(),
            stats,
            next,
            start,
        ));
    }
    tokio::select! {
        () = &mut end => {}
        Some(ended) = workers.join_next() => ended.context("a client failed")??,
    }
    workers.shutdown().await;
    let mut stats = lock(&stats);
    stats
        .file
        .flush()
        .context("write the file of acknowledged records")?;
    let rate = stats.acknowledged as f64 / start.elapsed().as_secs_f64();
    println!(
        "{} records acknowledged, {rate:.0} a second; {} attempts failed{}",
        stats.acknowledged,
        stats.failed,
        match stats.last_error.as_str() {
            "" => String::new(),
            error => format!(", the last one: {error}"),
        }
    );
    println!(
        "longest time that a shard took no record: {} ms; the last attempt failed in {} shards",
        stats.longest.as_millis(),
        stats.failing.len()
    );
    let [median, p99] =
        [0.5, 0.99].map(|share| Duration::from_micros(stats.latencies.value_at_quantile(share)));
    println!("latency: median {median:.1?}, p99 {p99:.1?}");
    Ok(())
}

fn lock(stats: &Mutex<Stats>) -> MutexGuard<'_, Stats> {
    stats.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn write(
    mut client: Client,
    shards: Arc<Vec<ShardId>>,
    mut keys: impl Iterator<Item = u32>,
    workload: Arc<Workload>,
    stats: Arc<Mutex<Stats>>,
    next: Arc<AtomicU64>,
    start: Instant,
) -> Result<()> {
    // From the clock, so that the numbers of a later load are higher.
    let first = std::time::UNIX_EPOCH.elapsed()?.as_micros() as u64;
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if let Some(due) = workload.due(number) {
            sleep(due.saturating_sub(start.elapsed())).await;
        }
        let mut shard = shards[workload.shard(number)];
        let value = match keys.next() {
            None => format!("record-{number}"),
            Some(key) => {
                let layout = client.view.layout();
                let key = format!("key-{key}");
                let group = layout.groups.get(&shard.group);
                shard = group
                    .and_then(|group| layout.shard_id(&group.name, key.as_bytes()))
                    .context("the group was deleted")?;
                format!("{key}:{}", first + number)
            }
        };
        let produce = Produce {
            shard,
            value: Bytes::from(value.clone()),
        };
        let sent = Instant::now();
        let response = client
            .call::<Produced>(shard, Operation::Produce(produce))
            .await;
        let error = match response {
            Ok(response) if response.rejection.is_empty() => {
                let mut stats = lock(&stats);
                let ShardId { group, number } = shard;
                writeln!(stats.file, "{group} {number} {} {value}", response.offset)?;
                stats.acknowledged += 1;
                stats.latencies.record(sent.elapsed().as_micros() as u64)?;
                if !stats.failing.is_empty() {
                    let layout = client.view.layout();
                    let is_replaced = |id: &ShardId| {
                        layout
                            .ranges
                            .get(&id.group)
                            .is_some_and(|open| open.iter().all(|range| range.number != id.number))
                    };
                    let ended = stats
                        .failing
                        .extract_if(|id, _| *id == shard || is_replaced(id))
                        .map(|(_, since)| since.elapsed())
                        .max();
                    stats.longest = stats.longest.max(ended.unwrap_or_default());
                }
                continue;
            }
            Ok(response) => response.rejection,
            Err(error) => format!("{error:#}"),
        };
        {
            let mut stats = lock(&stats);
            stats.failed += 1;
            stats.failing.entry(shard).or_insert_with(Instant::now);
            stats.last_error = error;
        }
        sleep(PAUSE).await;
    }
}
