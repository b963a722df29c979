//! Peak memory under `storage.memory_mib`, while a store is loaded, scanned and sent to a new member.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use harness::usage::{self, Usage};
use harness::{Cluster, client, cluster};

use crate::table::mib;
use crate::{data, large, operation};

/// The default budget under a memory limit of 256 MiB.
const BUDGET_MIB: u64 = 192;

/// Keys per page of the scan.
const PAGE_KEYS: i64 = 5000;

/// Timeout for the new member to catch up.
const CATCH_UP: Duration = Duration::from_secs(120);

/// Measures a store of `keys` keys, and returns the table.
pub async fn measure(keys: u64) -> Result<String> {
    let mut cluster = Cluster::start(cluster::Plan {
        size: 1,
        config: format!("storage.memory_mib = {BUDGET_MIB}"),
        ..cluster::Plan::default()
    })?;
    let (url, first) = (cluster.url(1)?, cluster.member(1)?.pid());
    let mut out = format!("| {keys} keys, budget of {BUDGET_MIB} MiB | peak MiB |\n|---|--:|\n");
    let mut report = |phase: &str, pid: u32| {
        let peak = mib(Usage::of(pid)?.peak_bytes as f64);
        writeln!(out, "| {phase} | {peak:.0} |")?;
        usage::reset_peak(pid)
    };
    data::load(&url, keys, large::WRITERS).await?;
    report("loading", first)?;
    let scanned = scan(&url).await?;
    ensure!(scanned == keys, "the scan found {scanned} keys");
    report("scanning", first)?;
    let needs_snapshot = cluster.raft_status(1)?.first > 1;
    cluster.join(2, 1)?;
    cluster.converged(&[1, 2], CATCH_UP)?;
    let source = if needs_snapshot {
        "a snapshot"
    } else {
        "the log"
    };
    report(&format!("sending {source}"), first)?;
    report(&format!("receiving {source}"), cluster.member(2)?.pid())?;
    Ok(out)
}

/// Reads all keys page by page, and returns their number.
async fn scan(url: &str) -> Result<u64> {
    let mut kv = client::kv(url).await?;
    let (mut start, mut keys) = (Bytes::from_static(data::PREFIX), 0);
    loop {
        let request = operation::range(start, data::PREFIX, PAGE_KEYS);
        let page = kv.range(request).await?.into_inner().kvs;
        let Some(last) = page.last() else {
            return Ok(keys);
        };
        keys += page.len() as u64;
        start = [&last.key[..], &[0]].concat().into();
    }
}
