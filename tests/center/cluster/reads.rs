//! Reads and writes through lagging followers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Server, client, wait};
use protocol::etcdserverpb::RangeRequest;
use simulator::linear::CheckResult;
use tonic::Request;

use super::helpers::DEADLINE;
use super::record::{Clients, Mix};

/// Replication delay to the follower; much longer than a normal request.
const LAG: Duration = Duration::from_millis(300);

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

/// Enough for their replay to outlast the start.
const REPLAYED_WRITES: usize = 2_000;

async fn write_and_serve_a_key(member: &Server) -> Result<()> {
    let mut kv = client::kv(&member.url()).await?;
    for number in 0..REPLAYED_WRITES {
        kv.put(client::put(number.to_string(), "")).await?;
    }
    kv.put(client::put("served", "yes")).await?;
    assert_eq!(
        value_of(kv.range(client::get("served")).await?.into_inner()),
        "yes"
    );
    Ok(())
}

fn check_first_read_after_a_start(member: &mut Server) -> Result<()> {
    let url = format!(
        "{}/v1/kv/served?consistency=serializable",
        member.http_url()
    );
    member.respawn()?;
    let status = wait::until("a response", DEADLINE, || match ureq::get(&url).call() {
        Ok(response) => Some(response.status().as_u16()),
        Err(ureq::Error::StatusCode(status)) => Some(status),
        Err(_) => None,
    })?;
    ensure!(status == 200, "the first read returned {status}");
    Ok(())
}

mod slow {
    use super::*;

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

    #[tokio::test(flavor = "multi_thread")]
    async fn killed_member_denies_no_key_that_it_had_served() -> Result<()> {
        let mut member = Server::center()?;
        write_and_serve_a_key(&member).await?;
        member.kill()?;
        check_first_read_after_a_start(&mut member)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn killed_member_replays_and_serves_without_a_leader() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        write_and_serve_a_key(cluster.member(leader)?).await?;
        for follower in cluster.others(leader) {
            cluster.kill(follower)?;
        }
        // Its log now ends with an entry that is never committed.
        let mut kv = client::kv(&cluster.url(leader)?).await?;
        ensure!(kv.put(client::put("lost", "")).await.is_err());
        cluster.kill(leader)?;
        check_first_read_after_a_start(cluster.member_mut(leader)?)
    }
}
