//! Many clients follow the leaders of one group through the failover of a broker.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use placement_client::Options;
use placement_client::cluster::{Leaders, ShardLeader};
use protocol::placement::v1::CreateGroupRequest;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use tokio::time::timeout;

use super::DEADLINE;
use crate::fleet::{self, Fleet};
use crate::usage::{self, Usage};
use crate::{Cluster, client, wait};

const BROKERS: u32 = 10;
const VICTIM: u32 = 1;
/// For how long the cost of idle followers is measured.
const IDLE: Duration = Duration::from_secs(4);

/// Results of a run, with the resources of the center's leader, to which every client is connected.
#[derive(Clone, Debug)]
pub struct Followers {
    /// From the fence until the last client knew every new leader.
    pub known_after: Duration,
    /// Cores in use while nothing changes.
    pub idle_cores: f64,
    /// CPU time from the kill until then.
    pub cpu: Duration,
    /// Resident bytes without the clients.
    pub bytes_before: u64,
    /// The most resident bytes with them.
    pub bytes_peak: u64,
}

/// Lets `clients` follow a group of `shards`, each on a connection of its own, and kills one of ten brokers.
pub async fn measure_followers(clients: u32, shards: u32) -> Result<Followers> {
    let center = Cluster::three()?;
    let leader = center.member(center.leader(DEADLINE)?)?;
    let mut fleet = Fleet::new(center.urls());
    for node in 1..=BROKERS {
        fleet.start(node, 1).await?;
    }
    let group = CreateGroupRequest {
        cluster: fleet::cluster(),
        name: "orders".to_owned(),
        shards,
        ..Default::default()
    };
    PlacementServiceClient::new(client::connect(&leader.url()).await?)
        .create_group(group)
        .await?;
    usage::reset_peak(leader.pid())?;
    let before = Usage::of(leader.pid())?;
    let mut waiting = Vec::new();
    for _ in 0..clients {
        let client = Options::new([leader.endpoint()]).client()?;
        let table = client
            .leaders(fleet::cluster().context("a name")?, "orders")
            .await?;
        anyhow::ensure!(table.read(|all| all.len() == shards as usize && !has_failed_over(all)));
        waiting.push(tokio::spawn(async move {
            anyhow::Ok((until_failed_over(table).await?, client))
        }));
    }
    let connected = Usage::of(leader.pid())?;
    wait::rest(IDLE).await;
    let idle = Usage::of(leader.pid())?;
    fleet.kill(VICTIM);
    let tables = timeout(DEADLINE, try_join_all(waiting)).await??;
    let (end, after) = (Instant::now(), Usage::of(leader.pid())?);
    tables.into_iter().try_for_each(|it| it.map(drop))?;
    wait::until_async("the fence", DEADLINE, || fleet.fenced(VICTIM).is_some()).await?;
    Ok(Followers {
        known_after: end - fleet.fenced(VICTIM).context("waited for it")?,
        idle_cores: (idle.cpu - connected.cpu).div_duration_f64(IDLE),
        cpu: after.cpu - idle.cpu,
        bytes_before: before.resident_bytes,
        bytes_peak: after.peak_bytes,
    })
}

fn has_failed_over(leaders: &[ShardLeader]) -> bool {
    leaders.iter().all(|it| ![0, VICTIM].contains(&it.node))
}

/// Returns the table, which goes on following until the last client is done.
async fn until_failed_over(mut table: Leaders) -> Result<Leaders> {
    while !table.read(has_failed_over) {
        table.changed().await?;
    }
    Ok(table)
}
