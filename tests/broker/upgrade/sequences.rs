//! Batches, producers and state machines pass between this build and the last release.

use std::path::Path;

use anyhow::{Result, ensure};
use harness::{binary, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::super::DEADLINE;
use super::super::exactly_once::insist;
use super::super::tiny::{BROKERS, Client, Fleet, Launch};
use super::released_program;

/// Has one shard.
const TOPIC: &str = "once";
const REPLICAS: usize = 3;

/// A released fleet with `TOPIC` on its first three brokers.
fn start(data: &TempDir, released: &Path) -> Result<(Fleet, Client)> {
    let launch = || Launch {
        program: Some(released.to_owned()),
        ..Launch::default()
    };
    let launches = (1..=BROKERS).map(|node| (node, launch()));
    let (fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
    fleet.add_topic(TOPIC)?;
    Ok((fleet, client))
}

/// After the kill, the program replays the write-ahead log of the last one.
fn switch(fleet: &mut Fleet, node: u64, program: &Path) -> Result<()> {
    fleet.kill(node)?;
    fleet.launches.entry(node).or_default().program = Some(program.to_owned());
    fleet.spawn(node)?;
    fleet.has_registered(node)?;
    fleet.has_in_sync(TOPIC, REPLICAS)
}

/// Runs `step` with a rising number: on the release, under each broker after its upgrade and after its rollback, and
/// under a broker of each version that has copied the shard from the other version.
fn across_versions(
    released: &Path,
    current: &Path,
    mut step: impl FnMut(&Fleet, &Client, u64) -> Result<()>,
) -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = start(&data, released)?;
    let mut number = 0;
    let mut step_under = |fleet: &Fleet, leader: u64| {
        fleet.transfer(TOPIC, leader)?;
        step(fleet, &client, number)?;
        number += 1;
        let printed = fleet.processes[&leader].printed();
        ensure!(!printed.contains("corrupt"), "{printed}");
        Ok(())
    };
    step_under(&fleet, 1)?;
    let ctl = fleet.center.ctl();
    ctl.run(&format!("broker uncordon {BROKERS}"))?;
    // The replicas get `program`, and the broker without a replica keeps the other version.
    let rounds = [
        (current, [1, 2, 3], released, BROKERS),
        (released, [2, 3, BROKERS], current, 1),
    ];
    for (program, replicas, other, target) in rounds {
        for node in replicas {
            switch(&mut fleet, node, program)?;
            step_under(&fleet, node)?;
        }
        assert_eq!(fleet.launches[&target].program.as_deref(), Some(other));
        let line = format!("shard move {TOPIC}/0 --from {} --to {target}", replicas[0]);
        ctl.retry(&line, DEADLINE)?;
        step_under(&fleet, target)?;
        fleet.has_in_sync(TOPIC, REPLICAS)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn each_version_knows_the_batches_and_producers_of_the_other() -> Result<()> {
    let released = released_program("OLD_BROKER")?;
    let record = |number: u64| format!("record-{number}");
    let current = binary::example("tiny_broker")?;
    across_versions(&released, &current, |_fleet, client, last| {
        // The first of the two repeats a batch that the previous leader has appended.
        for number in last.saturating_sub(1)..=last {
            let path = format!("{TOPIC}?shard=0&producer=7&sequence={number}");
            let response: Value =
                serde_json::from_str(&insist(client, "POST", &path, &record(number))?)?;
            assert_eq!(response, json!({"shard": 0, "offset": number}));
        }
        for number in 0..=last {
            let path = format!("{TOPIC}/0?offset={number}");
            let response: Value = serde_json::from_str(&insist(client, "GET", &path, "")?)?;
            assert_eq!(response["records"][0], record(number));
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs a released store: make upgrade-test"]
fn each_version_restores_the_snapshots_and_results_of_the_other() -> Result<()> {
    /// Enough writes for two snapshots, each of which replaces the records before it.
    const PADDING_WRITES: usize = 24;
    const PADDING_BYTES: usize = 100_000;
    let released = released_program("OLD_STORE")?;
    let padding = "x".repeat(PADDING_BYTES);
    let current = binary::example("tiny_store")?;
    let mut log_start = 0;
    across_versions(&released, &current, |fleet, client, last| {
        // The first of the two repeats a command that the previous leader has applied.
        for number in last.saturating_sub(1)..=last {
            let path = format!("{TOPIC}/counter?producer=7&sequence={number}");
            assert_eq!(insist(client, "POST", &path, "")?, (number + 1).to_string());
        }
        for _ in 0..PADDING_WRITES {
            insist(client, "PUT", &format!("{TOPIC}/padding"), &padding)?;
        }
        log_start = wait::until("a snapshot", DEADLINE, || {
            let start = fleet.shard(TOPIC).ok()?["start_offset"].as_u64()?;
            (start > log_start).then_some(start)
        })?;
        let counter = insist(client, "GET", &format!("{TOPIC}/counter"), "")?;
        assert_eq!(counter, (last + 1).to_string());
        Ok(())
    })
}
