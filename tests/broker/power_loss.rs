//! The hosts of all brokers go dark, and one returns from a snapshot of its disk. A stopped process stands for a dark
//! host: it sends nothing, and its port refuses nothing.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::process::Signal;
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{BROKERS, Client, Fleet};

/// The broker whose disk is restored.
const RESTORED: u64 = 2;
/// The records that only the other brokers have then.
const RECORDS: usize = 20;
/// The default of `placement.position_wait_ms`.
const POSITION_WAIT: Duration = Duration::from_secs(3);

fn copy(from: &Path, to: &Path) -> Result<()> {
    let status = Command::new("cp").arg("-a").args([from, to]).status()?;
    ensure!(status.success(), "cp: {status}");
    Ok(())
}

/// Starts a fleet, takes the snapshot, and writes more records.
fn start(data: &Path) -> Result<(Fleet, Client)> {
    let (fleet, client) = Fleet::start(data)?;
    client.writes_everywhere()?;
    fleet.processes[&RESTORED].signal(Signal::Pause)?;
    copy(&data.join(RESTORED.to_string()), &data.join("snapshot"))?;
    fleet.processes[&RESTORED].signal(Signal::Resume)?;
    for _ in 0..RECORDS {
        wait::until("a write", DEADLINE, || client.write(0))?;
    }
    client.writes_everywhere()?;
    fleet.healthy()?;
    Ok((fleet, client))
}

/// Stops every running broker, and waits until their leases have expired.
fn go_dark(fleet: &Fleet) -> Result<()> {
    for process in fleet.processes.values() {
        process.signal(Signal::Pause)?;
    }
    fleet.shows(&format!("broker show {BROKERS}"), "unresponsive")
}

fn reboot(fleet: &mut Fleet, node: u64) -> Result<()> {
    if fleet.processes.contains_key(&node) {
        fleet.kill(node)?;
    }
    fleet.spawn(node)?;
    fleet.has_registered(node)?;
    fleet.shows(&format!("broker show {node}"), "serving")
}

/// Brings broker 1 back with every record, and once the others are fenced, [`RESTORED`] from its snapshot.
fn return_whole_and_then_old(fleet: &mut Fleet, data: &Path) -> Result<()> {
    reboot(fleet, 1)?;
    for node in [RESTORED, 3] {
        fleet.shows(&format!("broker show {node}"), "fenced")?;
    }
    // The client would wait for a stopped broker.
    [RESTORED, 3, BROKERS]
        .into_iter()
        .try_for_each(|node| fleet.kill(node))?;
    let directory = data.join(RESTORED.to_string());
    std::fs::remove_dir_all(&directory)?;
    std::fs::rename(data.join("snapshot"), directory)?;
    reboot(fleet, RESTORED)
}

mod slow {
    use super::*;

    #[test]
    fn first_broker_to_return_stays_eligible_while_the_others_are_dark() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = start(data.path())?;
        go_dark(&fleet)?;
        return_whole_and_then_old(&mut fleet, data.path())?;
        client.check()?;
        client.writes_everywhere()
    }

    #[test]
    fn old_disk_is_not_elected_beside_a_newer_log_that_has_left_the_isr() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = start(data.path())?;
        fleet.kill(1)?;
        fleet.shows("broker show 1", "fenced")?;
        fleet.has_in_sync("orders", 2)?;
        go_dark(&fleet)?;
        return_whole_and_then_old(&mut fleet, data.path())?;
        // The time for the reports of logs is the subject: once it is over, an election would be due.
        let elected = wait::until("an election", 2 * POSITION_WAIT, || {
            fleet.leader().ok().filter(|leader| *leader != 0)
        });
        ensure!(elected.is_err(), "{elected:?} leads from an old disk");
        fleet.shows("shard explain orders/0", "waits for broker 3")?;
        reboot(&mut fleet, 3)?;
        client.check()
    }
}
