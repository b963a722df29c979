//! What offset commits cost: the shard fence, and compaction before a small quota.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::client;
use harness::cluster::{Cluster, Plan};
use placement_client::broker::{Assignment, Registration};
use placement_client::cluster::{Rules, cluster};
use placement_client::{Client, Watch, WatchEvent};
use tonic::Request;
use tonic::metadata::MetadataMap;

use crate::Flags;
use crate::data::{self, VALUE_BYTES};
use crate::drive::{self, Call, Clients, Window};

const WRITERS: usize = 64;
const QUOTA_MIB: u32 = 64;
const OFFSET_KEYS: u64 = 4;
const COMMITS_PER_SECOND: f64 = 4_000.0;
const CATCH_UP: Duration = Duration::from_secs(30);

fn member(config: String) -> Result<Cluster> {
    Cluster::start(Plan {
        size: 1,
        config,
        ..Plan::default()
    })
}

async fn put(call: Call, metadata: MetadataMap) -> Result<()> {
    let message = client::put(call.key.clone(), data::value(VALUE_BYTES, call.draw));
    call.kv()
        .put(Request::from_parts(metadata, Default::default(), message))
        .await?;
    Ok(())
}

/// The CPU time of a put on a new member that has a worker.
async fn cost(is_fenced: bool, seconds: f64) -> Result<f64> {
    let center = member(String::new())?;
    let client = Client::new(center.urls())?;
    let name = cluster("log", "main");
    let broker = client
        .register(&Registration::new(name.clone(), 1)?, |_| {})
        .await?;
    client
        .create_assignment_group(&name, "orders", 1, Rules::default())
        .await?;

    let Assignment::Start(shard) = broker.assignments()?.next().await? else {
        bail!("the shard does not start")
    };
    let mut metadata = MetadataMap::new();
    if is_fenced {
        metadata.insert("placement-session", broker.session_fence().parse()?);
        metadata.insert("placement-shard", shard.writer().shard_fence().parse()?);
    }
    let metadata: &'static MetadataMap = Box::leak(Box::new(metadata));
    let window = Window::after_warm_up(seconds, vec![center.member(1)?.pid()]);
    Ok(drive::measure(
        &center.urls(),
        Clients::closed(WRITERS),
        &window,
        move |call| put(call, metadata.clone()),
    )
    .await?
    .cpu_us)
}

/// Alternates plain and fenced puts.
pub async fn fenced(flags: &Flags) -> Result<String> {
    let mut ratios = Vec::new();
    for _ in 0..flags.rounds {
        ratios.push(cost(true, flags.seconds).await? / cost(false, flags.seconds).await?);
    }
    ratios.sort_by(f64::total_cmp);
    Ok(format!(
        "A fenced put costs {:.2} times the CPU of a plain one; the rounds were {ratios:.2?}.",
        ratios[ratios.len() / 2]
    ))
}

/// Fails if a commit is refused, or if a watcher misses one.
pub async fn commits(seconds: u32) -> Result<String> {
    let center = member(format!(
        "[storage]\nquota_mib = {QUOTA_MIB}\ncompact_before_quota = true"
    ))?;
    let urls = center.urls();
    let client = Client::new(urls.clone())?;
    let first = client.put("start", "").await?;
    let mut watcher = client.watch(Watch::prefix(data::PREFIX)).await?;
    let (seen, mut progress) = tokio::sync::watch::channel(first);
    let watching = async {
        loop {
            match watcher.next().await? {
                WatchEvent::Changes { revision, .. } => ensure!(
                    seen.send_replace(revision) + 1 == revision,
                    "the watcher has missed a commit"
                ),
                other => bail!("the watcher got {other:?}"),
            }
        }
    };
    let writing = async {
        let window = Window::after_warm_up(seconds.into(), vec![center.member(1)?.pid()]);
        let clients = Clients {
            keys: OFFSET_KEYS,
            ..Clients::open(COMMITS_PER_SECOND)
        };
        drive::measure(&urls, clients, &window, |call| {
            put(call, MetadataMap::new())
        })
        .await?;
        let last = client.put(data::PREFIX, "").await?;
        tokio::time::timeout(CATCH_UP, progress.wait_for(|seen| *seen >= last))
            .await
            .context("the watcher lags")??;
        Ok(format!(
            "{} commits of {VALUE_BYTES} bytes in {seconds} s under a quota of {QUOTA_MIB} MiB: none refused or missed.",
            last - first
        ))
    };
    tokio::select! {
        result = watching => result,
        result = writing => result,
    }
}
