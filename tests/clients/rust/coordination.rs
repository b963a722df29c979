//! Names, groups, services, counters and broadcasts across Raft leader failures.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use placement_client::balance::Policy;
use placement_client::cluster::{ClusterName, cluster};
use placement_client::registry::{
    Event, Filter, Kind, Owner, Registration, Registry, Update, entry,
};
use placement_client::{Client, Code, Lease};
use tokio::time::timeout;

use super::{DEADLINE, bounce_leader, brokers, client};

const TIME: Duration = Duration::from_secs(20);

fn name() -> ClusterName {
    cluster("test", "one")
}

/// Creates the test cluster and returns its registry.
pub async fn registry(client: &Client) -> Result<Registry> {
    client.create_cluster(&name()).await?;
    Ok(client.registry(name()))
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_acquires_claim_after_release() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let client = client(cluster.urls())?;
    let registry = registry(&client).await?;
    let (one, other) = (client.lease(TIME).await?, client.lease(TIME).await?);
    let holder = |lease: &Lease| Owner::from(lease).holder("");
    let first = registry
        .acquire(Kind::Lock, "l", holder(&one), Duration::ZERO)
        .await?;
    let brief = Duration::from_millis(100);
    ensure!(
        !registry
            .acquire(Kind::Lock, "l", holder(&other), brief)
            .await?
            .is_ours
    );
    let (waiting, waiter) = (registry.clone(), holder(&other));
    let waiting =
        tokio::spawn(async move { waiting.acquire(Kind::Lock, "l", waiter, DEADLINE).await });
    bounce_leader(&mut cluster, &client).await?;
    ensure!(registry.release(Kind::Lock, "l", holder(&one)).await?);
    let second = timeout(DEADLINE, waiting).await???;
    ensure!(second.is_ours && second.token > first.token);
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn name_has_one_owner_and_is_released_with_it() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        let registry = registry(&client).await?;
        let (one, other) = (client.lease(TIME).await?, client.lease(TIME).await?);
        let ours = registry
            .register_name("billing", &one, "10.0.0.1:80")
            .await?;
        ensure!(ours.is_ours);
        let theirs = registry
            .register_name("billing", &other, "10.0.0.2:80")
            .await?;
        ensure!(!theirs.is_ours && theirs.holder.value == "10.0.0.1:80");

        bounce_leader(&mut cluster, &client).await?;
        let again = registry
            .register_name("billing", &one, "10.0.0.3:80")
            .await?;
        ensure!(
            again.is_ours && again.token == ours.token,
            "registering again is idempotent"
        );
        let found = registry.whereis("billing").await?.context("a name")?;
        ensure!(found.holder.context("a holder")?.value == "10.0.0.3:80");

        one.release().await?;
        ensure!(registry.whereis("billing").await?.is_none());
        let next = registry.register_name("billing", &other, "").await?;
        ensure!(next.is_ours && next.token > ours.token);
        ensure!(registry.unregister_name("billing", &other).await?);
        ensure!(!registry.unregister_name("billing", &other).await?);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn service_view_and_groups_drop_dead_members() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        let registry = registry(&client).await?;
        let service = registry.service("checkout", Policy::WeightedRoundRobin);
        let mut leases = Vec::new();
        for number in 0..3 {
            if number == 2 {
                // The first two instances are waiting at the barrier.
                bounce_leader(&mut cluster, &client).await?;
            }
            let lease = client.lease(TIME).await?;
            let address = format!("10.0.0.{number}:80");
            let instance = Registration::new(number.to_string())
                .address(address)
                .owner(&lease)
                .gather(3);
            registry.register("checkout", instance).await?;
            leases.push(lease);
        }
        timeout(DEADLINE, service.gathered()).await??;
        let picked = || -> BTreeSet<String> {
            let picks = (0..12).filter_map(|_| service.pick(b""));
            picks.map(|picked| picked.value.address.clone()).collect()
        };
        harness::wait::until_async("three instances", DEADLINE, || picked().len() == 3).await?;

        bounce_leader(&mut cluster, &client).await?;
        leases.pop().context("a lease")?.release().await?;
        harness::wait::until_async("two instances", DEADLINE, || picked().len() == 2).await?;
        ensure!(registry.members("checkout").await?.len() == 2);

        let stranger = Registration::new("0").owner(&leases[1]);
        let taken = registry.register("checkout", stranger).await;
        ensure!(taken.is_err_and(|error| error.code() == Some(Code::AlreadyExists)));
        registry.join("workers", "a", &leases[0]).await?;
        registry.join("others", "a", &leases[0]).await?;
        registry.leave("others", "a").await?;
        ensure!(registry.members("others").await?.is_empty());
        ensure!(registry.members("workers").await?.len() == 1);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn registry_watch_delivers_changes_once_in_order() -> Result<()> {
        const COUNT: i64 = 500;
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        let registry = registry(&client).await?;
        let mut watcher = registry.watch(Filter::default());
        let first = timeout(DEADLINE, watcher.next()).await??;
        ensure!(matches!(first, Update::Everything { .. }), "{first:?}");
        let counting = registry.clone();
        let counting = tokio::spawn(async move {
            let mut value = 0;
            while value < COUNT {
                // The expected value prevents a double increment after a lost response.
                value = match counting.add_if("c", 1, value).await {
                    Ok(value) => value,
                    Err(_) => counting.add("c", 0).await.unwrap_or(value),
                };
            }
        });
        let (seen_tx, mut seen_rx) = tokio::sync::watch::channel(0);
        let watching = tokio::spawn(async move {
            let mut last = 0;
            while last < COUNT {
                let response = timeout(DEADLINE, watcher.next()).await??;
                let Update::Changed {
                    event: Event::Set(entry),
                    ..
                } = response
                else {
                    anyhow::bail!("{response:?}");
                };
                if let Some(entry::Entry::Counter(counter)) = entry.entry {
                    ensure!(counter.value == last + 1, "{} after {last}", counter.value);
                    last = counter.value;
                    seen_tx.send_replace(last);
                }
            }
            Ok(())
        });
        // A watcher that has seen only the empty registry resumes from revision 0, which asks for a snapshot.
        timeout(DEADLINE, seen_rx.changed()).await??;
        for _ in 0..2 {
            let leader = cluster.leader(DEADLINE)?;
            cluster.kill(leader)?;
            // A member that has restarted keeps no history from before, so the watcher must first get past that.
            let current = async {
                loop {
                    if let Ok(value) = registry.add("c", 0).await {
                        break value;
                    }
                }
            };
            let current = timeout(DEADLINE, current).await?;
            // This also ends when the watcher does, whose result is checked below.
            drop(timeout(DEADLINE, seen_rx.wait_for(|seen| *seen > current)).await?);
            cluster.restart(leader)?;
        }
        watching.await??;
        counting.await?;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn broadcast_tracks_acknowledgements() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        let (one, _view) = brokers::serving(&client, 1).await?;
        let (other, _view) = brokers::serving(&client, 2).await?;
        let registry = client.registry(name());
        let id = registry
            .publish("reload", "", Duration::from_secs(3600))
            .await?;
        bounce_leader(&mut cluster, &client).await?;
        registry
            .acknowledge(&one, id, Err("no disk".to_owned()))
            .await?;
        let broadcast = registry.broadcast(id).await?.context("a broadcast")?;
        let receipts: Vec<(u32, &str)> = broadcast
            .receipts
            .iter()
            .map(|receipt| (receipt.node, receipt.error.as_str()))
            .collect();
        ensure!(
            !broadcast.closed && receipts == [(1, "no disk"), (2, "")],
            "{broadcast:?}"
        );
        registry.acknowledge(&other, id, Ok(())).await?;
        let broadcast = registry.broadcast(id).await?.context("a broadcast")?;
        ensure!(broadcast.closed, "all have answered: {broadcast:?}");
        Ok(())
    }
}
