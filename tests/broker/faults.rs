//! Kills, partitions, drains and retention.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::brokers::Brokers;
use harness::cluster::Plan;
use harness::{Cluster, binary, wait};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::Fleet;

#[test]
fn records_survive_a_kill_a_partition_and_a_drain() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = Fleet::start(data.path())?;
    client.during(|| {
        let killed = fleet.leader()?;
        fleet.kill(killed)?;
        client.writes_everywhere()?;
        fleet.spawn(killed)?;
        fleet.healthy()?;

        fleet.network.isolate(fleet.leader()?);
        fleet.shows("broker list", "fenced")?;
        client.writes_everywhere()?;
        fleet.network.heal();
        fleet.healthy()?;

        let drained = fleet.leader()?;
        let ctl = fleet.center.ctl();
        ctl.run("cluster limits --copy-rate 10")?;
        ctl.run(&format!("broker drain {drained}"))?;
        fleet.shows("cluster health", "can never finish")?;
        ensure!(!ctl.run("cluster health")?.contains("--only starting"));
        ctl.run("cluster pause-moves")?;
        ctl.run("cluster limits --copy-rate none")?;
        fleet.shows("cluster health", "moves are paused")?;
        ctl.run("cluster resume-moves")?;
        ctl.run(&format!("broker drain {drained} --wait"))?;
        fleet.kill(drained)?;
        client.writes_everywhere()
    })
}

mod slow {
    use super::*;

    #[test]
    fn idle_shards_leave_a_leader_behind_a_firewall() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = Fleet::start(data.path())?;
        client.writes_everywhere()?;
        let blocked = fleet.leader()?;
        for other in (1..=3).filter(|other| *other != blocked) {
            fleet.network.refuse(other, blocked);
            fleet.network.sever(other, blocked);
        }
        let began = Instant::now();
        wait::until("another leader", DEADLINE, || {
            fleet.leader().ok().filter(|leader| *leader != blocked)
        })?;
        client.writes_everywhere()?;
        println!("all shards take writes after {:.1?}", began.elapsed());
        client.check()
    }

    #[test]
    fn follower_starts_over_behind_the_retention() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        let ctl = fleet.center.ctl();
        client.writes_everywhere()?;
        fleet.kill(3)?;
        client.writes_everywhere()?;
        ctl.run("group settings orders retention=1s")?;
        let read = || client.request("/0", None).ok();
        let emptied = wait::until("the expiry", DEADLINE, || {
            read().filter(|batch| batch["records"][0].is_null())
        })?;
        ctl.run("group settings orders --remove retention")?;
        fleet.spawn(3)?;
        fleet.healthy()?;
        ctl.retry("shard transfer orders/0 --to 3", DEADLINE)?;
        ensure!(emptied["next"].as_u64() > Some(1));
        assert_eq!(wait::until("a read", DEADLINE, read)?, emptied);
        client.writes_everywhere()
    }

    #[test]
    fn leader_that_returns_with_an_older_disk_is_not_elected() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, client) = Fleet::start(data.path())?;
        let victim = fleet.leader()?;
        let files = data
            .path()
            .join(format!("{victim}/logs"))
            .read_dir()?
            .flatten();
        let image: Vec<_> = files
            .map(|file| (file.path(), fs::read(file.path())))
            .collect();
        client.writes_everywhere()?;
        (1..=3).try_for_each(|node| fleet.kill(node))?;
        (1..=3).try_for_each(|node| fleet.shows(&format!("broker show {node}"), "fenced"))?;
        image
            .into_iter()
            .try_for_each(|(path, bytes)| fs::write(path, bytes?))?;
        fleet.spawn(victim)?;
        fleet.shows(&format!("broker show {victim}"), "serving")?;
        // An election that gave up waiting for the other logs would choose this one.
        harness::wait::outlast("position_wait_ms", Duration::from_secs(6));
        (1..=3)
            .filter(|node| *node != victim)
            .try_for_each(|node| fleet.spawn(node))?;
        fleet.healthy()?;
        client.check()
    }

    #[tokio::test]
    async fn example_stops_on_a_signal_at_the_end_of_its_start() -> Result<()> {
        /// In each, the signal and the end of the start may be noticed in either order.
        const STARTS: u32 = 12;
        const PAUSE: Duration = Duration::from_millis(100);
        let center = Cluster::start(Plan {
            size: 1,
            ..Plan::default()
        })?;
        let mut brokers = Brokers::under(&center)?;
        for node in 1..=STARTS {
            // Otherwise it would wait for the lease of an earlier one.
            brokers.cluster = format!("example:round{node}");
            brokers.add(node, "a")?;
            let broker = brokers.process(node)?;
            let started = Instant::now();
            // The rest of the start takes milliseconds, and each round stops it at another point.
            while !broker.printed().contains("registered, epoch") {
                ensure!(started.elapsed() < DEADLINE, "{}", broker.printed());
            }
            wait::rest(Duration::from_millis(node.into())).await;
            let pid = Pid::from_raw(broker.pid().try_into()?).context("a pid")?;
            kill_process(pid, Signal::STOP)?;
            // The center's responses arrive meanwhile.
            wait::rest(PAUSE).await;
            kill_process(pid, Signal::TERM)?;
            kill_process(pid, Signal::CONT)?;
            ensure!(broker.wait(DEADLINE)?.success(), "{}", broker.printed());
        }
        Ok(())
    }
}
