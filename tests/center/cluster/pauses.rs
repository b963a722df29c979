//! Members are paused and killed while all brokers stay alive. No broker may be fenced and no shard may change leader.
//! `CHAOS_SECONDS` sets the duration (600 for an acceptance run) and `CHAOS_SEED` the seed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::fleet::{Fleet, cluster};
use harness::load::{Load, Plan};
use harness::random::{Random, count_from, seed_from};
use harness::{Cluster, client, wait};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use tokio::runtime::Handle;

use super::helpers::DEADLINE;

const BROKERS: u32 = 12;
const SHARDS: u32 = 300;
/// Longer than a broker lease and than a Raft election.
const PAUSE_MS_MAX: u64 = 6_000;
/// Maximum recovery time between two faults.
const REST_MS_MAX: u64 = 4_000;
/// A light write load, so that leaders have entries in flight.
const WRITERS: usize = 2;
const WRITER_REST: Duration = Duration::from_millis(20);

/// Counts of injected faults.
#[derive(Debug, Default)]
struct FaultCounts {
    leaders_paused: u32,
    others_paused: u32,
    leaders_killed: u32,
}

/// Injects one fault after another for `time`. All members are running when it returns.
fn inject_faults(
    mut center: Cluster,
    time: Duration,
    random: &mut Random,
    runtime: &Handle,
) -> Result<(Cluster, FaultCounts)> {
    let (end, mut done) = (Instant::now() + time, FaultCounts::default());
    let rest = |millis| runtime.block_on(wait::rest(Duration::from_millis(millis)));
    while Instant::now() < end {
        let leader = center.leader(DEADLINE).context("a leader between pauses")?;
        let pause = 100 + random.below(PAUSE_MS_MAX);
        match random.below(8) {
            0 => {
                center.kill(leader)?;
                rest(pause);
                center.restart(leader)?;
                done.leaders_killed += 1;
            }
            1 => {
                let other = *random.pick(&center.others(leader));
                center.pause(other)?;
                rest(pause);
                center.resume(other)?;
                done.others_paused += 1;
            }
            _ => {
                center.pause(leader)?;
                rest(pause);
                center.resume(leader)?;
                done.leaders_paused += 1;
            }
        }
        rest(random.below(REST_MS_MAX));
    }
    Ok((center, done))
}

async fn shards(url: &str) -> Result<Vec<Shard>> {
    let request = ListShardsRequest {
        cluster: cluster(),
        group: "orders".to_owned(),
        limit: SHARDS,
        ..ListShardsRequest::default()
    };
    let mut api = PlacementServiceClient::new(client::connect(url).await?);
    let listed = api.list_shards(request).await?.into_inner().shards;
    ensure!(listed.len() == SHARDS as usize, "{} shards", listed.len());
    Ok(listed)
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn live_brokers_are_never_fenced_during_member_faults() -> Result<()> {
        let time = Duration::from_secs(count_from("CHAOS_SECONDS", 12));
        let mut random = Random::new(seed_from("CHAOS_SEED"));
        let center = Cluster::three()?;
        let mut fleet = Fleet::new(center.urls());
        for node in 1..=BROKERS {
            fleet.start(node, 1).await?;
        }
        let url = center.url(center.leader(DEADLINE)?)?;
        let mut api = PlacementServiceClient::new(client::connect(&url).await?);
        let balance = SetBalanceRequest {
            cluster: cluster(),
            balance: Balance::Manual.into(),
        };
        api.set_balance(balance).await?;
        let group = CreateGroupRequest {
            cluster: cluster(),
            name: "orders".to_owned(),
            shards: SHARDS,
            ..CreateGroupRequest::default()
        };
        api.create_group(group).await?;
        let before = shards(&url).await?;
        let plan = Plan {
            writers: WRITERS,
            rest: WRITER_REST,
            ..Plan::of_cluster(&center.urls(), "beside")
        };
        let load = Load::start(&plan).await?;

        let runtime = Handle::current();
        // This blocks, so run it off the threads that drive the brokers.
        let disturbing = move || inject_faults(center, time, &mut random, &runtime);
        let (center, done) = tokio::task::spawn_blocking(disturbing).await??;
        let record = load.finish(DEADLINE).await?;
        println!("{time:?}: {done:?}, {} writes", record.acknowledged.len());
        let fenced = fleet.all_fenced();
        ensure!(fenced.is_empty(), "false fences: {fenced:?}");
        let url = center.url(center.leader(DEADLINE)?)?;
        for (old, new) in before.iter().zip(&shards(&url).await?) {
            ensure!(
                old.leader_epoch == new.leader_epoch,
                "{old:?} became {new:?}"
            );
        }

        // A broker that really dies is still fenced.
        fleet.kill(1);
        let found = || fleet.fenced(1).is_some();
        wait::until_async("the fence of a dead broker", DEADLINE, found).await
    }
}
