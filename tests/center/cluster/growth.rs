//! A large cluster migrates to new members under load: two join, one returns after a long outage, and two of the
//! initial members leave. Writes continue throughout.
//!
//! `GROWTH_KEYS` sets the number of keys.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::load::{Load, Plan as Writes};
use harness::random::count_from;
use harness::{Cluster, client, wait};
use protocol::etcdserverpb::{RequestOp, TxnRequest, request_op};
use tokio::task::JoinSet;

use super::helpers::{DEADLINE, revision, verify_members};

/// Default size, enough to exercise every step.
const KEYS: u64 = 10_000;

/// Writes acknowledged before and after the migration.
const WRITES: u64 = 200;

/// Maximum operations per transaction.
const BATCH: u64 = 128;

const VALUE_BYTES: usize = 256;

/// Approximate size of one key-value pair in a snapshot.
const PAIR_BYTES: u64 = 300;

/// Timeout for a step that scales with the number of keys.
const STEP_DEADLINE: Duration = Duration::from_secs(300);

/// Short log retention forces snapshots for new and returning members; the rate limit makes their progress observable.
fn config(keys: u64) -> String {
    let (entries, rate) = (keys / 100, (keys * PAIR_BYTES / 2).min(32 << 20));
    format!(
        "[raft]\nlog_retention_entries = {entries}\nsnapshot_bytes_per_second = {rate}\n[storage]\nwrite_buffer_mib = 1"
    )
}

/// Bytes sent and estimated total of the snapshot in transit to member `to`, as reported by member `via`.
fn snapshot_under_way(cluster: &Cluster, via: u64, to: u64) -> Option<(u64, u64)> {
    let view = cluster.get_json(via, "/v1/members").ok()?;
    let mut members = view["members"].as_array()?.iter();
    let member = members.find(|member| member["id"] == to)?;
    let snapshot = &member["progress"]["snapshot"];
    Some((snapshot[0].as_u64()?, snapshot[1].as_u64()?))
}

/// Writes `keys` keys through all members.
async fn fill(urls: &[String], keys: u64) -> Result<()> {
    let start = Instant::now();
    let mut writers = JoinSet::new();
    let count = 16;
    for number in 0..count {
        let mut kv = client::kv(&urls[number as usize % urls.len()]).await?;
        writers.spawn(async move {
            let mut first = number * BATCH;
            while first < keys {
                let batch = first..keys.min(first + BATCH);
                let request = TxnRequest {
                    success: batch.map(put).collect(),
                    ..TxnRequest::default()
                };
                kv.txn(request).await?;
                first += count * BATCH;
            }
            Ok::<(), tonic::Status>(())
        });
    }
    while let Some(done) = writers.join_next().await {
        done.context("a writer panicked")??;
    }
    println!("{keys} keys written in {:?}", start.elapsed());
    Ok(())
}

fn put(number: u64) -> RequestOp {
    let put = client::put(format!("many/{number:012}"), vec![b'.'; VALUE_BYTES]);
    RequestOp {
        request: Some(request_op::Request::RequestPut(put)),
    }
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn large_cluster_migrates_to_new_members_under_load() -> Result<()> {
        let keys = count_from("GROWTH_KEYS", KEYS);
        let mut cluster = Cluster::start(Plan {
            config: config(keys),
            ..Plan::default()
        })?;
        let first = cluster.leader(DEADLINE)?;
        let [second, third] = cluster.others(first)[..] else {
            anyhow::bail!("expected three members");
        };
        fill(&cluster.urls(), keys).await?;
        let base = revision(&cluster, first).await?;
        let plan = Writes {
            writers: 32,
            // A small run retains so little log that a faster load would outrun each throttled snapshot.
            rest: Duration::from_millis(if keys > KEYS { 20 } else { 100 }),
            ..Writes::of_cluster(&cluster.urls(), "growth")
        };
        let load = Load::start(&plan).await?;
        // Warm up connections and caches.
        load.reached(WRITES, DEADLINE).await?;
        let baseline_start = Instant::now();
        load.reached(WRITES + keys / 20, STEP_DEADLINE).await?;

        // A member that joined before the first truncation would catch up from the log.
        let cut = || Some(cluster.raft_status(first).ok()?.first > 1).filter(|cut| *cut);
        wait::until("log truncation for the first time", STEP_DEADLINE, cut)?;

        let start = Instant::now();
        cluster.begin_joining(4, second)?;
        let sent = || snapshot_under_way(&cluster, first, 4);
        let (sent, total) = wait::until("a snapshot under way", STEP_DEADLINE, sent)?;
        println!("a snapshot of {total} bytes is under way, {sent} are sent");
        cluster.ready(4)?;
        cluster.join(5, 4)?;
        wait::until("five voters", STEP_DEADLINE, || {
            let status = cluster.get_json(5, "/v1/status").ok()?;
            (status["voters"].as_array()?.len() == 5).then_some(())
        })?;
        println!("five vote after {:?}", start.elapsed());

        let applied = cluster.raft_status(third)?.applied;
        cluster.kill(third)?;
        let before = load.acknowledged();
        load.reached(before + keys / 10, STEP_DEADLINE).await?;
        let cut =
            || Some(cluster.raft_status(first).ok()?.first > applied + 200).filter(|cut| *cut);
        wait::until("log truncation", STEP_DEADLINE, cut)?;
        let took = cluster.restart(third)?;
        ensure!(
            cluster.raft_status(third)?.first > applied,
            "it caught up from the log"
        );
        println!("back by a snapshot after {took:?}");

        for leaving in [first, second] {
            cluster.remove(leaving, 5, STEP_DEADLINE)?;
        }
        let end = Instant::now();
        let before = load.acknowledged();
        load.reached(before + WRITES, DEADLINE).await?;
        let record = load.finish(DEADLINE).await?;

        let quiet = record.p99(baseline_start..start).context("writes before")?;
        let busy = record.p99(start..end).context("writes meanwhile")?;
        let gap = record.longest_gap_after(start).context("writes")?;
        println!(
            "{keys} keys, all done in {:?}; p99 of writes {quiet:?} before, {busy:?} meanwhile, longest gap {gap:?}",
            end - start
        );
        verify_members(&cluster, "growth", base, &record).await
    }
}
