//! The line `sweep`: whether the removal of compacted versions keeps pace with clients that rewrite all keys.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::client;
use harness::random::Random;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{StatusRequest, TxnRequest};
use tonic::transport::Channel;

use crate::data::{self, VALUE_BYTES};
use crate::drive::{self, Call, Clients, Window};
use crate::subject::{Program, Subject};
use crate::table::{Figure, mib};

const KEYS: u64 = 20_000;
const STREAMS: usize = 50;
const TXN_PUTS: u64 = 100;
const CONFIG: &str = "storage.auto_compaction_revisions = 50";

/// How often the size is read. It is well below the interval of the automatic compaction, before which the size peaks.
const SIZE_INTERVAL: Duration = Duration::from_millis(20);

/// Rewrites the keys for `seconds`, and compares the largest size of the store with its first.
pub async fn measure(program: &Program, nodes: u64, seconds: f64) -> Result<Vec<Figure>> {
    let subject = Subject::start_with(program, nodes, CONFIG.to_owned()).await?;
    let urls = subject.urls().await?;
    let mut members = Vec::new();
    for url in &urls {
        members.push(client::connect(url).await?);
    }
    data::load(&urls[0], KEYS, 1).await?;
    let loaded = client::revision(&mut client::kv(&urls[0]).await?).await?;
    let first = logical_bytes(&members[0]).await?;

    let window = Window::after(0.0, seconds, subject.pids()?);
    let (sample, largest) = tokio::try_join!(
        drive::measure(&urls, Clients::closed(STREAMS), &window, rewrite),
        largest_bytes(&members, window.end),
    )?;

    let keys = data::count(&urls[0], data::PREFIX).await?;
    ensure!(keys == KEYS, "the store has {keys} of {KEYS} keys");
    let compacted = subject
        .metric("etcd_debugging_mvcc_compact_revision")
        .await?;
    ensure!(
        compacted
            .iter()
            .all(|revision| *revision > loaded.unsigned_abs()),
        "no rewrite was compacted: the load ended at revision {loaded}, and the compactions at {compacted:?}"
    );
    Ok(vec![
        Figure::new("keys rewritten a second", sample.rate * TXN_PUTS as f64),
        Figure::new("logical MiB after the first write", mib(first)),
        Figure::new("largest logical MiB", mib(largest)),
        Figure::new("largest / first", largest / first),
    ])
}

/// Rewrites a random run of adjacent keys in one transaction.
async fn rewrite(call: Call) -> Result<()> {
    let mut random = Random::new(call.draw);
    let from = random.below(KEYS / TXN_PUTS) * TXN_PUTS;
    let put = |number| client::put(data::key(number), data::value(VALUE_BYTES, random.bits()));
    let puts = (from..from + TXN_PUTS).map(put).map(Request::RequestPut);
    let request = TxnRequest {
        success: puts.map(data::op).collect(),
        ..TxnRequest::default()
    };
    call.kv().txn(request).await?;
    Ok(())
}

/// The largest logical size that any member reports until `end`.
async fn largest_bytes(members: &[Channel], end: Instant) -> Result<f64> {
    let mut largest = 0.0;
    while Instant::now() < end {
        for member in members {
            largest = logical_bytes(member).await?.max(largest);
        }
        tokio::time::sleep(SIZE_INTERVAL).await;
    }
    Ok(largest)
}

/// The size of all retained versions, as the quota counts it.
async fn logical_bytes(member: &Channel) -> Result<f64> {
    let mut maintenance = MaintenanceClient::new(member.clone());
    let status = maintenance.status(StatusRequest {}).await?.into_inner();
    Ok(status.db_size_in_use as f64)
}
