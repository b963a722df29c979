//! Rolling restart of a fleet of brokers while the Raft leader is killed.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use placement_client::Client;
use placement_client::broker::Broker;
use placement_client::cluster::{IsrMember, IsrProposal, Layout, NodeState, Policy, Shard};
use placement_client::registry::restart::State;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::brokers::{name, registration};
use super::{DEADLINE, bounce_leader, client};
use harness::Cluster;

/// Interval at which a broker rechecks its shards even without a layout change.
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The ISR that a shard leader should propose, if any. Replicas hold no data here, so they are always caught up.
fn proposed_isr(layout: &Layout, own: IsrMember, shard: &Shard) -> Option<Vec<IsrMember>> {
    if (shard.leader, shard.leader_node_epoch) != (own.node, own.epoch) {
        return None;
    }
    let serves = |node: &&u32| {
        let known = layout.nodes.get(node);
        known.is_some_and(|known| known.state() == NodeState::Serving && !known.stopping)
    };
    let set: BTreeSet<u32> = shard.replicas.iter().filter(serves).copied().collect();
    let known: BTreeSet<u32> = shard.isr.iter().copied().collect();
    if !set.contains(&own.node) || set.is_subset(&known) {
        return None;
    }
    let member = |node: &u32| {
        let epoch = layout.nodes.get(node)?.epoch;
        Some(IsrMember { node: *node, epoch })
    };
    set.union(&known).map(member).collect()
}

/// Runs a broker until its turn in the rolling restart has come and its controlled shutdown is complete.
async fn run(client: &Client, node: u32, clean: u64) -> Result<Broker> {
    let registration = registration(node)?.clean_shutdown_of(clean);
    let broker = client.register(&registration, |_| {}).await?;
    let registry = client.registry(name());
    {
        let stopping = async {
            registry.turn_to_restart(&broker).await?;
            broker.shut_down(|_| {}).await
        };
        let mut stopping = std::pin::pin!(stopping);
        let mut view = broker.follow();
        loop {
            tokio::select! {
                stopped = &mut stopping => {
                    stopped?;
                    break;
                }
                changed = timeout(RECHECK_INTERVAL, view.changed()) => if let Ok(changed) = changed {
                    drop(changed?);
                },
            }
            let layout = view.layout().clone();
            broker.acted_on(layout.revision, layout.config_version());
            let proposals = Vec::from_iter(layout.shards.values().filter_map(|shard| {
                Some(IsrProposal {
                    shard: shard.id,
                    leader_epoch: shard.leader_epoch,
                    shard_epoch: shard.shard_epoch,
                    isr: proposed_isr(&layout, broker.member(), shard)?,
                    advance_epoch: false,
                })
            }));
            // A rejected proposal was stale; the next layout shows the current state.
            let results = broker.report_isrs(&proposals).await;
            ensure!(results.len() == proposals.len(), "{results:?}");
        }
    }
    Ok(broker)
}

/// Restarts the broker whenever it exits, like a process supervisor.
async fn keep_running(client: Client, node: u32, runs: Arc<Mutex<Vec<(u32, u64)>>>) -> Result<()> {
    let mut clean = 0;
    loop {
        let broker = run(&client, node, clean).await?;
        clean = broker.member().epoch;
        runs.lock().expect("no holder panics").push((node, clean));
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn rolling_restart_restarts_each_broker_once() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        client.create_cluster(&name()).await?;
        let runs: Arc<Mutex<Vec<(u32, u64)>>> = Arc::default();
        let mut fleet = JoinSet::new();
        for node in 1..=3 {
            fleet.spawn(keep_running(client.clone(), node, Arc::clone(&runs)));
        }
        let mut view = client.follow(name());
        let serve = |layout: &Layout| {
            let mut nodes = layout.nodes.values();
            layout.nodes.len() == 3 && nodes.all(|node| node.state() == NodeState::Serving)
        };
        drop(timeout(DEADLINE, view.wait_for(serve)).await??);
        client
            .create_group(&name(), "orders", Policy::default(), 8)
            .await?;
        let is_whole = |layout: &Layout| {
            let mut shards = layout.shards.values();
            let whole =
                |shard: &Shard| shard.leader != 0 && shard.isr.len() == shard.replicas.len();
            layout.shards.len() == 8 && shards.all(whole)
        };
        drop(timeout(DEADLINE, view.wait_for(is_whole)).await??);

        let registry = client.registry(name());
        let start = Instant::now();
        let id = registry.start_restart(Vec::new(), DEADLINE).await?;
        bounce_leader(&mut cluster, &client).await?;
        let ended = async {
            loop {
                let restart = registry.restart(id).await?.context("a restart")?;
                if restart.state() != State::Running {
                    return anyhow::Ok(restart);
                }
                ensure!(fleet.len() == 3, "the brokers run");
                harness::wait::back_off().await;
            }
        };
        let restart = timeout(DEADLINE, ended).await??;
        println!("the fleet was restarted in {:?}", start.elapsed());
        ensure!(
            restart.state() == State::Done && restart.done == [1, 2, 3],
            "{restart:?}"
        );
        let runs = runs.lock().expect("no holder panics").clone();
        let order: Vec<u32> = runs.iter().map(|(node, _)| *node).collect();
        ensure!(order == [1, 2, 3], "each once, in order: {runs:?}");
        Ok(())
    }
}
