//! Brokers of the last release and of this build in one cluster. `make upgrade-test` runs these.

mod sequences;

use std::path::PathBuf;

use anyhow::{Context, Result};
use harness::cluster::Plan;
use harness::examples::{Examples, Setup};
use harness::process::Signal;
use harness::{Cluster, binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::corruption::{flip_bit, write_segments};
use super::crashes::SHARDS;
use super::silence_load::append_during;
use super::tiny::{Client, Fleet, Launch};

/// What a broker logs when it has replaced corrupt records.
const REPAIRED: &str = "are repaired";

/// The released example program that an environment variable names.
fn released_program(variable: &str) -> Result<PathBuf> {
    let path = std::env::var_os(variable).filter(|path| !path.is_empty());
    let path = path.with_context(|| format!("{variable} must name a released program"))?;
    Ok(PathBuf::from(path))
}

fn released() -> Result<Launch> {
    Ok(Launch {
        program: Some(released_program("OLD_BROKER")?),
        ..Launch::default()
    })
}

fn start(data: &TempDir, old: &[u64]) -> Result<(Fleet, Client)> {
    let launches = old.iter().map(|node| Ok((*node, released()?)));
    Fleet::start_with(data.path(), launches.collect::<Result<_>>()?)
}

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn brokers_upgrade_and_roll_back_one_at_a_time_under_writes() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = start(&data, &[1, 2, 3])?;
    client.during(|| {
        for program in [None, released()?.program] {
            for node in 1..=3 {
                // After a kill, each version replays the other's write-ahead log.
                fleet.kill(node)?;
                fleet.launches.entry(node).or_default().program = program.clone();
                fleet.spawn(node)?;
                fleet.has_printed(node, " 4 replicas found")?;
                assert!(!fleet.processes[&node].printed().contains("corrupt"));
                fleet.healthy()?;
                fleet.transfer_to(node)?;
                client.writes_everywhere()?;
            }
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn brokers_repair_and_expire_under_a_leader_of_the_other_version() -> Result<()> {
    for old in [&[2, 3][..], &[1]] {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = start(&data, old)?;
        write_segments(&mut fleet, &client)?;
        fleet.transfer_to(1)?;
        flip_bit(&fleet, 1, 1)?;
        client.check()?;
        fleet.has_printed(1, REPAIRED)?;
        fleet.healthy()?;
        fleet
            .center
            .ctl()
            .run("group settings orders retention=1s")?;
        for node in 1..=3 {
            wait::until("the expiry", DEADLINE, || {
                fleet.segments(node, "1-").ok()?.is_empty().then_some(())
            })?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs a released broker and center: make upgrade-test"]
fn brokers_of_both_versions_pause_under_either_center() -> Result<()> {
    const RELEASED: u32 = 1;
    const CURRENT: u32 = 2;
    for program in [Some(released_program("OLD")?), None] {
        let center = Cluster::start(Plan {
            program,
            ..Plan::default()
        })?;
        let setup = Setup {
            program: binary::example("tiny_broker")?,
            other_programs: [(RELEASED, released_program("OLD_BROKER")?)].into(),
            ..Setup::default()
        };
        let mut examples = Examples::start_with(center, setup, SHARDS)?;
        append_during(&mut examples, |examples, progress| {
            for (paused, other) in [(RELEASED, CURRENT), (CURRENT, RELEASED)] {
                examples.transfer(0, paused)?;
                examples.transfer(1, other)?;
                examples.process(paused)?.signal(Signal::Pause)?;
                progress()?;
                examples.process(paused)?.signal(Signal::Resume)?;
                examples.recover(paused)?;
            }
            progress()
        })?;
    }
    Ok(())
}
