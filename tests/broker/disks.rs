//! Real file systems that lose their power or fill up.

use anyhow::{Result, ensure};
use harness::disk::Disk;
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{BROKERS, Client, Fleet};

const LARGE_RECORD_BYTES: usize = 500_000;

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

/// A small disk for each of the first three brokers.
fn small_disks(directory: &TempDir) -> Result<Vec<Disk>> {
    let path = |name: String| directory.path().join(name);
    (1..BROKERS)
        .map(|node| {
            Disk::format_at(
                path(format!("image{node}")),
                path(node.to_string()),
                64 << 20,
            )
        })
        .collect()
}

fn write_until_refused(client: &Client) -> Result<()> {
    let mut refusals = 0;
    wait::until("full disks", DEADLINE, || {
        refusals = client.write(LARGE_RECORD_BYTES).map_or(refusals + 1, |_| 0);
        (refusals > 20).then_some(())
    })
}

fn retention_frees_the_disks(fleet: &Fleet, client: &Client) -> Result<()> {
    fleet
        .center
        .ctl()
        .run("group settings orders retention=1s")?;
    for node in 1..BROKERS {
        wait::until("the deletion of the segments", DEADLINE, || {
            fleet.segments(node, "1-").ok()?.is_empty().then_some(())
        })?;
    }
    client.sees_all_expire()
}

mod slow {
    use super::*;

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
    fn brokers_that_have_filled_their_disks_read_and_expire_after_a_restart() -> Result<()> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let disks = small_disks(&directory)?;
        // They fill up one after the other, so that the logs end at different offsets.
        for (disk, free_mib) in disks.iter().zip([38, 42, 46]) {
            disk.fill(free_mib << 20)?;
        }
        let (mut fleet, client) = Fleet::start(directory.path())?;
        fleet.center.ctl().run("broker cordon 4")?;
        write_until_refused(&client)?;
        fleet.restart()?;
        client.check()?;
        retention_frees_the_disks(&fleet, &client)?;
        client.writes_everywhere()
    }

    #[test]
    #[ignore = "needs root and loop devices: make test"]
    fn retention_does_not_wait_for_a_write_that_found_the_disk_full() -> Result<()> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let disks = small_disks(&directory)?;
        let (fleet, client) = Fleet::start(directory.path())?;
        fleet.center.ctl().run("broker cordon 4")?;
        // Just past the first checkpoint, after which the second file of the write-ahead log has to grow. The free
        // space is checked at every third of these records, so the next ones are admitted.
        for _ in 0..19 {
            wait::until("a write", DEADLINE, || client.write(LARGE_RECORD_BYTES))?;
        }
        disks.iter().try_for_each(|disk| disk.fill(0))?;
        write_until_refused(&client)?;
        retention_frees_the_disks(&fleet, &client)
    }

    #[test]
    #[ignore = "needs root and loop devices: make test"]
    fn brokers_start_read_and_expire_on_disks_that_another_program_has_filled() -> Result<()> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let disks = small_disks(&directory)?;
        let (mut fleet, client) = Fleet::start(directory.path())?;
        fleet.center.ctl().run("broker cordon 4")?;
        // Half of these are then only in the write-ahead log.
        for _ in 0..33 {
            wait::until("a write", DEADLINE, || client.write(LARGE_RECORD_BYTES))?;
        }
        for _ in 0..2 {
            disks.iter().try_for_each(|disk| disk.fill(0))?;
            write_until_refused(&client)?;
            fleet.restart()?;
            client.check()?;
            fleet.shows("cluster health", "is full")?;
        }
        retention_frees_the_disks(&fleet, &client)?;
        disks.iter().try_for_each(Disk::free_space)?;
        client.writes_everywhere()
    }
}
