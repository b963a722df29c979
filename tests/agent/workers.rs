//! Assignment groups: one process per shard under the agent, and the Python worker.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::process::Signal;
use harness::{binary, ports, wait};

use super::fleet::{DEADLINE, Fleet, WORKER, get_json};

pub const PER_SHARD: &str =
    "program = { command = [SCRIPT, \"worker\", \"{shard}\"], per_shard = true }\n";
const SHARDS: usize = 4;

/// Kills, pauses and stops one owner after the other, until only the last of four is left.
fn fail_over(fleet: &mut Fleet) -> Result<()> {
    fleet.create_jobs(4, SHARDS)?;
    let mut gone = Vec::new();
    for signal in [Signal::Kill, Signal::Pause, Signal::Terminate] {
        let owner = fleet.wait_for_work(SHARDS, &gone)?[0].node;
        fleet.process(owner).signal(signal)?;
        gone.push(owner);
    }
    ensure!(fleet.process(gone[2]).wait(DEADLINE)?.success());
    fleet.wait_for_work(SHARDS, &gone)?;
    fleet.process(gone[1]).signal(Signal::Resume)?;
    fleet.wait_serving(2)?;
    fleet.check_single_owner()
}

#[test]
fn crashed_process_is_restarted_and_shown() -> Result<()> {
    let mut fleet = Fleet::new()?;
    fleet.configure(PER_SHARD)?;
    let [port] = ports::several()?;
    fleet.start_agent(1, &[&format!("--listen=127.0.0.1:{port}")])?;
    fleet.create_jobs(1, 1)?;
    let epoch = fleet.wait_for_work(1, &[])?[0].epoch;
    let pid = wait::until("its pid", DEADLINE, || {
        Some(fleet.read("data1/pid.0")).filter(|it| it.ends_with('\n'))
    })?;
    let mut kill = Command::new(binary::require("kill")?);
    ensure!(kill.args(["-KILL", pid.trim()]).status()?.success());
    fleet.wait_for_text("node1.out", "jobs/0: the program ended with signal: 9")?;
    ensure!(fleet.wait_for_work(1, &[])?[0].epoch >= epoch);

    let shown = wait::until("a leader with a lease", DEADLINE, || {
        let shown = get_json(&format!("http://127.0.0.1:{port}/v1/assignments"))?;
        (shown["lease"]["valid"] == true && shown["shards"][0]["role"] == "leader").then_some(shown)
    })?;
    ensure!(shown["shards"][0]["shard"] == "jobs/0", "{shown}");
    ensure!(
        shown["lease"]["remaining_ms"].as_u64() < Some(4000),
        "{shown}"
    );
    wait::until("the pid of the new process", DEADLINE, || {
        Some(fleet.read("data1/pid.0")).filter(|new| new.ends_with('\n') && *new != pid)
    })
    .map(drop)
}

#[test]
fn group_with_one_replica_gets_a_warning() -> Result<()> {
    let mut fleet = Fleet::new()?;
    fleet.configure(PER_SHARD)?;
    fleet.start_agent(1, &[])?;
    fleet
        .ctl()
        .until_ok("group create jobs --shards 1 --replicas 1")?;
    fleet.wait_for_work(1, &[])?;
    let log = fleet.read("node1.out");
    ensure!(log.contains("create it with `--mode assignment`"), "{log}");
    Ok(())
}

/// The packaged unit restarts the agent after any other failure.
#[test]
fn only_an_invalid_configuration_exits_with_2() -> Result<()> {
    let mut fleet = Fleet::with_script(1, WORKER, "exec sleep 600")?;
    fleet.wait_for_text("node1.out", "registered as")?;
    fleet.process(1).kill()?;
    std::fs::rename(fleet.path("data1"), fleet.path("data2"))?;
    fleet.start_agent(2, &[])?;
    assert_eq!(fleet.process(2).wait(DEADLINE)?.code(), Some(1));
    fleet.wait_for_text("node2.out", "belongs to broker 1")?;

    fleet.configure(&format!("{WORKER}listeners.External = \"localhost:1\""))?;
    fleet.start_agent(3, &["--check-config"])?;
    assert_eq!(fleet.process(3).wait(DEADLINE)?.code(), Some(2));
    fleet.wait_for_text("node3.out", "needs a name")?;
    Ok(())
}

#[test]
fn shards_go_straight_to_the_survivors_when_most_workers_die() -> Result<()> {
    let mut fleet = Fleet::with_script(5, WORKER, "exec sleep 600")?;
    fleet.create_jobs(5, 10)?;
    let epoch_of = |shard: &serde_json::Value| shard["leader_epoch"].as_u64();
    let first = fleet
        .center_json("shards/jobs/0")
        .as_ref()
        .and_then(epoch_of);
    (1..=3).try_for_each(|node| fleet.process(node).kill())?;
    let shards = wait::until("owners that live", DEADLINE, || {
        let shards = fleet.center_json("shards")?["shards"].as_array()?.clone();
        shards
            .iter()
            .all(|shard| shard["leader"].as_u64() > Some(3))
            .then_some(shards)
    })?;
    // Each owner has an epoch of its own.
    assert_eq!(
        shards.iter().filter_map(epoch_of).max(),
        first.map(|epoch| epoch + 1)
    );
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn shards_have_one_process_while_agents_are_killed_paused_and_stopped() -> Result<()> {
        let mut fleet = Fleet::new()?;
        fleet.configure(PER_SHARD)?;
        (1..=4).try_for_each(|node| fleet.start_agent(node, &[]))?;
        fail_over(&mut fleet)
    }

    #[test]
    fn python_workers_own_shards_one_at_a_time() -> Result<()> {
        let mut fleet = Fleet::new()?;
        let (python, worker) = ("bin/python.sh", "example/python/worker.py");
        let [python, worker] = [python, worker].map(|path| binary::workspace().join(path));
        // Installs the packages, outside any deadline.
        ensure!(Command::new(&python).arg("true").status()?.success());
        for node in 1..=4 {
            let mut command = Command::new("sh");
            command
                .args(["-c", "exec \"$@\" >>work", "sh"])
                .args([python.as_os_str(), "python".as_ref(), worker.as_os_str()])
                .args(["--center", &fleet.center.endpoint()])
                .args(["--node", &node.to_string()]);
            fleet.start(node, command)?;
        }
        fail_over(&mut fleet)?;
        for node in 1..=4 {
            let printed = fleet.process(node).printed();
            ensure!(!printed.contains("Traceback"), "{printed}");
        }
        Ok(())
    }

    #[test]
    fn unreachable_center_is_shown() -> Result<()> {
        let mut fleet = Fleet::new()?;
        fleet.configure(PER_SHARD)?;
        let [port, closed] = ports::several()?;
        let listen = format!("--listen=127.0.0.1:{port}");
        fleet.start_agent(1, &[&listen, &format!("--center=127.0.0.1:{closed}")])?;
        fleet.wait_for_text("node1.out", "not registered yet")?;
        let shown = wait::until("an answer", DEADLINE, || {
            get_json(&format!("http://127.0.0.1:{port}/v1/assignments"))
        })?;
        let error = shown["error"].as_str().unwrap_or_default();
        ensure!(error.contains("the center is unavailable"), "{shown}");
        Ok(())
    }

    #[test]
    fn removed_broker_stops_its_processes_and_exits() -> Result<()> {
        let mut fleet = Fleet::new()?;
        fleet.configure(PER_SHARD)?;
        (1..=2).try_for_each(|node| fleet.start_agent(node, &[]))?;
        fleet.create_jobs(2, 1)?;
        let owner = fleet.wait_for_work(1, &[])?[0].node;
        fleet
            .ctl()
            .until_ok(&format!("node remove {owner} --force"))?;
        ensure!(fleet.process(owner).wait(DEADLINE)?.code() == Some(1));
        fleet.wait_for_text(&format!("node{owner}.out"), "the registration has ended")?;
        fleet.wait_for_work(1, &[owner])?;
        fleet.check_single_owner()
    }
}
