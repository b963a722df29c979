//! The default timeouts under many elections, and large numbers of shards. These need the machine for themselves.

mod pools;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::wait;

use super::center::{check_undisturbed, start};
use super::fleet::{DEADLINE, Fleet, HOOKS, WORKER, outlast};

#[test]
#[ignore = "takes minutes: make agent-test"]
fn fifty_elections_stop_no_worker() -> Result<()> {
    let mut fleet = start("", 6)?;
    for round in 0..50 {
        let center = &mut fleet.center;
        let leader = center.leader(DEADLINE)?;
        match round % 3 {
            0 => center.pause(leader)?,
            1 => center.kill(leader)?,
            _ => center.network()?.isolate(leader),
        }
        outlast("a lease", 4);
        center.leader_among(&center.others(leader), DEADLINE)?;
        match round % 3 {
            0 => center.resume(leader)?,
            1 => drop(center.restart(leader)?),
            _ => center.network()?.heal(),
        }
        center.converged(&center.ids(), DEADLINE)?;
        outlast("the next heartbeat", 1);
        check_undisturbed(&format!("round {round}\n{}", fleet.logs()))?;
    }
    let killed = Instant::now();
    fleet.process(1).kill()?;
    fleet.wait_for_work(6, &[1])?;
    println!(
        "a killed broker's shard worked again after {:.1?}",
        killed.elapsed()
    );
    Ok(())
}

fn wait_writable(fleet: &Fleet, shards: u64) -> Result<()> {
    let started = Instant::now();
    wait::until("every shard", Duration::from_mins(15), || {
        wait::pace(Duration::from_secs(2));
        fleet
            .center_json("health")
            .filter(|it| it["writable"] == shards || fleet.logs().contains("ERROR"))
    })?;
    println!("{shards} shards were ready after {:.0?}", started.elapsed());
    let logs = fleet.logs();
    let trouble: Vec<&str> = logs
        .lines()
        .filter(|it| it.contains("ERROR") || it.contains(": stopped"))
        .take(9)
        .collect();
    ensure!(trouble.is_empty(), "{trouble:#?}");
    Ok(())
}

#[test]
#[ignore = "takes minutes: make agent-test"]
fn ten_thousand_replicas_are_served_again_after_a_crash() -> Result<()> {
    let mut fleet = Fleet::with_script(1, &format!("{HOOKS}durable = true"), "true")?;
    fleet.ctl().until_ok(&format!(
        "group create {} --shards 10000 --replicas 1",
        "n".repeat(245)
    ))?;
    wait_writable(&fleet, 10_000)?;
    fleet.process(1).kill()?;
    fleet.wait_for("health", |it| it["writable"] == 0)?;
    fleet.start_agent(1, &["--address=127.0.0.1:1"])?;
    wait_writable(&fleet, 10_000)
}

#[test]
#[ignore = "occupies every core: make agent-test"]
fn three_hundred_processes_start_on_a_busy_machine() -> Result<()> {
    let mut fleet =
        Fleet::with_script(1, WORKER, "for _ in {1..20000}; do :; done; exec sleep 600")?;
    for node in 0..8 * std::thread::available_parallelism()?.get() as u32 {
        let mut spin = Command::new("bash");
        spin.args(["-c", "while ((SECONDS < 300)); do :; done"]);
        fleet.start(100 + node, spin)?;
    }
    fleet.create_jobs(1, 300)?;
    wait_writable(&fleet, 300)?;
    outlast("two leases under load", 10);
    wait_writable(&fleet, 300)
}
