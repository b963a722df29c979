//! A busy or sick center keeps its brokers: they hold their leases, and they learn of changes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::FutureExt;
use harness::cluster::Plan;
use harness::{Cluster, client, wait};
use placement_client::Client;
use placement_client::broker::{Broker, Registration};
use placement_client::cluster::{ClusterView, NodeState, cluster};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::helpers::DEADLINE;

/// A broker that only holds a lease, and its view. Its client begins with a random member of `ids`.
async fn serving_broker(center: &Cluster, ids: &[u64], node: u32) -> Result<(Broker, ClusterView)> {
    let urls: Result<Vec<_>> = ids.iter().map(|id| center.url(*id)).collect();
    let registration = Registration::new(cluster("log", "main"), node)?;
    let broker = Client::new(urls?)?.register(&registration, |_| ()).await?;
    broker.acted_on(broker.member().epoch, 0);
    wait::until_async("a lease", DEADLINE, || broker.lease().holds()).await?;
    let mut view = broker.follow();
    view.wait_for(|layout| layout.nodes.contains_key(&node))
        .await?;
    Ok((broker, view))
}

/// Checks that a broker holds its lease at every moment of `time`.
async fn keeps_lease(broker: &Broker, time: Duration) -> Result<()> {
    let began = Instant::now();
    let is_over = || began.elapsed() > time || !broker.lease().holds();
    wait::until_async("the end of the fault", time + DEADLINE, is_over).await?;
    ensure!(
        broker.lease().holds(),
        "the lease has expired after {:?}",
        began.elapsed()
    );
    Ok(())
}

/// Starts `count` clients that put values of `bytes` with a pause after each, until the result is dropped.
async fn put_values(url: &str, count: usize, bytes: usize, pause: Duration) -> Result<JoinSet<()>> {
    let (mut clients, value) = (JoinSet::new(), Bytes::from(vec![7; bytes]));
    for number in 0..count {
        let (mut kv, value) = (client::kv(url).await?, value.clone());
        clients.spawn(
            timeout(4 * DEADLINE, async move {
                loop {
                    // Some puts are expected to fail.
                    let _ = timeout(
                        DEADLINE,
                        kv.put(client::put(format!("key-{number}"), value.clone())),
                    )
                    .await;
                    wait::rest(pause).await;
                }
            })
            .map(|_: Result<(), _>| ()),
        );
    }
    Ok(clients)
}

/// Waits until a view shows that broker `node` is fenced.
async fn sees_fence(view: &mut ClusterView, node: u32, time: Duration) -> Result<()> {
    let fenced = view.wait_for(|layout| {
        layout
            .nodes
            .get(&node)
            .is_some_and(|node| node.state() == NodeState::Fenced)
    });
    ensure!(
        timeout(time, fenced).await.is_ok(),
        "the broker does not learn of the failover"
    );
    Ok(())
}

/// Fills a member's connections up to `limit` with clients of the key-value store, and adds two that get no service.
async fn broker_gets_past(limit: &str) -> Result<()> {
    const CONNECTIONS: usize = 8;
    let center = Cluster::start(Plan {
        size: 1,
        config: format!("[limits]\n{limit} = {CONNECTIONS}"),
        ..Plan::default()
    })?;
    let (mut clients, mut served) = (Vec::new(), 0);
    for _ in 0..CONNECTIONS + 2 {
        let mut kv = client::kv(&center.url(1)?).await?;
        let put = timeout(Duration::from_secs(3), kv.put(client::put("key", "value"))).await;
        served += usize::from(matches!(put, Ok(Ok(_))));
        clients.push(kv);
    }
    ensure!(served == CONNECTIONS, "{served} clients are served");
    let joined = timeout(Duration::from_secs(20), serving_broker(&center, &[1], 1)).await;
    let (broker, _view) = joined.context("the broker does not get a connection")??;
    keeps_lease(&broker, Duration::from_secs(5)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_gets_no_connection_is_logged_with_the_limit() -> Result<()> {
    const REQUEST_TIME: Duration = Duration::from_secs(1);
    for limit in ["connections_max", "connections_per_address_max"] {
        let center = Cluster::start(Plan {
            size: 1,
            config: format!("[limits]\n{limit} = 1"),
            ..Plan::default()
        })?;
        let mut clients = Vec::new();
        let refused_twice = async {
            let mut refusals = 0;
            while refusals < 2 {
                let mut kv = client::kv(&center.url(1)?).await?;
                let mut put = tonic::Request::new(client::put("key", "value"));
                put.set_timeout(REQUEST_TIME);
                let failure = kv.put(put).await.err();
                refusals += usize::from(
                    failure.is_some_and(|status| status.message().contains("is used up")),
                );
                clients.push(kv);
            }
            anyhow::Ok(())
        };
        timeout(DEADLINE, refused_twice).await??;
        let file = center.member(1)?.dir().join("log/server.log");
        let warning = format!("refused a request from 127.0.0.1: limits.{limit} is used up");
        let is_logged = || std::fs::read_to_string(&file).is_ok_and(|log| log.contains(&warning));
        wait::until_async(&warning, DEADLINE, is_logged).await?;
    }
    Ok(())
}

mod disks {
    use super::*;

    const DISK_BYTES: u64 = 320 << 20;

    fn on_disks() -> Result<Cluster> {
        Cluster::start(Plan {
            disks: BTreeMap::from([1, 2, 3].map(|id| (id, DISK_BYTES))),
            ..Plan::default()
        })
    }

    /// Stalls the disks of the members that `ids` chooses from the leader and its followers.
    async fn stall(ids: impl FnOnce(u64, Vec<u64>) -> Vec<u64>) -> Result<()> {
        let mut center = on_disks()?;
        let leader = center.leader(DEADLINE)?;
        let (broker, _view) = serving_broker(&center, &center.ids(), 1).await?;
        let _load = put_values(&center.url(leader)?, 10, 100, Duration::from_secs(1)).await?;
        let stalled = ids(leader, center.others(leader)).into_iter();
        let frozen: Result<Vec<_>> = stalled.map(|id| center.disk(id)?.freeze()).collect();
        let frozen = frozen?;
        // Longer than a leader with a hung disk waits before it hands over.
        keeps_lease(&broker, Duration::from_secs(16)).await?;
        drop(frozen);
        keeps_lease(&broker, Duration::from_secs(4)).await
    }

    mod slow {
        use super::*;

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs root and loop devices: make test"]
        async fn broker_leaves_a_member_whose_syncs_hang() -> Result<()> {
            let mut center = on_disks()?;
            let leader = center.leader(DEADLINE)?;
            let ids = [center.others(leader), vec![leader]].concat();
            // With this many brokers, one almost certainly watches the member that hangs.
            let starts = (2..=17).map(|node| serving_broker(&center, &ids, node));
            let brokers = futures::future::try_join_all(starts).await?;
            let (doomed, _) = serving_broker(&center, &[leader], 1).await?;
            let _frozen = center.disk(ids[0])?.freeze()?;
            drop(doomed);
            for (broker, mut view) in brokers {
                sees_fence(&mut view, 1, Duration::from_secs(20)).await?;
                ensure!(broker.lease().holds());
            }
            Ok(())
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs root and loop devices: make test"]
        async fn stall_of_both_followers_costs_no_lease() -> Result<()> {
            stall(|_, followers| followers).await
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs root and loop devices: make test"]
        async fn stall_of_the_leader_and_a_follower_costs_no_lease() -> Result<()> {
            stall(|leader, followers| vec![leader, followers[0]]).await
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs root and loop devices: make test"]
        async fn stall_of_all_members_costs_no_lease() -> Result<()> {
            stall(|leader, followers| [followers, vec![leader]].concat()).await
        }
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn connections_of_other_clients_keep_no_broker_out() -> Result<()> {
        let limits = ["connections_max", "connections_per_address_max"];
        futures::future::try_join_all(limits.map(broker_gets_past))
            .await
            .map(drop)
    }
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn large_values_on_slow_links_cost_no_lease_and_hide_no_failover() -> Result<()> {
        const LINK_BYTES_PER_SECOND: u32 = 100_000_000 / 8;
        let center = Cluster::three_with_network()?;
        let leader = center.leader(DEADLINE)?;
        let ids = [center.others(leader), vec![leader]].concat();
        let (broker, mut view) = serving_broker(&center, &ids, 1).await?;
        let (doomed, _) = serving_broker(&center, &ids, 2).await?;
        for (from, to) in center
            .ids()
            .into_iter()
            .flat_map(|from| center.others(from).into_iter().map(move |to| (from, to)))
        {
            center.network()?.throttle(from, to, LINK_BYTES_PER_SECOND);
        }
        let _direct = put_values(
            &center.url(leader)?,
            48,
            1_000_000,
            Duration::from_millis(50),
        )
        .await?;
        let _forwarded = put_values(
            &center.url(ids[0])?,
            16,
            1_000_000,
            Duration::from_millis(50),
        )
        .await?;
        keeps_lease(&broker, Duration::from_secs(10)).await?;
        drop(doomed);
        keeps_lease(&broker, Duration::from_secs(10)).await?;
        sees_fence(&mut view, 2, Duration::from_secs(20)).await
    }
}
