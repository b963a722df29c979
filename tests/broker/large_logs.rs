//! Logs with many segments, on a file system whose unlinks take 2 ms.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{binary, logs, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::pressure::preloading;
use super::tiny::{BROKERS, Fleet};

/// The id of the second topic, and the prefix of its segments.
const GROUP: u32 = 2;
const SEGMENTS: &str = "2-";
const SHARDS: u32 = 150;
const SEGMENTS_PER_SHARD: u64 = 20;

/// Gives the first three brokers the topic `large`, and returns how many segments it has on each.
pub fn add_large_topic(fleet: &mut Fleet, data: &TempDir) -> Result<usize> {
    let ctl = fleet.center.ctl();
    ctl.run(&format!("broker cordon {BROKERS}"))?;
    ctl.run(&format!("group create large --shards {SHARDS}"))?;
    let epoch = fleet.shard("large")?["leader_epoch"].as_u64();
    let epoch = epoch.context("an epoch")?;
    (1..BROKERS).try_for_each(|node| fleet.stop(node))?;
    for node in 1..BROKERS {
        let directory = data.path().join(node.to_string());
        logs::add_segments(&directory, GROUP, SHARDS, epoch, SEGMENTS_PER_SHARD)?;
    }
    (1..BROKERS).try_for_each(|node| fleet.spawn(node))?;
    (1..BROKERS).try_for_each(|node| fleet.has_registered(node))?;
    Ok(fleet.segments(1, SEGMENTS)?.len())
}

mod slow {
    use super::*;

    #[test]
    fn deletion_of_a_large_topic_does_not_stop_the_others() -> Result<()> {
        /// The unlinks take six seconds on each broker. A busy machine can pause a write for a part of that.
        const PAUSE_MAX: Duration = Duration::from_secs(3);
        let data = TempDir::new_in(binary::scratch()?)?;
        let library = data.path().join("slow_unlink.so");
        binary::compile_preload("tests/broker/slow_unlink.c", &library)?;
        let launches = (1..BROKERS).map(|node| (node, preloading(&library, "SLOW_UNLINK", "")));
        let (mut fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
        let count = add_large_topic(&mut fleet, &data)?;
        ensure!(count as u64 == u64::from(SHARDS) * SEGMENTS_PER_SHARD);
        fleet.has_in_sync("large", 3)?;
        client.writes_everywhere()?;

        fleet.center.ctl().run("group delete large --yes")?;
        let (mut acknowledged, mut longest) = (Instant::now(), Duration::ZERO);
        wait::until("the deletion of all files", DEADLINE, || {
            client.write(0)?;
            longest = longest.max(acknowledged.elapsed());
            let is_gone = |node| {
                fleet
                    .segments(node, SEGMENTS)
                    .is_ok_and(|left| left.is_empty())
            };
            let are_gone = (1..BROKERS).all(is_gone);
            acknowledged = Instant::now();
            are_gone.then_some(())
        })?;
        println!("the longest pause of another topic is {longest:.2?}");
        ensure!(longest < PAUSE_MAX, "another topic stops for {longest:.2?}");
        client.check()
    }
}
