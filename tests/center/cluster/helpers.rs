//! Helpers shared by the cluster tests.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::load::{Load, Plan, Record};
use harness::random::count_from;
use harness::{Cluster, client, history};

/// Timeout for any step on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// How often a fault is repeated.
pub fn rounds(default: u64) -> u64 {
    count_from("CLUSTER_ROUNDS", default)
}

/// The current revision at member `at`.
pub async fn revision(cluster: &Cluster, at: u64) -> Result<i64> {
    client::revision(&mut client::kv(&cluster.url(at)?).await?).await
}

/// Starts 64 writers across all members and waits for `acknowledged` writes.
pub async fn load(cluster: &Cluster, prefix: &str, acknowledged: u64) -> Result<Load> {
    let plan = Plan {
        // Otherwise the writers take all CPU while a test waits for an election, and each write is then verified.
        rest: Duration::from_millis(count_from("CLUSTER_REST_MS", 100)),
        ..Plan::of_cluster(&cluster.urls(), prefix)
    };
    let load = Load::start(&plan).await?;
    load.reached(acknowledged, DEADLINE).await?;
    Ok(load)
}

/// Verifies every member against the load's record, and that the members converge.
pub async fn verify_members(
    cluster: &Cluster,
    prefix: &str,
    base: i64,
    record: &Record,
) -> Result<()> {
    ensure!(
        record.refused.is_empty(),
        "{} writes were refused for good, the first by {:?}",
        record.refused.len(),
        record.refused[0].status
    );
    for id in cluster.ids() {
        let url = cluster.url(id)?;
        let summary = history::verify(&url, prefix, base, &record.acknowledged, record).await?;
        println!("{prefix}: member {id} has {summary:?}");
    }
    let (index, hash) = cluster.converged(&cluster.ids(), DEADLINE)?;
    println!("{prefix}: all members at {index} with {hash}");
    Ok(())
}

/// Sorts durations for printing.
pub fn sorted(mut times: Vec<Duration>) -> Vec<Duration> {
    times.sort_unstable();
    times
}
