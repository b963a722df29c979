//! A member without a memory limit gives back what it no longer uses.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::random::Random;
use harness::usage::Usage;
use harness::{Kind, Options, Server, client, wait};
use protocol::etcdserverpb::{CompactionRequest, DeleteRangeRequest, RangeRequest};
use tokio::task::JoinSet;

const KEYS: usize = 1500;
const VALUE_BYTES: usize = 30_000;
/// The Raft log's buffers, program code that the load has paged in, and the allocator's partly used pages.
const KEPT_MIB_MAX: u64 = 110;
/// An idle member flushes once a minute, and compacts after the first flush that has nothing to write.
const DEADLINE: Duration = Duration::from_secs(240);

/// The keys in one list, whose response then has 3 MB.
const LISTED_KEYS: usize = 100;
const LISTS: usize = 100;
/// The allocator's pages that each thread keeps.
const KEPT_AFTER_LISTS_MIB_MAX: u64 = 60;
/// Several of the allocator's purge delays.
const PURGE_DEADLINE: Duration = Duration::from_secs(20);

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn memory_of_large_responses_is_returned_within_seconds() -> Result<()> {
        let server = Server::start(Kind::Center, Options::default())?;
        let resident_mib = || anyhow::Ok(Usage::of(server.pid())?.resident_bytes >> 20);
        let mut kv = client::kv(&server.url()).await?;
        let mut random = Random::new(1);
        for number in 0..LISTED_KEYS {
            let key = format!("key/{number}");
            kv.put(client::put(key, random.bytes(VALUE_BYTES))).await?;
        }
        let allowed = resident_mib()? + KEPT_AFTER_LISTS_MIB_MAX;
        let list = RangeRequest {
            range_end: client::prefix_end(b"key/"),
            ..client::get("key/")
        };
        // The lists share a connection, so their responses wait in the server together.
        let mut lists = JoinSet::new();
        for _ in 0..LISTS {
            let (mut kv, list) = (kv.clone(), list.clone());
            lists.spawn(async move { kv.range(list).await.map(drop) });
        }
        for listed in lists.join_all().await {
            listed?;
        }
        let peak_mib = Usage::of(server.pid())?.peak_bytes >> 20;
        ensure!(
            peak_mib > allowed,
            "the load takes only {peak_mib} MiB, not over {allowed}"
        );
        let shrunk = wait::until("the memory to be returned", PURGE_DEADLINE, || {
            (resident_mib().ok()? <= allowed).then_some(())
        });
        shrunk.with_context(|| format!("{:?} MiB are resident, over {allowed}", resident_mib()))
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn emptied_store_gives_its_memory_back() -> Result<()> {
        let options = Options {
            // The default of the packaged server: see `bin/pgo.sh`.
            environment: vec![("MIMALLOC_PAGE_MAX_RECLAIM", "16".to_owned())],
            ..Options::default()
        };
        let server = Server::start(Kind::Center, options)?;
        let resident_mib = || anyhow::Ok(Usage::of(server.pid())?.resident_bytes >> 20);
        let allowed = resident_mib()? + KEPT_MIB_MAX;
        let mut kv = client::kv(&server.url()).await?;
        let mut random = Random::new(1);
        // An overwrite reads the old version, which fills the block cache.
        for number in 0..3 * KEYS {
            let key = format!("key/{}", number % KEYS);
            kv.put(client::put(key, random.bytes(VALUE_BYTES))).await?;
        }
        let everything = DeleteRangeRequest {
            key: "key/".into(),
            range_end: client::prefix_end(b"key/"),
            prev_kv: false,
        };
        kv.delete_range(everything).await?;
        ensure!(
            resident_mib()? > allowed,
            "the load takes too little memory"
        );
        let compaction = CompactionRequest {
            revision: client::revision(&mut kv).await?,
            physical: true,
        };
        kv.compact(compaction).await?;
        let shrunk = wait::until("the memory to be returned", DEADLINE, || {
            (resident_mib().ok()? <= allowed).then_some(())
        });
        shrunk.with_context(|| format!("{:?} MiB are resident, over {allowed}", resident_mib()))
    }
}
