//! Brokers of a release and of this build in one cluster. `make upgrade-test` runs these.
//! A test whose name begins with a data format runs only for the releases whose center has that as its newest.

mod sequences;
mod split_manifest;
mod versions;
mod write_once;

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
fn format_4_brokers_repair_and_expire_under_a_leader_of_the_other_version() -> Result<()> {
    repair_and_expire("removed the offsets")
}

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn format_5_brokers_repair_and_expire_under_a_leader_of_the_other_version() -> Result<()> {
    repair_and_expire(REPAIRED)
}

/// `released_outcome` is what the released broker logs about a corrupt record.
fn repair_and_expire(released_outcome: &str) -> Result<()> {
    for (old, outcome) in [(&[2, 3][..], REPAIRED), (&[1], released_outcome)] {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = start(&data, old)?;
        write_segments(&mut fleet, &client)?;
        fleet.transfer_to(1)?;
        flip_bit(&fleet, 1, 1)?;
        client.check()?;
        fleet.has_printed(1, outcome)?;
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
#[ignore = "needs a released broker: make upgrade-test"]
fn format_4_brokers_never_get_a_batch() -> Result<()> {
    const WRITE: &str = "orders?shard=0&producer=7&sequence=0";
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = start(&data, &[3, 4])?;
    fleet.transfer_to(3)?;
    client.writes_everywhere()?;
    fleet.transfer_to(1)?;
    let responds = |node, path: &str, body, text: &str| {
        wait::until(text, DEADLINE, || {
            client
                .ask(node, path, body)
                .ok()?
                .1
                .contains(text)
                .then_some(())
        })
    };
    responds(1, WRITE, Some("new"), "broker 3 cannot keep batches")?;
    fleet.stop(3)?;
    fleet.launches.remove(&3);
    fleet.spawn(3)?;
    responds(1, WRITE, Some("new"), "offset")?;
    fleet.healthy()?;
    fleet.transfer_to(3)?;
    responds(3, "orders/0?time_ms=1", None, "record-")?;

    // The move is refused until the center has the load reports that tell whether the shard fits.
    fleet
        .center
        .ctl()
        .retry("shard move orders/0 --from 2 --to 4", DEADLINE)?;
    fleet.shows("cluster health", "broker 4 cannot keep batches")?;
    assert!(!fleet.shard("orders")?["isr"].to_string().contains('4'));
    // The batch is first in the write-ahead log, and then in a segment.
    for refusal in ["unknown change", "has format 2"] {
        fleet.stop(1)?;
        fleet.launches.insert(1, released()?);
        fleet.spawn(1)?;
        fleet.has_printed(1, refusal)?;
        fleet.kill(1)?;
        fleet.launches.remove(&1);
        fleet.spawn(1)?;
        fleet.has_printed(1, " 4 replicas found")?;
        fleet.healthy()?;
    }
    client.check()
}

#[test]
#[ignore = "needs a released broker: make upgrade-test"]
fn format_5_version_0_6_replica_stops_only_its_shards_without_the_center() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = start(&data, &[3])?;
    fleet.center.ctl().run("broker cordon 3")?;
    fleet.center.ctl().run("group create news --shards 1")?;
    fleet.transfer("news", 1)?;
    fleet.transfer_to(1)?;
    client.writes_everywhere()?;
    let responds = |path: &str, body, wanted: u16, text: &str| {
        wait::until(text, DEADLINE, || {
            let (status, response) = client.ask(1, path, body).ok()?;
            (status == wanted && response.contains(text)).then_some(())
        })
    };
    responds("news?key=a", Some("before"), 200, "offset")?;
    fleet.center.kill()?;
    responds("orders/0?offset=0", None, 503, "lease has expired")?;
    responds("news?key=a", Some("during"), 200, "offset")?;
    fleet.center.restart()?;
    client.writes_everywhere()?;
    client.check()
}

#[test]
#[ignore = "needs a released broker and center: make upgrade-test"]
fn format_5_brokers_of_both_versions_pause_under_either_center() -> Result<()> {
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
        let silence = format!("broker {RELEASED} is silent");
        assert_eq!(examples.count_printed(&silence), 0);
    }
    Ok(())
}
