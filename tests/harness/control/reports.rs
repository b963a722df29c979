//! The CPU time that load reports cost the Raft leader, including smoothing and the checks for imbalance.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::scheduling_service_client::SchedulingServiceClient;
use protocol::placement::v1::*;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::DEADLINE;
use super::heartbeats::{Heartbeaters, Period, register};
use crate::fleet::cluster;
use crate::random::Random;
use crate::{Cluster, client, wait};

/// Replicas on each broker.
const REPLICAS: u32 = 300;
/// Shards per group, and per page of a list.
const GROUP: u32 = 10_000;
/// The default report interval.
const INTERVAL: Duration = Duration::from_secs(5);
/// Intervals until the cluster is balanced by load.
const WARM_UP_INTERVALS: u32 = 8;

/// CPU cores used by the Raft leader.
#[derive(Clone, Copy, Debug)]
pub struct ReportCost {
    /// With heartbeats only.
    pub without: f64,
    /// With heartbeats and load reports.
    pub with: f64,
}

/// Measures `brokers` brokers with 300 replicas each, which send a full report every five seconds.
pub async fn measure_reports(brokers: u32) -> Result<ReportCost> {
    let center = Cluster::three()?;
    let leader = center.leader(DEADLINE)?;
    let (url, pid) = (center.url(leader)?, center.member(leader)?.pid());
    let _heartbeaters = Heartbeaters::start(&url, brokers).await?;
    let channel = client::connect(&url).await?;
    let api = PlacementServiceClient::new(channel.clone());
    let hosted = place(api.clone(), brokers * REPLICAS / 3).await?;
    let without = Period::pass(pid).await?.cores();

    let mut scheduling = SchedulingServiceClient::new(channel);
    let mut reporters = JoinSet::new();
    for (node, groups) in hosted {
        let session = register(api.clone(), node).await?;
        reporters.spawn(report(
            scheduling.clone(),
            session,
            groups,
            INTERVAL * node / brokers,
        ));
    }
    wait::rest(INTERVAL * WARM_UP_INTERVALS).await;
    let with = Period::pass(pid).await?.cores();
    if let Some(ended) = reporters.try_join_next() {
        bail!("a broker has stopped reporting: {ended:?}");
    }
    let request = GetLoadRequest {
        cluster: cluster(),
        limit: 1,
    };
    let load = scheduling.get_load(request).await?.into_inner();
    ensure!(
        load.by_load && load.waiting.is_empty(),
        "the load is not in use: {}",
        load.waiting
    );
    Ok(ReportCost { without, with })
}

/// The shard numbers on one broker, by group.
type Hosted = BTreeMap<u32, Vec<u32>>;

/// Creates the shards, and returns those of each broker. Balancing is manual, because these brokers move nothing.
async fn place(
    mut api: PlacementServiceClient<Channel>,
    shards: u32,
) -> Result<BTreeMap<u32, Hosted>> {
    let balance = Balance::Manual.into();
    api.set_balance(SetBalanceRequest {
        cluster: cluster(),
        balance,
    })
    .await?;
    let mut hosted: BTreeMap<u32, Hosted> = BTreeMap::new();
    for first in (0..shards).step_by(GROUP as usize) {
        let name = format!("from-{first}");
        let group = CreateGroupRequest {
            cluster: cluster(),
            name: name.clone(),
            shards: GROUP.min(shards - first),
            ..CreateGroupRequest::default()
        };
        api.create_group(group).await?;
        let list = ListShardsRequest {
            cluster: cluster(),
            group: name,
            limit: GROUP,
            ..ListShardsRequest::default()
        };
        for shard in api.list_shards(list).await?.into_inner().shards {
            let ShardId { group, number } = shard.id.unwrap_or_default();
            for node in shard.replicas {
                hosted
                    .entry(node)
                    .or_default()
                    .entry(group)
                    .or_default()
                    .push(number);
            }
        }
    }
    Ok(hosted)
}

/// Reports a load of about 30 % with 10 % noise, until an error.
async fn report(
    mut api: SchedulingServiceClient<Channel>,
    session: Session,
    hosted: Hosted,
    phase: Duration,
) -> Result<()> {
    const MB: u64 = 1_000_000;
    let mut random = Random::new(session.node.into());
    let mut pace = tokio::time::interval_at(tokio::time::Instant::now() + phase, INTERVAL);
    loop {
        pace.tick().await;
        let groups = hosted.iter().map(|(group, numbers)| {
            let mut noisy = |mean: u64| {
                let amounts = numbers
                    .iter()
                    .map(|_| mean * 9 / 10 + random.below(mean / 5));
                amounts.collect()
            };
            GroupLoad {
                group: *group,
                numbers: numbers.clone(),
                disk_bytes: vec![1_000 * MB; numbers.len()],
                bytes_in_per_second: noisy(MB),
                bytes_out_per_second: noisy(MB),
                requests_per_second: noisy(1_000),
                ..Default::default()
            }
        });
        let request = ReportLoadRequest {
            session: Some(session.clone()),
            capacity: Some(Resources {
                disk_bytes: MB * MB,
                bytes_in_per_second: 1_000 * MB,
                bytes_out_per_second: 1_000 * MB,
                requests_per_second: MB,
                ..Default::default()
            }),
            disk_used_bytes: u64::from(REPLICAS) * 1_000 * MB,
            groups: groups.collect(),
            partial: false,
            ..Default::default()
        };
        api.report_load(request).await?;
    }
}
