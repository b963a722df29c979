//! Checks that no acknowledged record was lost, and that each key has kept its order.

use crate::client::Client;
use crate::load::PAUSE;
use crate::wire::{Consume, Consumed, Operation};
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use placement_client::cluster::{ClusterView, Layout, ShardId, key_hash};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Maximum time the check waits for a shard's leader to learn the commit offset.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of shards checked concurrently.
const READERS: usize = 16;

/// Values by group and shard, and by offset.
type Records = BTreeMap<(u32, u32), BTreeMap<u64, String>>;

/// Reads every shard that a load wrote to, and fails if an acknowledged record is missing from its offset.
pub async fn check(view: &ClusterView, path: &Path, consumed: Option<&Path>) -> Result<()> {
    let mut expected = Records::new();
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
    for ((group, number), records) in expected.clone() {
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
    let keys = check_order(&view.layout(), &expected)?;
    if keys > 0 {
        println!("{keys} keys, all in order");
    }
    if let Some(path) = consumed {
        check_consumed(
            &expected,
            &std::fs::read_to_string(path).context("read the file of consumed records")?,
        )?;
        println!("the consumers have read all of them, in key order");
    }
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

/// The key and the number of a keyed record.
fn parse(value: &str) -> Option<(&str, u64)> {
    let (key, number) = value.split_once(':')?;
    Some((key, number.parse().ok()?))
}

/// Returns the number of keys. A key may go on in another shard only if that descends from its last one.
fn check_order(layout: &Layout, records: &Records) -> Result<usize> {
    let mut last = HashMap::new();
    for (&(group, number), values) in records {
        let lineage = layout.lineages.get(&ShardId { group, number });
        for (key, serial) in values.values().filter_map(|value| parse(value)) {
            ensure!(
                lineage
                    .is_none_or(|own| (own.range.first..=own.range.last).contains(&key_hash(key))),
                "{key} does not belong in shard {number}"
            );
            if let Some((shard, earlier)) = last.insert((group, key), (number, serial)) {
                ensure!(
                    shard == number || layout.ranges.contains_key(&group),
                    "{key} is in the shards {shard} and {number}, which have no order"
                );
                ensure!(
                    earlier < serial,
                    "{key}:{serial} is stored after {key}:{earlier}"
                );
            }
        }
    }
    Ok(last.len())
}

/// Delivery is at least once, so only the first one of each record counts.
fn check_consumed(records: &Records, consumed: &str) -> Result<()> {
    let mut unread: HashSet<&str> = records
        .values()
        .flat_map(BTreeMap::values)
        .map(String::as_str)
        .collect();
    let mut last = HashMap::new();
    for (key, serial) in consumed
        .lines()
        .filter(|value| unread.remove(value))
        .filter_map(parse)
    {
        ensure!(
            last.insert(key, serial) < Some(serial),
            "{key}:{serial} was consumed after a later record"
        );
    }
    ensure!(
        unread.is_empty(),
        "{} acknowledged records were not consumed",
        unread.len()
    );
    Ok(())
}
