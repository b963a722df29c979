//! Pools of workers over many minutes, with the default settings.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::process::Signal;
use harness::{Cluster, binary};

use crate::agent::fleet::{DEADLINE, Fleet, items, outlast};

#[test]
#[ignore = "takes 13 minutes: make agent-test"]
fn unequal_jobs_are_balanced_within_two_minutes_and_then_stay() -> Result<()> {
    /// As in burn.py. The best assignment has every worker at 60 %.
    const MILLICORES: [u64; 12] = [150, 10, 30, 5, 120, 20, 50, 5, 90, 10, 70, 40];
    const CAPACITIES: [u64; 4] = [300, 300, 200, 200];
    let burn = binary::workspace().join("example/workers/burn.py");
    let mut fleet = Fleet::with_script(0, "", &format!("exec {burn:?} $PLACEMENT_NUMBER"))?;
    let mut ids = Vec::new();
    for (number, capacity) in (1..).zip(CAPACITIES) {
        fleet.start_worker(number, &[&format!("--cpu={capacity}m")])?;
        ids = fleet.wait_for_exactly(number as usize)?;
    }
    fleet.create_jobs(4, MILLICORES.len())?;
    let owners = || -> Result<Vec<_>> {
        let listed = fleet.center_json("shards").context("the shards")?;
        Ok(items(&listed["shards"])
            .iter()
            .map(|shard| (shard["leader"].as_u64(), shard["leader_epoch"].as_u64()))
            .collect())
    };
    let peak_percent = |owners: &[(Option<u64>, _)]| {
        let load = |id| -> u64 {
            owners
                .iter()
                .zip(MILLICORES)
                .filter(|((owner, _), _)| *owner == Some(id))
                .map(|(_, cost)| cost)
                .sum()
        };
        ids.iter()
            .zip(CAPACITIES)
            .map(|(id, capacity)| 100 * load(*id) / capacity)
            .max()
            .unwrap_or(0)
    };
    let by_count = peak_percent(&owners()?);
    outlast("the time that balancing may take", 120);
    let balanced = owners()?;
    let by_load = peak_percent(&balanced);
    println!(
        "the peak went from {by_count} % to {by_load} %\n{}",
        fleet.ctl().until_ok("load show")?
    );
    ensure!((60..=69).contains(&by_load) && by_load < by_count);
    outlast("the cooldown, after which shards could move back", 630);
    ensure!(owners()? == balanced, "{}", fleet.ctl().until_ok("events")?);
    Ok(())
}

/// Like `work`, with the time in microseconds, and without starting a process for each step.
const TIMED_WORK: &str = r#"
exec 3<> <(:)
for _ in {1..9000}; do
    echo "${EPOCHREALTIME/[.,]/} $PLACEMENT_SHARD $PLACEMENT_EPOCH $PLACEMENT_NODE" >>work
    read -rt 0.1 -u 3
done"#;

#[test]
#[ignore = "takes minutes: make agent-test"]
fn a_pool_shrinks_and_grows_five_times() -> Result<()> {
    const WORKERS: u32 = 20;
    const SURVIVORS: u32 = 3;
    const SHARDS: usize = 40;
    const IDLE_MAX_MICROS: u64 = 10_000_000;
    let mut fleet = Fleet::under(Cluster::three()?)?;
    fleet.write_script(TIMED_WORK)?;
    (0..WORKERS).try_for_each(|number| fleet.start_worker(number, &[]))?;
    fleet.create_jobs(WORKERS as usize, SHARDS)?;
    for round in 0..5 {
        fleet.wait_for_work(SHARDS, &[])?;
        let first = round * (WORKERS - SURVIVORS);
        let leaving = first..first + WORKERS - SURVIVORS;
        let signal = if round % 2 == 0 {
            Signal::Kill
        } else {
            Signal::Terminate
        };
        leaving
            .clone()
            .try_for_each(|number| fleet.process(number).signal(signal))?;
        if matches!(round, 2 | 3) {
            let leader = fleet.center.leader(DEADLINE)?;
            fleet.center.kill(leader)?;
            fleet
                .center
                .leader_among(&fleet.center.others(leader), DEADLINE)?;
            fleet.center.restart(leader)?;
        }
        fleet.wait_for_exactly(SURVIVORS as usize)?;
        let started = Instant::now();
        leaving
            .into_iter()
            .try_for_each(|number| fleet.start_worker(number + WORKERS, &[]))?;
        fleet.wait_for_exactly(WORKERS as usize)?;
        fleet.wait_for("nodes", |all| {
            items(&all["nodes"])
                .iter()
                .all(|worker| worker["leaders"] != 0)
        })?;
        println!(
            "round {round}: every new worker had work after {:.0?}",
            started.elapsed()
        );
    }
    fleet.wait_for("health", |health| health["healthy"] == true)?;
    fleet.wait_for_work(SHARDS, &[])?;
    let work = fleet.read("work");
    let mut last = BTreeMap::new();
    let idle_times = work.lines().filter_map(|line| {
        let mut words = line.split(' ');
        let time: u64 = words.next()?.parse().ok()?;
        Some(time.saturating_sub(last.insert(words.next()?, time)?))
    });
    let longest = idle_times.max().context("no work")?;
    println!("a shard was idle for at most {} ms", longest / 1_000);
    ensure!(longest <= IDLE_MAX_MICROS);
    fleet.check_single_owner()
}
