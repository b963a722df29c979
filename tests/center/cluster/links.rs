//! Members that can reach each other form a cluster, however slow or one-sided the path is, and are ready only then.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::{Cluster, client, wait};

use super::helpers::DEADLINE;

/// The protocols of a member's links that are connected.
fn links(cluster: &Cluster, id: u64) -> Vec<String> {
    let status = cluster.get_json(id, "/v1/status").unwrap_or_default();
    let links = status["links"].as_array().into_iter().flatten();
    links
        .filter_map(|link| link["protocol"].as_str().map(str::to_owned))
        .collect()
}

async fn put_through(cluster: &Cluster, id: u64) -> Result<()> {
    let mut kv = client::kv(&cluster.url(id)?).await?;
    let mut result = kv.put(client::put("key", "value")).await;
    for _ in 0..5 {
        if result.is_err() {
            result = kv.put(client::put("key", "value")).await;
        }
    }
    Ok(result.map(drop)?)
}

/// Restarts a cluster behind ever slower tunnels. Each time its links form, and every member serves writes and reads.
pub(crate) async fn serves_through_slow_tunnels(config: String) -> Result<()> {
    let mut cluster = Cluster::start(Plan {
        with_network: true,
        config,
        ..Plan::default()
    })?;
    for round_trip_ms in [50, 120, 500] {
        for (from, to) in [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)] {
            (cluster.network()?).delay(from, to, Duration::from_millis(round_trip_ms / 2));
        }
        for id in cluster.ids() {
            cluster.respawn(id)?;
        }
        for id in cluster.ids() {
            let is_linked = || (links(&cluster, id) == ["grpc", "grpc"]).then_some(());
            wait::until(&format!("links at {round_trip_ms} ms"), DEADLINE, is_linked)?;
        }
        for id in cluster.ids() {
            // A member is ready after its first linearizable read.
            (cluster.ready(id)).with_context(|| format!("reads at {round_trip_ms} ms"))?;
            put_through(&cluster, id).await?;
        }
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn members_serve_through_slow_tunnels() -> Result<()> {
        serves_through_slow_tunnels(String::new()).await
    }

    /// As after a pod's restart, while the others' resolvers still have its old address.
    #[tokio::test(flavor = "multi_thread")]
    async fn member_that_cannot_be_dialed_keeps_the_quorum() -> Result<()> {
        let mut cluster = Cluster::three_with_network()?;
        let leader = cluster.leader(DEADLINE)?;
        let (moved, other) = (cluster.others(leader)[0], cluster.others(leader)[1]);
        for from in [leader, other] {
            cluster.network()?.refuse(from, moved);
        }
        cluster.restart(moved)?;
        cluster.kill(leader)?;
        cluster.leader_among(&[moved, other], DEADLINE)?;
        put_through(&cluster, moved).await?;
        put_through(&cluster, other).await
    }

    #[test]
    fn follower_is_ready_only_with_a_link_to_the_other_one() -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            with_network: true,
            ..Plan::default()
        })?;
        let followers = cluster.others(cluster.leader(DEADLINE)?);
        let (one, other) = (followers[0], followers[1]);
        let url = format!("{}/readyz", cluster.member(one)?.http_url());
        let becomes = |is_ready| {
            let what = format!("readiness to be {is_ready}");
            wait::until(&what, DEADLINE, || {
                (ureq::get(&url).call().is_ok() == is_ready).then_some(())
            })
        };
        cluster.network()?.hold(one, other);
        cluster.network()?.hold(other, one);
        becomes(false)?;
        ensure!(
            ureq::get(format!("{url}?exclude=peer_links"))
                .call()
                .is_ok()
        );
        // Without the other follower, this one is all that the quorum has.
        cluster.kill(other)?;
        becomes(true)
    }
}
