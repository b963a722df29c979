//! The rows of "What holds" in docs/reference/agent.md, including those that do not hold. The others are in `hooks` and
//! `center`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use harness::process::Signal;
use harness::wait;

use super::fleet::{DEADLINE, Fleet, HOOKS, WORKER, parent, signal};

/// The work is done by a daemon: an orphan in a session of its own, which ignores SIGTERM.
const DAEMON: &str = r#"
if [[ $1 == daemon ]]; then trap '' TERM; echo $$ >daemon$PLACEMENT_NODE; work; exit; fi
setsid --fork ./run.sh daemon
echo $$ >program$PLACEMENT_NODE
exec sleep 300
"#;

/// Returns the owner, and the pid of its guard.
fn start() -> Result<(Fleet, u32, u32)> {
    let fleet = Fleet::with_script(2, WORKER, DAEMON)?;
    fleet.create_jobs(2, 1)?;
    let owner = fleet.wait_for_work(1, &[])?[0].node;
    let guard = parent(fleet.pid(&format!("program{owner}"))?).context("a guard")?;
    Ok((fleet, owner, guard))
}

fn has_one_owner_after(event: impl FnOnce(&mut Fleet, u32, u32) -> Result<()>) -> Result<()> {
    let (mut fleet, owner, guard) = start()?;
    event(&mut fleet, owner, guard)?;
    fleet.wait_for_work(1, &[owner])?;
    fleet.check_single_owner()
}

fn drain(fleet: &Fleet, node: u32) -> Result<()> {
    fleet
        .ctl()
        .until_ok(&format!("node drain {node}"))
        .map(drop)
}

fn wait_gone(pid: u32) -> Result<()> {
    wait::until("the end of a process", DEADLINE, || {
        parent(pid).is_none().then_some(())
    })
}

#[test]
fn paused_program_is_killed_before_its_successor_starts() -> Result<()> {
    let (fleet, owner) = super::hooks::start(2)?;
    let program = fleet.pid(&format!("data{owner}/pid"))?;
    signal("STOP", program)?;
    fs::write(fleet.path(format!("data{owner}/fault.status")), "hang")?;
    fleet.wait_for_work(1, &[owner])?;
    ensure!(parent(program).is_none());
    Ok(())
}

#[test]
fn only_the_first_process_dies_with_both_agent_and_guard() -> Result<()> {
    let (mut fleet, owner, guard) = start()?;
    fleet.process(owner).signal(Signal::Pause)?;
    signal("KILL", guard)?;
    fleet.process(owner).kill()?;
    wait_gone(fleet.pid(&format!("program{owner}"))?)?;
    signal("KILL", fleet.pid(&format!("daemon{owner}"))?)
}

/// The worker takes three seconds to clean up after SIGTERM.
fn cleans_up_under(settings: &str, command: &str) -> Result<Fleet> {
    let configuration = format!(
        "{settings}\ntiming.stop_ms = 60000\nprogram = {{ command = {command}, per_shard = true }}"
    );
    let mut fleet = Fleet::with_script(
        1,
        &configuration,
        "trap 'sleep 3; id -un >clean; exit' TERM; work",
    )?;
    fs::set_permissions(fleet.path(""), PermissionsExt::from_mode(0o777))?;
    fleet.create_jobs(1, 1)?;
    fleet.wait_for_work(1, &[])?;
    fleet.process(1).signal(Signal::Terminate)?;
    ensure!(fleet.process(1).wait(DEADLINE)?.success());
    ensure!(fleet.path("clean").exists(), "{command}: {}", fleet.logs());
    Ok(fleet)
}

mod slow {
    use super::*;

    #[test]
    fn drain_stops_a_daemon() -> Result<()> {
        has_one_owner_after(|fleet, owner, _| drain(fleet, owner))
    }

    #[test]
    fn killed_agent_leaves_no_daemon() -> Result<()> {
        has_one_owner_after(|fleet, owner, _| fleet.process(owner).kill())
    }

    #[test]
    fn paused_agent_leaves_no_daemon() -> Result<()> {
        has_one_owner_after(|fleet, owner, _| fleet.process(owner).signal(Signal::Pause))
    }

    #[test]
    fn killed_guard_leaves_no_daemon() -> Result<()> {
        has_one_owner_after(|fleet, owner, guard| signal("KILL", guard).and(drain(fleet, owner)))
    }

    #[test]
    fn paused_guard_leaves_no_daemon() -> Result<()> {
        has_one_owner_after(|fleet, owner, guard| signal("STOP", guard).and(drain(fleet, owner)))
    }

    #[test]
    fn program_runs_while_agent_and_guard_are_paused_and_ends_when_the_guard_resumes() -> Result<()>
    {
        let (mut fleet, owner, guard) = start()?;
        fleet.process(owner).signal(Signal::Pause)?;
        signal("STOP", guard)?;
        let new = fleet.wait_for_work(1, &[owner])?[0].epoch;
        ensure!(fleet.wait_for_work(1, &[3 - owner])?[0].epoch < new);
        signal("CONT", guard)?;
        wait_gone(fleet.pid(&format!("daemon{owner}"))?)
    }

    #[test]
    fn daemon_of_a_lead_hook_runs_until_the_shard_is_stopped() -> Result<()> {
        let script = r#"
        [[ $1 == daemon ]] && work && exit
        [[ $PLACEMENT_HOOK != lead ]] || { setsid --fork ./run.sh daemon; sleep 1; }"#;
        let fleet = Fleet::with_script(2, HOOKS, script)?;
        fleet.create_jobs(2, 1)?;
        let owner = fleet.wait_for_work(1, &[])?[0].node;
        fleet.wait_for_text(&format!("node{owner}.out"), "leading")?;
        fleet.wait_for_work(1, &[])?;
        drain(&fleet, owner)?;
        fleet.wait_for_work(1, &[owner])?;
        fleet.check_single_owner()
    }

    #[test]
    fn shard_that_leads_after_its_stop_is_stopped_again() -> Result<()> {
        let script = r#"
        case $PLACEMENT_HOOK in
            stop) rm -f late ;;
            status) [[ ! -e late ]] || echo '{"shards": {"jobs/0": {"leading": true}}}' ;;
        esac"#;
        let mut fleet = Fleet::with_script(1, &HOOKS.replace("program.command", "#"), script)?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_text("node1.out", "leading")?;
        fleet.center.process().signal(Signal::Pause)?;
        fleet.wait_for_text("node1.out", "jobs/0: stopped")?;
        fleet.touch("late")?;
        wait::until("another stop", DEADLINE, || {
            (!fleet.path("late").exists()).then_some(())
        })
    }

    #[test]
    fn wrapper_does_not_cost_its_child_the_grace_period() -> Result<()> {
        cleans_up_under("", r#"["sh", "-c", "timeout 100 ./run.sh; true"]"#).map(drop)
    }

    #[test]
    #[ignore = "needs root"]
    fn program_runs_as_another_user() -> Result<()> {
        for (settings, command) in [
            ("user = \"nobody\"", r#"["./run.sh"]"#),
            ("", r#"["su", "nobody", "-s", "/bin/sh", "-c", "./run.sh"]"#),
        ] {
            ensure!(cleans_up_under(settings, command)?.read("clean") == "nobody\n");
        }
        Ok(())
    }

    #[test]
    fn sighup_is_ignored() -> Result<()> {
        let (mut fleet, owner, _) = start()?;
        signal("HUP", fleet.process(owner).pid())?;
        fleet.process(owner).signal(Signal::Terminate)?;
        ensure!(fleet.process(owner).wait(DEADLINE)?.success());
        Ok(())
    }
}
