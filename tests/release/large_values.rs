//! Compaction frees the space of large values.

use std::fs;

use anyhow::Result;
use harness::random::Random;
use harness::{Cluster, client, wait};
use protocol::etcdserverpb::CompactionRequest;

use crate::format::{raise, short_log};
use crate::pinned::DEADLINE;

#[tokio::test(flavor = "multi_thread")]
async fn compaction_frees_the_space_of_large_values() -> Result<()> {
    let mut cluster = Cluster::start(short_log())?;
    raise(cluster.member(1)?, storage::FORMAT_MAX)?;
    let state = cluster.member(1)?.data().join("state");
    let table_bytes = || -> Option<u64> {
        let files = fs::read_dir(&state).ok()?.flatten();
        let tables = files.filter(|file| {
            file.path()
                .extension()
                .is_some_and(|kind| kind == "sst" || kind == "blob")
        });
        tables.map(|file| Some(file.metadata().ok()?.len())).sum()
    };
    let (mut kv, mut random) = (client::kv(&cluster.url(1)?).await?, Random::new(1));
    for number in 0..200 {
        let key = format!("key/{}", number % 5);
        kv.put(client::put(key, random.bytes(100_000))).await?;
    }
    wait::until("the values in table files", DEADLINE, || {
        table_bytes().filter(|bytes| *bytes > 15_000_000)
    })?;
    let (revision, physical) = (client::revision(&mut kv).await?, true);
    kv.compact(CompactionRequest { revision, physical }).await?;
    // A stop flushes the deletes, which otherwise takes up to a minute.
    cluster.stop(1)?;
    cluster.restart(1)?;
    wait::until("the space to be freed", DEADLINE, || {
        table_bytes().filter(|bytes| *bytes < 5_000_000)
    })?;
    Ok(())
}
