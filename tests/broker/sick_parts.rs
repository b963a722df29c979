//! One bad block, one read that hangs or one disk that stalls must hold up nothing else.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{binary, wait};
use rustix::io::Errno;
use tempfile::TempDir;

use super::DEADLINE;
use super::corruption::write_segments;
use super::pressure::{Disk, Slow, preloading};
use super::tiny::{Client, Fleet, beside};

/// The prefix of the segments of `orders/0`.
const SEGMENTS: &str = "1-0-";

/// A fleet on `sick_block.c`, whose records are in segments. Broker 1 leads `orders/0` and `orders/1`.
struct Sick {
    fleet: Fleet,
    client: Client,
    data: TempDir,
}

impl Sick {
    fn start() -> Result<Sick> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let library = data.path().join("sick_block.so");
        binary::compile_preload("tests/broker/sick_block.c", &library)?;
        let launches = (1..=3).map(|node| {
            (
                node,
                preloading(
                    &library,
                    "SICK_BLOCK",
                    data.path().join(format!("block{node}")).display(),
                ),
            )
        });
        let (mut fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
        write_segments(&mut fleet, &client)?;
        fleet.transfer_to(1)?;
        fleet
            .center
            .ctl()
            .retry("shard transfer orders/1 --to 1", DEADLINE)?;
        Ok(Sick {
            fleet,
            client,
            data,
        })
    }

    fn set(&self, node: u64, delay: Duration, errno: i32) -> Result<()> {
        let text = format!("/{SEGMENTS} {} {errno}", delay.as_millis());
        Ok(fs::write(
            self.data.path().join(format!("block{node}")),
            text,
        )?)
    }

    fn has_kept_the_drivers_from_the_disks(&self) -> Result<()> {
        for process in self.fleet.processes.values() {
            let printed = process.printed();
            ensure!(!printed.contains("the driver waits"), printed);
        }
        Ok(())
    }
}

mod slow {
    use super::*;

    #[test]
    fn bad_block_is_located_off_the_drivers_thread() -> Result<()> {
        let sick = Sick::start()?;
        sick.set(3, Duration::from_secs(2), Errno::IO.raw_os_error())?;
        sick.fleet.has_printed(3, "the replica is corrupt")?;
        sick.client.writes_everywhere()?;
        sick.has_kept_the_drivers_from_the_disks()
    }

    #[test]
    fn patches_are_read_and_written_off_the_drivers_threads() -> Result<()> {
        let mut sick = Sick::start()?;
        sick.fleet.kill(3)?;
        let segment = sick
            .fleet
            .segments(3, SEGMENTS)?
            .pop()
            .context("a segment")?;
        let intact = fs::read(&segment)?;
        fs::remove_file(&segment)?;
        sick.fleet.spawn(3)?;
        sick.fleet.has_printed(3, "are repaired")?;
        ensure!(fs::read(segment)? == intact);
        sick.has_kept_the_drivers_from_the_disks()
    }

    #[test]
    fn reads_that_hang_stop_no_other_shard_and_are_reported() -> Result<()> {
        let sick = Sick::start()?;
        let Sick { fleet, client, .. } = &sick;
        sick.set(1, 10 * DEADLINE, 0)?;
        let ask = |path: &str| {
            let config = ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(3)));
            config
                .build()
                .new_agent()
                .get(format!("http://{}/orders/{path}", client.address(1)))
                .call()
        };
        for offset in 0..3 {
            ensure!(ask(&format!("0?offset={offset}")).is_err());
        }
        wait::until("a read of another shard", DEADLINE / 4, || {
            ask("1?offset=0").ok()
        })?;
        fleet.shows("cluster health", "a read from its disk hangs")?;
        // Another broker takes over, and has the records.
        client.check()
    }

    #[test]
    fn disk_that_stalls_again_and_again_is_reported_and_leaves_the_isr() -> Result<()> {
        const STALL: Duration = Duration::from_secs(3);
        const PERIOD: Duration = Duration::from_millis(3_300);
        let slow = Slow::start()?;
        let began = Instant::now();
        // The disk follows the clock: each sync lasts until the current stall ends.
        let stall = || {
            let phase =
                Duration::from_millis((began.elapsed().as_millis() % PERIOD.as_millis()) as u64);
            slow.set(
                3,
                Disk::SyncMs(STALL.saturating_sub(phase).as_millis() as u64),
            )
            .unwrap();
            wait::pace(Duration::from_millis(10));
        };
        let write = || drop(slow.client.ask(1, "busy", Some("x")));
        beside(1, stall, || {
            beside(1, write, || {
                slow.fleet
                    .shows("cluster health", "broker 3, is much slower")?;
                slow.fleet.has_in_sync("busy", 2)
            })
        })
    }
}
