//! A cache equals its prefix, through compactions and failures of the center.

use anyhow::{Result, ensure};
use harness::{Cluster, Server, client as wire, wait};
use placement_client::{Cache, Client, Operation, Put, Txn};
use protocol::etcdserverpb::CompactionRequest;

use super::{DEADLINE, bounce_leader, client};

async fn assert_current(cache: &Cache, client: &Client) -> Result<()> {
    let listed = client.list("c/").all().await?;
    cache.wait_for(client.seen()).await?;
    assert_eq!(
        cache.read(|contents| Vec::from_iter(contents.items.values().cloned())),
        listed
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_cache_continues_or_lists_again() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    client.put("c/gone", "").await?;
    let cache = client.cache("c/").await?;
    let stored = cache.read(Clone::clone);
    let puts = (0..4).map(|number| {
        Operation::write(Put::new(format!("c/{number}"), vec![0; 300_000]).label("size", "large"))
    });
    client.txn(puts.fold(Txn::new(), Txn::then)).await?;
    client.delete("c/gone").await?;
    let revision = client.put("elsewhere", "").await?;
    assert_current(&cache, &client).await?;
    ensure!(
        cache
            .get("c/3")
            .is_some_and(|item| item.labels["size"] == "large")
    );
    assert_current(&client.cache_from("c/", stored.clone()), &client).await?;

    let compact = CompactionRequest {
        revision,
        physical: false,
    };
    wire::kv(&server.url()).await?.compact(compact).await?;
    assert_current(&client.cache_from("c/", stored.clone()), &client).await?;

    let mut lost = stored;
    lost.revision = revision + 1000;
    let cache = client.cache_from("c/", lost);
    wait::until_async("a new list", DEADLINE, || cache.revision() == revision).await?;
    assert_current(&cache, &client).await
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_cache_fails_over_and_says_when_it_is_out_of_touch() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        let cache = client.cache("c/").await?;
        bounce_leader(&mut cluster, &client).await?;
        client.put("c/1", "").await?;
        assert_current(&cache, &client).await?;

        let others = cluster.others(cluster.leader(DEADLINE)?);
        for id in &others {
            cluster.kill(*id)?;
        }
        wait::until_async("the loss of touch", DEADLINE, || !cache.is_in_touch()).await?;
        ensure!(cache.get("c/1").is_some());
        cluster.restart(others[0])?;
        wait::until_async("touch", DEADLINE, || cache.is_in_touch()).await
    }
}
