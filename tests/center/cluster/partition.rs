//! The leader is partitioned, in either direction, or paused. The others continue, and the history seen through all
//! members, including the affected one, stays linearizable.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, client, wait};

use super::helpers::{DEADLINE, rounds};
use super::record::{Clients, Mix};

/// Responses between two steps of a test.
const RESPONSES: u64 = 150;

#[derive(Clone, Copy, Debug)]
enum Partition {
    BothWays,
    /// The leader's outgoing messages are blocked.
    Out,
    /// The leader's incoming messages are blocked.
    In,
}

async fn partition_leader(partition: Partition) -> Result<()> {
    let cluster = Cluster::three_with_network()?;
    let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
    for round in 0..rounds(1) {
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        let old = cluster.leader(DEADLINE)?;
        let network = cluster.network()?;
        for other in cluster.others(old) {
            match partition {
                Partition::BothWays => network.isolate(old),
                Partition::Out => network.hold(old, other),
                Partition::In => network.hold(other, old),
            }
        }
        let new = cluster.leader_among(&cluster.others(old), DEADLINE)?;
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        check_no_stale_read(&cluster, old, new, round).await?;
        network.heal();
        println!("round {round}: member {new} leads instead of {old}");
        let healed = || cluster.leader(Duration::ZERO).ok();
        wait::until("one leader for all", DEADLINE, healed)?;
    }
    clients.wait_for_responses(RESPONSES, DEADLINE).await?;
    let history = clients.finish(DEADLINE).await?;
    history
        .ensure_linearizable()
        .with_context(|| format!("{partition:?}"))?;
    cluster.converged(&cluster.ids(), DEADLINE)?;
    Ok(())
}

/// Writes at the new leader, then reads linearizably at the old one. The read may fail but must not be stale.
async fn check_no_stale_read(cluster: &Cluster, old: u64, new: u64, round: u64) -> Result<()> {
    let value = round.to_string();
    let mut writer = client::kv(&cluster.url(new)?).await?;
    writer.put(client::put("stale", value.clone())).await?;
    let mut reader = client::kv(&cluster.url(old)?).await?;
    match reader.range(client::get("stale")).await {
        Ok(response) => {
            let kvs = response.into_inner().kvs;
            let found = kvs.first().map(|item| item.value.clone());
            ensure!(
                found.as_deref() == Some(value.as_bytes()),
                "member {old} returned {found:?}"
            );
        }
        Err(status) => println!("member {old}, cut off: {}", status.message()),
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn isolated_leader_is_replaced() -> Result<()> {
        partition_leader(Partition::BothWays).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn leader_that_cannot_send_is_replaced() -> Result<()> {
        partition_leader(Partition::Out).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn leader_that_cannot_receive_is_replaced() -> Result<()> {
        partition_leader(Partition::In).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn paused_leader_serves_no_stale_reads() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
        for round in 0..rounds(2) {
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            let old = cluster.leader(DEADLINE)?;
            // Requests in flight on it are answered after the pause.
            cluster.pause(old)?;
            let new = cluster.leader_among(&cluster.others(old), DEADLINE)?;
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            cluster.resume(old)?;
            check_no_stale_read(&cluster, old, new, round).await?;
            println!("round {round}: member {new} led while {old} stood still");
        }
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        clients.finish(DEADLINE).await?.ensure_linearizable()?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn slow_and_flaky_network_loses_nothing() -> Result<()> {
        let cluster = Cluster::three_with_network()?;
        let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
        let network = cluster.network()?;
        for round in 0..rounds(2) {
            let leader = cluster.leader(DEADLINE)?;
            let others = cluster.others(leader);
            network.delay(leader, others[0], Duration::from_millis(40));
            network.delay(others[1], leader, Duration::from_millis(20));
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            // A one-way partition from the leader to a follower affects only that follower.
            network.hold(leader, others[1]);
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            network.sever(leader, others[0]);
            network.sever(leader, others[1]);
            clients.wait_for_responses(RESPONSES, DEADLINE).await?;
            network.heal();
            println!("round {round} done");
        }
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        clients.finish(DEADLINE).await?.ensure_linearizable()?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }
}
