//! One member with very many small groups, on brokers that watch their shards.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use placement_client::Options;
use placement_client::cluster::NewGroup;

use super::DEADLINE;
use crate::cluster::{Cluster, Plan};
use crate::fleet::{self, Fleet};
use crate::usage::Usage;
use crate::wait;

const BROKERS: u32 = 30;
const SHARDS: u32 = 5;
const REPLICAS: usize = 3;
const CLIENTS: usize = 64;
const VICTIM: u32 = 1;

/// Results of a run.
#[derive(Clone, Debug)]
pub struct ManyGroups {
    /// The member's CPU time for one creation, until every broker has its shards.
    pub cpu_per_group: Duration,
    /// Its resident bytes afterwards.
    pub resident_bytes: u64,
    /// From the fence of a broker until the others knew every new leader.
    pub known_after: Duration,
}

/// Creates `groups` groups, one per request, and then kills a broker.
pub async fn measure_groups(groups: u32) -> Result<ManyGroups> {
    let center = Cluster::start(Plan {
        size: 1,
        ..Plan::default()
    })?;
    let pid = center.member(1)?.pid();
    let mut fleet = Fleet::new(center.urls());
    for node in 1..=BROKERS {
        fleet.start(node, 1).await?;
    }
    let client = Options::new(center.urls()).deadline(DEADLINE).client()?;
    let name = fleet::cluster().context("a name")?;
    let before = Usage::of(pid)?;
    let creations = stream::iter(0..groups)
        .map(|number| client.create(&name, NewGroup::new(format!("topic-{number}"), SHARDS)));
    creations
        .buffer_unordered(CLIENTS)
        .map_ok(drop)
        .try_collect::<()>()
        .await?;
    let known = || {
        (1..=BROKERS)
            .map(|node| fleet.believed_led_by(node))
            .sum::<usize>()
    };
    wait::until_async("every broker knows its shards", DEADLINE, || {
        known() >= (groups * SHARDS) as usize * REPLICAS
    })
    .await?;
    let after = Usage::of(pid)?;

    fleet.kill(VICTIM);
    wait::until_async("new leaders everywhere", DEADLINE, || {
        fleet.believed_led_by(VICTIM) == 0
    })
    .await?;
    Ok(ManyGroups {
        cpu_per_group: (after.cpu - before.cpu) / groups,
        resident_bytes: after.resident_bytes,
        known_after: Instant::now() - fleet.fenced(VICTIM).context("the fence comes first")?,
    })
}
