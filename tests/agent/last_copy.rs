//! A program whose data a kill would delete.

use std::fs;

use anyhow::{Result, ensure};
use harness::process::Signal;
use harness::wait;

use super::fleet::{DEADLINE, Fleet, HOOKS, QUICK_FAILURE, outlast, parent};

/// A hook fails on broker N while the file `fail.HOOKN` exists, and its status is the file `statusN`.
const SCRIPT: &str = r#"
[[ $PLACEMENT_HOOK ]] || { echo $$ >pid$PLACEMENT_NODE; trap 'sleep 1; echo saved >exit; exit' TERM; await never; exit; }
[[ ! -e fail.$PLACEMENT_HOOK$PLACEMENT_NODE ]] || { echo out of memory; exit 1; }
[[ $PLACEMENT_HOOK != status || ! -e status$PLACEMENT_NODE ]] || cat status$PLACEMENT_NODE"#;

/// Returns the leader of `logs/0`, and the pid of its program.
fn start(replicas: u32) -> Result<(Fleet, u32, u32)> {
    start_with(replicas, "")
}

fn start_with(replicas: u32, timing: &str) -> Result<(Fleet, u32, u32)> {
    let hooks = HOOKS.replace(r#""sleep", "1800""#, r#""./run.sh""#);
    let fleet = Fleet::with_script(
        replicas,
        &format!("{hooks}{timing}timing.lag_ms = 2000"),
        SCRIPT,
    )?;
    fleet.ctl().until_ok("cluster balance manual")?;
    fleet.ctl().until_ok(&format!(
        "group create logs --shards 1 --replicas {replicas}"
    ))?;
    let leader = fleet.wait_for_state("logs/0", "ready", "")?;
    let program = fleet.pid(&format!("pid{leader}"))?;
    Ok((fleet, leader, program))
}

fn is_frozen(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat"))
        .is_ok_and(|stat| stat.to_lowercase().contains(") t "))
}

#[test]
fn nothing_is_adopted_from_a_program_that_reports_no_data() -> Result<()> {
    let fleet = Fleet::with_script(2, HOOKS, SCRIPT)?;
    let status = |has_data| format!(r#"{{"shards": {{"logs/0": {{"has_data": {has_data}}}}}}}"#);
    fs::write(fleet.path("status1"), status(false))?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 2 --adopt-from 1")?;
    fleet.wait_for_state("logs/0", "failing", "its program reports none")?;
    ensure!(!fleet.logs().contains("leading"));
    fs::write(fleet.path("status1"), status(true))?;
    fleet.wait_for_text("node1.out", "logs/0: leading")
}

/// Returns the leader of `logs/0`. After SIGTERM, each program runs `on_signal`.
fn start_slow(replicas: u32, on_signal: &str) -> Result<(Fleet, u32)> {
    let hooks = HOOKS.replace(r#""sleep", "1800""#, r#""./run.sh""#);
    let script = SCRIPT.replace("sleep 1;", on_signal);
    let fleet = Fleet::with_script(
        replicas,
        &format!("{hooks}timing.shutdown_ms = 3000"),
        &script,
    )?;
    fleet.ctl().until_ok(&format!(
        "group create logs --shards 1 --replicas {replicas}"
    ))?;
    let leader = fleet.wait_for_state("logs/0", "ready", "")?;
    Ok((fleet, leader))
}

/// Takes longer than `shutdown_ms`, and than a lease.
const SLOW_SAVE: &str = "sleep 7 3>$PLACEMENT_DATA/snapshot;";

mod slow {
    use super::*;

    #[test]
    fn it_is_frozen_without_a_lease_and_goes_on_when_it_is_chosen_again() -> Result<()> {
        let (mut fleet, leader, program) = start(1)?;
        fleet.process(leader).signal(Signal::Pause)?;
        fleet.wait_for("shards/logs/0", |shard| shard["leader"].is_null())?;
        ensure!(parent(program).is_some(), "it was killed");
        wait::until("the freeze", DEADLINE, || is_frozen(program).then_some(()))?;
        fleet.process(leader).signal(Signal::Resume)?;
        fleet.wait_for_state("logs/0", "ready", "")?;
        wait::until("the thaw", DEADLINE, || (!is_frozen(program)).then_some(()))?;

        fleet.process(leader).kill()?;
        fleet.wait_for_text("exit", "saved")
    }

    #[test]
    fn it_is_killed_only_after_a_successor_has_led() -> Result<()> {
        let (fleet, leader, program) = start(3)?;
        for hook in ["stop", "status"] {
            fleet.touch(&format!("fail.{hook}{leader}"))?;
        }
        fleet.wait_for("shards/logs/0", |shard| {
            shard["leader"].is_u64() && shard["leader"] != leader && shard["isr"][2].is_null()
        })?;
        ensure!(is_frozen(program), "{}", fleet.logs());
        wait::until("the kill", DEADLINE, || {
            parent(program).is_none().then_some(())
        })
    }

    #[test]
    fn status_that_fails_on_every_replica_moves_nothing() -> Result<()> {
        let (fleet, leader, program) = start_with(2, QUICK_FAILURE)?;
        for node in [3 - leader, leader] {
            fleet.touch(&format!("fail.status{node}"))?;
        }
        outlast("the time after which a failing program is killed", 6);
        ensure!(parent(program).is_some(), "it was killed");
        ensure!(fleet.wait_for_state("logs/0", "failing", "out of memory")? == leader);
        ensure!(!fleet.logs().contains("stopped"), "{}", fleet.logs());
        Ok(())
    }

    #[test]
    fn leader_outlasts_a_repeated_lead_hook_that_fails() -> Result<()> {
        let (mut fleet, leader, program) = start_with(3, QUICK_FAILURE)?;
        fleet.touch(&format!("fail.lead{leader}"))?;
        fleet.process(leader % 3 + 1).signal(Signal::Terminate)?;
        outlast("the time after which a failing program is killed", 6);
        ensure!(parent(program).is_some(), "it was killed");
        ensure!(fleet.wait_for_state("logs/0", "failing", "out of memory")? == leader);
        fs::remove_file(fleet.path(format!("fail.lead{leader}")))?;
        ensure!(fleet.wait_for_state("logs/0", "ready", "")? == leader);
        Ok(())
    }

    #[test]
    fn program_is_waited_for_only_while_it_saves() -> Result<()> {
        for (on_signal, is_saved) in [(SLOW_SAVE, true), ("await never;", false)] {
            let (mut fleet, leader) = start_slow(2, on_signal)?;
            let follower = fleet.process(3 - leader);
            follower.signal(Signal::Terminate)?;
            follower.wait(DEADLINE)?;
            ensure!(fleet.path("exit").exists() == is_saved, "{}", fleet.logs());
        }
        Ok(())
    }

    #[test]
    fn leader_of_a_killed_agent_outlasts_the_lease_only_if_it_steps_down() -> Result<()> {
        for steps_down in [true, false] {
            let (mut fleet, leader) = start_slow(1, SLOW_SAVE)?;
            let program = fleet.pid("pid1")?;
            if !steps_down {
                fleet.touch("fail.stop1")?;
            }
            fleet.process(leader).kill()?;
            wait::until("the exit", DEADLINE, || {
                parent(program).is_none().then_some(())
            })?;
            ensure!(
                fleet.path("exit").exists() == steps_down,
                "{}",
                fleet.logs()
            );
        }
        Ok(())
    }

    /// Only an agent with debug assertions can be made to panic.
    #[cfg(debug_assertions)]
    #[test]
    fn panic_in_the_agent_keeps_the_program() -> Result<()> {
        let hooks = HOOKS.replace(r#""sleep", "1800""#, r#""./run.sh""#);
        let mut fleet = Fleet::with_script(0, &hooks, SCRIPT)?;
        let mut agent = std::process::Command::new(harness::binary::placement_agent()?);
        agent.args(["--node=1", "--data=data1", "--address=127.0.0.1:1"]);
        agent.env("PLACEMENT_TEST_PANIC_FILE", "panic");
        fleet.start(1, agent)?;
        fleet
            .ctl()
            .until_ok("group create logs --shards 1 --replicas 1")?;
        fleet.wait_for_state("logs/0", "ready", "")?;
        let program = fleet.pid("pid1")?;
        fleet.touch("panic")?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_text("node1.out", "internal error")?;
        fleet.wait_for_state("jobs/0", "ready", "")?;
        ensure!(
            parent(program).is_some() && !is_frozen(program),
            "{}",
            fleet.logs()
        );
        Ok(())
    }
}
