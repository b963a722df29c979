//! Flipped bits, lost segments and bad sectors.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use harness::{binary, wait};
use rustix::io::Errno;
use serde_json::Value;
use tempfile::TempDir;

use super::DEADLINE;
use super::exactly_once::insist;
use super::tiny::{Client, Fleet};

/// Gives shard 0 at least three records, in one segment on each broker.
pub fn write_segments(fleet: &mut Fleet, client: &Client) -> Result<()> {
    (0..3).try_for_each(|_| client.writes_everywhere())?;
    fleet.restart()?;
    fleet.healthy()
}

fn segment(fleet: &Fleet, node: u64) -> Result<PathBuf> {
    fleet.segments(node, "1-0-")?.pop().context("a segment")
}

/// Corrupts a record of shard 0.
pub fn flip_bit(fleet: &Fleet, node: u64, offset: usize) -> Result<()> {
    flip_record(segment(fleet, node)?, offset)
}

fn flip_record(path: PathBuf, index: usize) -> Result<()> {
    let mut bytes = fs::read(&path)?;
    let position = memchr::memmem::find_iter(&bytes, "record-")
        .nth(index)
        .context("the record")?;
    bytes[position] ^= 1;
    Ok(fs::write(path, bytes)?)
}

/// Restarts a broker that cannot read the first sector of some files. The result keeps their inodes in use.
fn restart_with_bad_sectors(
    fleet: &mut Fleet,
    node: u64,
    paths: &[PathBuf],
    errno: Errno,
) -> Result<Vec<File>> {
    let library = fleet.center.dir().join(format!("bad_sector{node}.so"));
    binary::compile_preload("tests/broker/bad_sector.c", &library)?;
    fleet.kill(node)?;
    let files: Vec<File> = paths.iter().map(File::open).collect::<Result<_, _>>()?;
    let mut inodes = String::new();
    for file in &files {
        inodes += &format!(" {} ", file.metadata()?.ino());
    }
    let variables = [
        ("LD_PRELOAD", library.display().to_string()),
        ("BAD_INODES", inodes),
        ("BAD_ERRNO", errno.raw_os_error().to_string()),
    ];
    fleet.launches.entry(node).or_default().environment = variables
        .map(|(name, value)| (name.to_owned(), value))
        .into();
    fleet.spawn(node)?;
    fleet.has_registered(node)?;
    fleet.healthy()?;
    Ok(files)
}

#[test]
fn broker_starts_with_bad_sectors_in_its_manifest_and_its_write_ahead_log() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = Fleet::start(data.path())?;
    client.writes_everywhere()?;
    let paths = ["manifest", "wal-0"].map(|name| data.path().join("1/logs").join(name));
    let _bad_files = restart_with_bad_sectors(&mut fleet, 1, &paths, Errno::IO)?;
    fleet.has_printed(1, "must catch up before they lead")?;
    fleet.transfer_to(1)?;
    client.check()
}

mod slow {
    use super::*;

    #[test]
    fn replicas_that_are_all_corrupt_repair_each_other() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        write_segments(&mut fleet, &client)?;
        fleet.transfer_to(1)?;
        let intact = fs::read(segment(&fleet, 1)?)?;
        // Each record keeps a single good copy.
        for (node, offset) in [(1, 0), (2, 1), (2, 2)] {
            flip_bit(&fleet, node, offset)?;
        }
        fs::remove_file(segment(&fleet, 3)?)?;
        for node in 1..=3 {
            fleet.transfer_to(node)?;
            client.check()?;
            wait::until("the repair", DEADLINE, || {
                (fs::read(segment(&fleet, node).ok()?).ok()? == intact).then_some(())
            })?;
        }
        fleet.healthy()
    }

    #[test]
    fn records_after_the_deletion_of_the_active_segment_everywhere_are_kept() -> Result<()> {
        /// Small enough for the write-ahead log, so that a checkpoint writes them.
        const RECORD_BYTES: usize = 30_000;
        /// Enough for two checkpoints.
        const RECORDS: usize = 600;
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        fleet.add_topic("logs")?;
        let value = |number: usize| format!("{number}{}", " ".repeat(RECORD_BYTES));
        let write = |number| -> Result<u64> {
            let response = insist(&client, "POST", "logs?shard=0", &value(number))?;
            let offset = serde_json::from_str::<Value>(&response)?["offset"].as_u64();
            offset.context("an offset")
        };
        write(0)?;
        fleet.restart()?;
        fleet.has_in_sync("logs", 3)?;
        write(0)?;
        let mut names = Vec::new();
        for node in 1..=3 {
            let path = fleet.segments(node, "2-0-")?.pop().context("a segment")?;
            fs::remove_file(&path)?;
            names.push(path.display().to_string());
        }
        let offsets: Vec<u64> = (0..RECORDS).map(write).collect::<Result<_>>()?;
        let is_readable = |number: &usize| {
            let path = format!("logs/0?offset={}", offsets[*number]);
            let page =
                |node| serde_json::from_str::<Value>(&client.ask(node, &path, None).ok()?.1).ok();
            (1..=3)
                .filter_map(page)
                .any(|page| page["records"][0] == value(*number))
        };
        let has_all = || {
            let samples = || (0..RECORDS).step_by(50);
            let lost = || samples().filter(|number| !is_readable(number)).count();
            wait::until("the later records", DEADLINE / 2, || {
                (lost() == 0).then_some(())
            })
            .with_context(|| format!("{} of {} samples are unreadable", lost(), samples().len()))
        };
        let health = || fleet.center.ctl().run("cluster health");
        let named = wait::until("a file's name", DEADLINE / 2, || {
            let text = health().ok()?;
            names.iter().any(|name| text.contains(name)).then_some(())
        });
        let named = named.with_context(|| format!("{:?}", health()));
        has_all().and(named)?;
        fleet.restart()?;
        has_all()
    }

    #[test]
    fn segment_that_the_file_system_rejects_is_copied_anew() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        write_segments(&mut fleet, &client)?;
        let mut bad_files = Vec::new();
        for (node, errno) in [(1, Errno::UCLEAN), (2, Errno::BADMSG)] {
            let paths = [segment(&fleet, node)?];
            bad_files.push(restart_with_bad_sectors(&mut fleet, node, &paths, errno)?);
            fleet.transfer_to(node)?;
            client.check()?;
            wait::until("the new copy", DEADLINE, || {
                (!paths[0].exists()).then_some(())
            })?;
            fleet.healthy()?;
        }
        fleet.transfer_to(1)?;
        client.check()
    }

    #[test]
    fn write_ahead_logs_that_are_all_corrupt_fill_each_others_gaps() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        (0..3).try_for_each(|_| client.writes_everywhere())?;
        (1..=3).try_for_each(|node| fleet.kill(node))?;
        for node in 1..=3 {
            flip_record(
                data.path().join(format!("{node}/logs/wal-0")),
                node as usize,
            )?;
            fleet.spawn(node)?;
        }
        for node in 1..=3 {
            fleet.has_registered(node)?;
            fleet.shows(&format!("broker show {node}"), "serving")?;
        }
        fleet
            .center
            .ctl()
            .retry("shard recover --all --accept-loss", DEADLINE)?;
        client.check()?;
        fleet.healthy()
    }

    #[test]
    fn lower_replica_count_keeps_the_last_good_copy() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        write_segments(&mut fleet, &client)?;
        (1..=3).try_for_each(|node| flip_bit(&fleet, node, node as usize - 1))?;
        fleet
            .center
            .ctl()
            .run("group update orders --replicas 1 --min-isr 1")?;
        wait::until("the removals", DEADLINE, || {
            ((1..=3).flat_map(|node| segment(&fleet, node)).count() == 1).then_some(())
        })?;
        client.check()
    }

    #[test]
    fn lower_replica_count_keeps_the_last_good_copy_on_a_broker_that_is_down() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        write_segments(&mut fleet, &client)?;
        fleet.kill(3)?;
        fleet.has_in_sync("orders", 2)?;
        (1..=2).try_for_each(|node| flip_bit(&fleet, node, 0))?;
        let replica_count = |fleet: &Fleet, number: u32| {
            let line = format!("shard show orders/{number} -o json");
            let shard: Value = serde_json::from_str(&fleet.center.ctl().run(&line).ok()?).ok()?;
            Some(shard["replicas"].as_array()?.len())
        };
        fleet.center.ctl().run("group update orders --replicas 2")?;
        wait::until("the removal from an intact shard", DEADLINE, || {
            (replica_count(&fleet, 1)? == 2).then_some(())
        })?;
        client.writes_everywhere()?;
        assert_eq!(replica_count(&fleet, 0), Some(3));

        fleet.spawn(3)?;
        wait::until("the last removal", DEADLINE, || {
            (replica_count(&fleet, 0)? == 2).then_some(())
        })?;
        client.check()
    }
}
