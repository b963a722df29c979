//! A random mix of the etcd API: reads, lists, guarded writes, leases, locks, watches and compactions.

use anyhow::{Context, Result};
use etcd_client::{
    Client, Compare, CompareOp, GetOptions, LockOptions, PutOptions, Txn, TxnOp, WatchOptions,
};
use harness::random::Random;
use harness::wait;
use tokio::task::JoinSet;

use crate::{DEADLINE, values};

/// Compactions per phase. Watchers follow every other interval between them.
const COMPACTIONS: u64 = 4;
const WATCHERS: usize = 6;
const PAGE_KEYS: i64 = 60;
const LOCKS: u64 = 50;
const LEASE_SECONDS: i64 = 600;

/// Runs `operations` in each of `clients` concurrent clients, which are spread over the members.
pub async fn run(members: &[Client], clients: u64, operations: u64) -> Result<()> {
    let mut admin = members[0].clone();
    let mut random = Random::new(clients);
    let mut members = members.iter().cycle().cloned();
    for interval in 0..COMPACTIONS {
        let marked = admin.put("/compaction", "", None).await?;
        let revision = marked.header().context("a header")?.revision();
        let mut watchers = JoinSet::new();
        if interval % 2 == 1 {
            let prefixes = [values::ROOT.to_owned(), values::namespace(&mut random)];
            for (member, prefix) in members.by_ref().zip(prefixes.iter().cycle()).take(WATCHERS) {
                watchers.spawn(watch(member, prefix.clone(), revision));
            }
        }
        let mut workers = JoinSet::new();
        for member in members.by_ref().take(clients as usize) {
            let random = Random::new(random.bits());
            workers.spawn(work(member, random, revision, operations / COMPACTIONS));
        }
        while let Some(ended) = workers.join_next().await {
            ended??;
        }
        if let Some(ended) = watchers.try_join_next() {
            ended??;
        }
        admin.compact(revision, None).await?;
    }
    Ok(())
}

/// Waits until a restarted member serves linearizable reads.
pub async fn await_reads(mut member: Client) -> Result<()> {
    let reading = async {
        while member.get(values::ROOT, None).await.is_err() {
            wait::back_off().await;
        }
    };
    let served = tokio::time::timeout(DEADLINE, reading).await;
    served.context("the member does not catch up")
}

async fn watch(mut client: Client, prefix: String, revision: i64) -> Result<()> {
    let options = WatchOptions::new().with_prefix().with_prev_key();
    let options = options.with_start_revision(revision);
    let mut events = client.watch(prefix, Some(options)).await?;
    while events.message().await?.is_some() {}
    anyhow::bail!("a watch has ended")
}

/// One client's operations. `old` is a revision that is not compacted meanwhile.
async fn work(mut client: Client, mut random: Random, old: i64, operations: u64) -> Result<()> {
    let lease = client.lease_grant(LEASE_SECONDS, None).await?.id();
    let (mut keeper, mut renewals) = client.lease_keep_alive(lease).await?;
    for _ in 0..operations {
        let key = values::key(&mut random);
        match random.below(100) {
            0..25 => drop(client.get(key, None).await?),
            25..30 => {
                let options = GetOptions::new().with_serializable();
                client.get(key, Some(options)).await?;
            }
            30..35 => list(&mut client, &mut random, old).await?,
            35..65 => drop(client.put(key, values::value(&mut random), None).await?),
            65..80 => update(&mut client, key, values::value(&mut random)).await?,
            80..85 => drop(client.delete(key, None).await?),
            85..88 => {
                let options = PutOptions::new().with_lease(lease);
                client.put(key, "alive", Some(options)).await?;
            }
            88..95 => {
                keeper.keep_alive().await?;
                renewals.message().await?;
            }
            _ => {
                let name = format!("/mutexes/{}", random.below(LOCKS));
                let options = LockOptions::new().with_lease(lease);
                let held = client.lock(name, Some(options)).await?;
                client.unlock(held.key()).await?;
            }
        }
    }
    client.lease_revoke(lease).await?;
    Ok(())
}

async fn list(client: &mut Client, random: &mut Random, old: i64) -> Result<()> {
    let page = GetOptions::new().with_prefix().with_limit(PAGE_KEYS);
    let options = match random.below(6) {
        0 => page.with_count_only(),
        1 => page.with_keys_only(),
        2 => page.with_revision(old),
        _ => page,
    };
    client.get(values::namespace(random), Some(options)).await?;
    Ok(())
}

/// An optimistic update, as kube-apiserver makes it.
async fn update(client: &mut Client, key: String, value: Vec<u8>) -> Result<()> {
    let key = key.as_str();
    let read = client.get(key, None).await?;
    let seen = read.kvs().first().map_or(0, |found| found.mod_revision());
    let txn = Txn::new()
        .when([Compare::mod_revision(key, CompareOp::Equal, seen)])
        .and_then([TxnOp::put(key, value, None)])
        .or_else([TxnOp::get(key, None)]);
    client.txn(txn).await?;
    Ok(())
}
