//! Broker failover, including a Raft leader failure at the same time.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::fleet::{Fleet, cluster};
use harness::{Cluster, client, wait};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use std::time::Instant;
use tonic::Code;
use tonic::transport::Channel;

use super::helpers::DEADLINE;

const SHARDS: u32 = 10_000;
const BROKERS: u32 = 6;

/// Shorter than the defaults to speed up the test, but long enough for heartbeats on a busy machine.
const CONFIG: &str = "[placement]\nlease_ms = 2000\nheartbeat_ms = 250\n";

/// Kills a broker and waits until its shards have new leaders. Returns the time since it was fenced.
async fn failover(
    api: &mut PlacementServiceClient<Channel>,
    fleet: &mut Fleet,
    node: u32,
) -> Result<Duration> {
    let mut left = led_by(&shards(api).await?, node);
    ensure!(left > 0, "broker {node} leads something");
    let request = WatchClusterRequest {
        cluster: cluster(),
        ..WatchClusterRequest::default()
    };
    // A member that has been without a leader refuses watches until it finds that it keeps up again.
    let opening = async {
        loop {
            match api.watch_cluster(request.clone()).await {
                Err(status) if status.code() == Code::Unavailable => wait::back_off().await,
                opened => return opened,
            }
        }
    };
    let mut stream = tokio::time::timeout(DEADLINE, opening).await??.into_inner();
    let mut led = std::collections::BTreeSet::new();
    let mut killed = false;
    let mut fenced = None;
    let watching = async {
        loop {
            let response = stream.message().await?.context("the watch goes on")?;
            for change in response.changes {
                match change.change {
                    Some(change::Change::Node(response))
                        if response.id == node && response.state() == NodeState::Fenced =>
                    {
                        fenced.get_or_insert_with(Instant::now);
                    }
                    Some(change::Change::Shard(shard)) => {
                        let id = shard.id.context("an id")?;
                        let id = (id.group, id.number);
                        match shard.leader == node {
                            true => drop(led.insert(id)),
                            false if led.remove(&id) => left -= 1,
                            false => {}
                        }
                    }
                    _ => {}
                }
            }
            if response.complete && !killed {
                fleet.kill(node);
                killed = true;
            }
            if left == 0 {
                return Ok(fenced.context("the fence comes first")?.elapsed());
            }
        }
    };
    tokio::time::timeout(DEADLINE, watching).await?
}

fn led_by(shards: &[Shard], node: u32) -> usize {
    shards.iter().filter(|shard| shard.leader == node).count()
}

async fn shards(api: &mut PlacementServiceClient<Channel>) -> Result<Vec<Shard>> {
    let request = ListShardsRequest {
        cluster: cluster(),
        group: "orders".to_owned(),
        limit: SHARDS,
        ..ListShardsRequest::default()
    };
    Ok(api.list_shards(request).await?.into_inner().shards)
}

async fn nodes(api: &mut PlacementServiceClient<Channel>) -> Result<Vec<Node>> {
    let request = ListNodesRequest { cluster: cluster() };
    Ok(api.list_nodes(request).await?.into_inner().nodes)
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn dead_broker_fails_over_despite_raft_leader_failure() -> Result<()> {
        let mut center = Cluster::start(Plan {
            config: CONFIG.to_owned(),
            ..Plan::default()
        })?;
        let mut fleet = Fleet::new(center.urls());
        for node in 1..=BROKERS {
            fleet.start(node, 1).await?;
        }
        let leader = center.leader(DEADLINE)?;
        let stays = center.others(leader)[0];
        let mut api = PlacementServiceClient::new(client::connect(&center.url(stays)?).await?);
        let group = CreateGroupRequest {
            cluster: cluster(),
            name: "orders".to_owned(),
            shards: SHARDS,
            ..CreateGroupRequest::default()
        };
        api.create_group(group).await?;
        let before = shards(&mut api).await?;

        // First with a healthy center, to print the failover time.
        let took = failover(&mut api, &mut fleet, 1).await?;
        println!(
            "{took:?} from the fence to the last of {} new leaders",
            led_by(&before, 1)
        );

        // Then the Raft leader fails together with a broker.
        let between = shards(&mut api).await?;
        center.kill(leader)?;
        failover(&mut api, &mut fleet, 2).await?;
        let after = shards(&mut api).await?;
        for (old, new) in between.iter().zip(&after) {
            let moved = u64::from(old.leader == 2);
            ensure!(
                new.leader_epoch == old.leader_epoch + moved,
                "{old:?} became {new:?}"
            );
            ensure!(![0, 1, 2].contains(&new.leader), "{new:?}");
        }
        let fenced = nodes(&mut api).await?;
        let fenced: Vec<u32> = fenced
            .iter()
            .filter(|node| node.state() != NodeState::Serving)
            .map(|node| node.id)
            .collect();
        ensure!(
            fenced == [1, 2],
            "only dead brokers may be fenced: {fenced:?}"
        );

        // A returning broker serves again under the new Raft leader.
        center.restart(leader)?;
        fleet.start(1, 2).await?;
        let back = nodes(&mut api).await?;
        let back = back.iter().find(|node| node.id == 1).context("broker 1")?;
        ensure!(back.state() == NodeState::Serving, "{back:?}");
        Ok(())
    }
}
