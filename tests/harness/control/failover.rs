//! Failover of a broker that leads many shards: the time until all other brokers know the new leaders, and the effect
//! on key-value writes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use tonic::transport::Channel;

use super::{DEADLINE, DedicatedRuntime, Latencies};
use crate::fleet::{self, Fleet};
use crate::load::{Load, Plan, Record};
use crate::{Cluster, client, cluster, wait};

/// Shards per create request.
const GROUP: u32 = 10_000;
/// The broker that leads all shards.
const VICTIM: u32 = 1;
/// Key-value writers. They pause between writes, so that their latency reflects the elections rather than their own
/// contention for the CPU.
const WRITERS: usize = 4;
const REST: Duration = Duration::from_millis(2);
/// Duration of the baseline measurement; longer than the elections.
const BASELINE: Duration = Duration::from_secs(3);
/// A long lease, because many brokers in one process occasionally send heartbeats late. Timing starts at the fence.
const CONFIG: &str = "[placement]\nlease_ms = 10000\n";

/// Results of a failover run.
#[derive(Clone, Debug)]
pub struct Failover {
    /// Time from killing the broker until it was fenced.
    pub fenced_after: Duration,
    /// Time from the fence until every broker knew every new leader.
    pub known_after: Duration,
    /// Write latencies before the failure.
    pub baseline: Latencies,
    /// Write latencies during the elections.
    pub during: Latencies,
}

/// Makes one of `brokers` brokers the leader of `shards` shards, kills it, and measures the failover.
pub async fn measure_failover(shards: u32, brokers: u32) -> Result<Failover> {
    let center = Cluster::start(cluster::Plan {
        config: CONFIG.to_owned(),
        ..cluster::Plan::default()
    })?;
    let leader = center.leader(DEADLINE)?;
    let mut fleet = Fleet::new(center.urls());
    for node in 1..=brokers {
        fleet.start(node, 1).await?;
    }
    let url = center.url(leader)?;
    let mut api = PlacementServiceClient::new(client::connect(&url).await?);
    // Otherwise the leaders would be rebalanced before the broker dies.
    let balance = SetBalanceRequest {
        cluster: fleet::cluster(),
        balance: Balance::Manual.into(),
    };
    api.set_balance(balance).await?;
    for (number, first) in (0..shards).step_by(GROUP as usize).enumerate() {
        let count = GROUP.min(shards - first);
        create(&mut api, &format!("orders-{number}"), count, brokers).await?;
    }
    // Each shard is known to its three replicas.
    let expected = 3 * shards as usize;
    let knows = || fleet.believed_led_by(VICTIM) >= expected;
    wait::until_async("every broker knows its shards", DEADLINE, knows).await?;

    let plan = Plan {
        writers: WRITERS,
        rest: REST,
        ..Plan::standard(&url, "beside")
    };
    let runtime = DedicatedRuntime::new(1)?;
    let load = runtime.run(async move { Load::start(&plan).await }).await?;
    // Warm up the caches.
    wait::rest(BASELINE / 3).await;
    let baseline = Instant::now();
    wait::rest(BASELINE).await;
    let killed = Instant::now();
    fleet.kill(VICTIM);
    let replaced = || fleet.believed_led_by(VICTIM) == 0;
    wait::until_async("new leaders everywhere", DEADLINE, replaced).await?;
    let end = Instant::now();
    let fenced = fleet.fenced(VICTIM).context("the fence comes first")?;
    let record = load.finish(DEADLINE).await?;
    Ok(Failover {
        fenced_after: fenced - killed,
        known_after: end - fenced,
        baseline: times(&record, baseline, killed),
        during: times(&record, fenced, end),
    })
}

fn times(record: &Record, from: Instant, to: Instant) -> Latencies {
    let writes = record.acknowledged.iter();
    let sent = writes.filter(|write| write.sent >= from && write.sent < to);
    Latencies::new(sent.map(|write| write.answered - write.sent).collect())
}

/// Creates a group led entirely by the victim, with the followers spread over all other brokers.
async fn create(
    api: &mut PlacementServiceClient<Channel>,
    name: &str,
    shards: u32,
    brokers: u32,
) -> Result<()> {
    let others = brokers - 1;
    let copies = (0..shards).map(|shard| {
        let other = |turn: u32| 2 + (shard + turn * (1 + shard / others % (others - 1))) % others;
        Copies {
            nodes: vec![VICTIM, other(0), other(1)],
        }
    });
    let group = CreateGroupRequest {
        cluster: fleet::cluster(),
        name: name.to_owned(),
        policy: None,
        shards,
        assignment: copies.collect(),
        ..Default::default()
    };
    api.create_group(group).await?;
    Ok(())
}
