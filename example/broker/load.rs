//! A write load that records acknowledged writes, and a check that none of them was lost.

use hdrhistogram::Histogram;
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use placement_client::cluster::{ClusterView, ShardId};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, shards};
use crate::wire::{Consume, Consumed, Operation, Produce, Produced};
use crate::workload::{Shape, Workload};

/// Backoff after a failed request.
const PAUSE: Duration = Duration::from_millis(5);
/// Maximum time the check waits for a shard's leader to learn the commit offset.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of shards checked concurrently.
const READERS: usize = 16;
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
    for _ in 0..clients {
        let (shards, stats, next) = (shards.clone(), stats.clone(), next.clone());
        let client = Client::new(view);
        workers.spawn(write(client, shards, workload.clone(), stats, next, start));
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
    workload: Arc<Workload>,
    stats: Arc<Mutex<Stats>>,
    next: Arc<AtomicU64>,
    start: Instant,
) -> Result<()> {
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if let Some(due) = workload.due(number) {
            sleep(due.saturating_sub(start.elapsed())).await;
        }
        let shard = shards[workload.shard(number)];
        let value = format!("record-{number}");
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
                if let Some(since) = stats.failing.remove(&shard) {
                    stats.longest = stats.longest.max(since.elapsed());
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

/// Reads every shard that a load wrote to, and fails if an acknowledged record is missing from its offset.
pub async fn check(view: &ClusterView, path: &Path) -> Result<()> {
    let mut expected: BTreeMap<(u32, u32), BTreeMap<u64, String>> = BTreeMap::new();
    let file = File::open(path).context("open the file of acknowledged records")?;
    for line in BufReader::new(file).lines() {
        let line = line?;
        let mut words = line.split(' ');
        let mut word = || {
            words
                .next()
                .with_context(|| format!("not a record: {line:?}"))
        };
        let (group, number, offset) = (word()?.parse()?, word()?.parse()?, word()?.parse()?);
        let value = word()?.to_owned();
        let twice = expected
            .entry((group, number))
            .or_default()
            .insert(offset, value);
        ensure!(
            twice.is_none(),
            "two records were acknowledged at the same offset: {line}"
        );
    }
    let (shards, records) = (
        expected.len(),
        expected.values().map(BTreeMap::len).sum::<usize>(),
    );
    let mut lost = 0;
    let mut readers: JoinSet<Result<usize>> = JoinSet::new();
    for ((group, number), records) in expected {
        if readers.len() == READERS
            && let Some(read) = readers.join_next().await
        {
            lost += read??;
        }
        let client = Client::new(view);
        readers.spawn(missing(client, ShardId { group, number }, records));
    }
    while let Some(read) = readers.join_next().await {
        lost += read??;
    }
    if lost > 0 {
        bail!("{lost} of {records} acknowledged records are lost");
    }
    println!("{records} acknowledged records in {shards} shards, all there");
    Ok(())
}

/// Counts the records that are missing from a shard.
async fn missing(
    mut client: Client,
    shard: ShardId,
    records: BTreeMap<u64, String>,
) -> Result<usize> {
    let wanted = records.last_key_value().map_or(0, |(offset, _)| offset + 1);
    let start = Instant::now();
    let mut found: Vec<Bytes> = Vec::new();
    while (found.len() as u64) < wanted && start.elapsed() < CHECK_TIMEOUT {
        let offset = found.len() as u64;
        let consume = Operation::Consume(Consume { shard, offset });
        match client.call::<Consumed>(shard, consume).await {
            Ok(response) if !response.records.is_empty() => {
                found.extend(response.records.into_iter().map(|record| record.value));
            }
            // A new leader learns from its followers what is committed.
            _ => sleep(PAUSE).await,
        }
    }
    let lost = records.iter().filter(|(offset, value)| {
        let there = usize::try_from(**offset)
            .ok()
            .and_then(|offset| found.get(offset));
        there.is_none_or(|there| there != value.as_bytes())
    });
    let lost: Vec<_> = lost.collect();
    if let Some((offset, value)) = lost.first() {
        println!(
            "shard {shard:?} lacks {} records, the first is {value} at {offset}",
            lost.len()
        );
    }
    Ok(lost.len())
}
