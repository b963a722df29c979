//! Reads and writes through lagging followers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, client};
use protocol::etcdserverpb::RangeRequest;
use simulator::linear::CheckResult;
use tonic::Request;

use super::helpers::DEADLINE;
use super::record::{Clients, Mix};

/// Replication delay to the follower; much longer than a normal request.
const LAG: Duration = Duration::from_millis(300);

#[tokio::test(flavor = "multi_thread")]
async fn lagging_follower_is_stale_only_for_serializable_reads() -> Result<()> {
    let cluster = Cluster::three_with_network()?;
    let leader = cluster.leader(DEADLINE)?;
    let follower = cluster.others(leader)[0];
    let mut at_leader = client::kv(&cluster.url(leader)?).await?;
    let mut at_follower = client::kv(&cluster.url(follower)?).await?;
    at_leader.put(client::put("key", "0")).await?;
    // Let all members apply the first value before delaying the link.
    cluster.converged(&cluster.ids(), DEADLINE)?;
    cluster.network()?.delay(leader, follower, LAG);
    let mut stale = 0;
    for number in 1..=5 {
        let value = number.to_string();
        let header = at_leader.put(client::put("key", value.clone())).await?;
        let revision = header.into_inner().header.context("a header")?.revision;
        let local = RangeRequest {
            serializable: true,
            ..client::get("key")
        };
        let seen = value_of(at_follower.range(local.clone()).await?.into_inner());
        stale += u64::from(seen != value);
        let mut session = Request::new(local);
        session
            .metadata_mut()
            .insert("min-revision", revision.to_string().parse()?);
        let seen = value_of(at_follower.range(session).await?.into_inner());
        ensure!(
            seen == value,
            "a session read of {value} at {revision} returned {seen}"
        );

        let value = format!("{number}-again");
        at_leader.put(client::put("key", value.clone())).await?;
        let seen = value_of(at_follower.range(client::get("key")).await?.into_inner());
        ensure!(
            seen == value,
            "a linearizable read of {value} returned {seen}"
        );
    }
    // Without this the reads above prove nothing.
    ensure!(stale > 0, "the follower never lagged");
    Ok(())
}

fn value_of(response: protocol::etcdserverpb::RangeResponse) -> String {
    let item = response.kvs.first();
    item.map_or(String::new(), |item| {
        String::from_utf8_lossy(&item.value).into_owned()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_forward_writes_and_read_them_back() -> Result<()> {
    let cluster = Cluster::three()?;
    let leader = cluster.leader(DEADLINE)?;
    for follower in cluster.others(leader) {
        let mut kv = client::kv(&cluster.url(follower)?).await?;
        for number in 0..100 {
            let (key, value) = (format!("by{follower}"), number.to_string());
            kv.put(client::put(key.clone(), value.clone())).await?;
            let seen = value_of(kv.range(client::get(key)).await?.into_inner());
            ensure!(
                seen == value,
                "member {follower} returned {seen} after the write of {value}"
            );
        }
    }
    ensure!(
        cluster.leader(DEADLINE)? == leader,
        "forwarding moved the leader"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn checker_detects_stale_serializable_reads() -> Result<()> {
    let cluster = Cluster::three_with_network()?;
    let leader = cluster.leader(DEADLINE)?;
    let network = cluster.network()?;
    network.delay(leader, cluster.others(leader)[0], LAG);
    let mix = Mix {
        serializable: true,
        ..Mix::default()
    };
    let clients = Clients::start(&cluster.urls(), mix).await?;
    clients.wait_for_responses(500, DEADLINE).await?;
    let history = clients.finish(DEADLINE).await?;
    let verdict = history.verdict();
    ensure!(
        matches!(verdict, CheckResult::Violation { .. }),
        "{verdict:?}"
    );
    Ok(())
}
