//! Real file systems that lose their power or fill up.

use anyhow::{Result, ensure};
use harness::disk::Disk;
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{BROKERS, Fleet};

const LARGE_RECORD_BYTES: usize = 500_000;

#[test]
#[ignore = "needs root and loop devices: make test"]
fn records_survive_a_loss_of_power_everywhere() -> Result<()> {
    let directory = TempDir::new_in(binary::scratch()?)?;
    let mut disk = Disk::format_at(
        directory.path().join("image"),
        directory.path().join("mount"),
        512 << 20,
    )?;
    let (mut fleet, client) = Fleet::start(disk.path())?;
    client.during(|| {
        // The second loss comes while the first checkpoint is written, or just after it.
        for large_records in [0, 17] {
            for _ in 0..large_records {
                wait::until("a write", DEADLINE, || client.write(LARGE_RECORD_BYTES))?;
            }
            disk.cut_power()?;
            fleet.center.kill()?;
            (1..=BROKERS).try_for_each(|node| fleet.kill(node))?;
            disk.remount()?;
            fleet.center.restart()?;
            (1..=BROKERS).try_for_each(|node| fleet.spawn(node))?;
            client.writes_everywhere()?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs root and loop devices: make test"]
fn full_disk_fails_replicas_until_there_is_room() -> Result<()> {
    let directory = TempDir::new_in(binary::scratch()?)?;
    let disk = Disk::format_at(
        directory.path().join("image"),
        directory.path().join("1"),
        64 << 20,
    )?;
    let (mut fleet, client) = Fleet::start(directory.path())?;
    fleet.center.ctl().run("broker cordon 4")?;
    client.during(|| {
        disk.fill(0)?;
        for _ in 0..4 {
            wait::until("a write", DEADLINE, || client.write(LARGE_RECORD_BYTES))?;
        }
        fleet.shows("cluster health", "failing")?;
        client.writes_everywhere()?;
        disk.free_space()?;
        fleet.healthy()?;
        fleet
            .center
            .ctl()
            .retry("shard transfer orders/0 --to 1", DEADLINE)
            .map(drop)
    })?;
    ensure!(
        fleet
            .processes
            .values_mut()
            .all(|process| matches!(process.ended(), Ok(None)))
    );
    Ok(())
}
