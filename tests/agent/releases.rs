//! Jobs that fail after a while, and the rolling restarts that bring them in, with the default settings.

use anyhow::{Result, ensure};
use harness::process::Signal;
use serde_json::{Value, json};

use super::fleet::{Fleet, WORKER, items};

fn has_problem(health: &Value, code: &str, text: &str) -> bool {
    items(&health["problems"])
        .iter()
        .any(|problem| problem["code"] == code && problem.to_string().contains(text))
}

/// Rolls out a release that crashes where `condition` holds, and returns the number of jobs that have run it.
fn roll_out_crash(condition: &str) -> Result<usize> {
    let script = format!(
        "if [[ -e new && {condition} ]]; then touch hit$PLACEMENT_NUMBER; sleep 5; exit 3; fi; exec sleep 600"
    );
    let fleet = Fleet::with_script(4, WORKER, &script)?;
    fleet.create_jobs(4, 8)?;
    fleet.wait_for("health", |health| health["writable"] == 8)?;
    fleet.touch("new")?;
    let output = fleet.ctl().command("restart start --wait")?.output()?;
    ensure!(output.status.code() == Some(1), "{output:?}");
    let listed = fleet.ctl().until_ok("restart list")?;
    ensure!(
        listed.contains("blocked")
            && listed.contains("has failed")
            && listed.contains("the program"),
        "{listed}"
    );
    fleet.wait_for("restarts", |all| {
        all["restarts"][0]["waiting"] == json!([2, 3, 4])
    })?;
    let health = fleet.wait_for("health", |health| {
        has_problem(health, "blocked", "previous version")
    })?;
    ensure!(!has_problem(&health, "suspect", ""), "{health}");
    Ok((0..8)
        .filter(|number| fleet.path(format!("hit{number}")).exists())
        .count())
}

mod slow {
    use super::*;

    #[test]
    fn bad_release_on_every_disk_reaches_only_the_jobs_of_the_first_worker() -> Result<()> {
        assert_eq!(roll_out_crash("-e new")?, 2);
        Ok(())
    }

    #[test]
    fn bad_release_on_the_restarted_worker_reaches_only_the_canary() -> Result<()> {
        assert_eq!(roll_out_crash("$PLACEMENT_NODE = 1")?, 1);
        Ok(())
    }

    #[test]
    fn restart_goes_on_after_a_worker_is_scaled_in_during_its_turn() -> Result<()> {
        let mut fleet = Fleet::with_script(
            0,
            WORKER,
            "trap 'await released; exit' TERM; while sleep 0.5 || true; do :; done",
        )?;
        let mut workers = Vec::new();
        for number in 1..=3 {
            fleet.start_worker(number, &[])?;
            workers = fleet.wait_for_exactly(number as usize)?;
        }
        fleet.create_jobs(3, 3)?;
        fleet.wait_for("health", |health| health["writable"] == 3)?;
        fleet.ctl().until_ok("restart start")?;
        fleet.wait_for_text("node1.out", "handing over")?;
        fleet.process(1).signal(Signal::Terminate)?;
        fleet.touch("released")?;
        fleet
            .wait_for("restarts", |all| all["restarts"][0]["node"] == workers[1])
            .map(drop)
    }

    #[test]
    fn job_that_exits_after_every_long_run_is_counted_and_reported() -> Result<()> {
        let fleet = Fleet::with_script(1, WORKER, "sleep 31; exit 3")?;
        fleet.create_jobs(1, 1)?;
        for count in 1..=3 {
            fleet.wait_for("shards/jobs/0", |shard| {
                shard["restarts"] == count && shard["state"] == "ready"
            })?;
        }
        fleet.wait_for("health", |health| {
            has_problem(
                health,
                "restarting",
                "jobs/0 has failed 3 times in a row, last on broker 1",
            )
        })?;
        ensure!(fleet.ctl().until_ok("shard list")?.contains("RESTARTS"));
        Ok(())
    }

    #[test]
    fn stopping_a_worker_whose_release_has_failed_does_not_pass_for_scaling_in() -> Result<()> {
        let mut fleet = Fleet::with_script(
            0,
            WORKER,
            "[[ -e new$PLACEMENT_NODE ]] && exit 3; exec sleep 600",
        )?;
        let mut first = 0;
        for number in 1..=3 {
            fleet.start_worker(number, &[])?;
            first = fleet.wait_for_exactly(number as usize)?[0];
        }
        fleet.create_jobs(3, 3)?;
        fleet.wait_for("health", |health| health["writable"] == 3)?;
        fleet.touch(&format!("new{first}"))?;
        fleet.ctl().until_ok("restart start")?;
        fleet.wait_for("restarts", |all| {
            all["restarts"][0]["blocked_by"]
                .to_string()
                .contains("has failed")
        })?;
        fleet.process(1).signal(Signal::Terminate)?;
        fleet.wait_for_exactly(2)?;
        super::super::fleet::outlast("the time in which the restart would go on", 40);
        let all = fleet.wait_for("restarts", |_| true)?;
        ensure!(all["restarts"][0]["node"] == first, "{all}");
        Ok(())
    }

    #[test]
    fn balancing_that_a_stopped_restart_has_paused_is_shown() -> Result<()> {
        let fleet = Fleet::with_script(3, WORKER, "[[ -e new ]] && exit 3; exec sleep 600")?;
        fleet.create_jobs(3, 3)?;
        fleet.wait_for("health", |health| health["writable"] == 3)?;
        fleet.touch("new")?;
        fleet.ctl().until_ok("restart start")?;
        let all = fleet.wait_for("restarts", |all| {
            all["restarts"][0]["blocked_by"]
                .to_string()
                .contains("has failed")
        })?;
        let is_paused = |health: &Value| {
            health["intents"]
                .to_string()
                .contains("balancing is paused")
        };
        ensure!(!is_paused(&fleet.wait_for("health", |_| true)?));
        fleet
            .ctl()
            .until_ok(&format!("restart stop {}", all["restarts"][0]["id"]))?;
        let health = fleet.wait_for("health", is_paused)?;
        ensure!(!has_problem(&health, "blocked", "balancing"), "{health}");
        fleet.ctl().until_ok("group delete jobs")?;
        fleet
            .wait_for("health", |health| !is_paused(health))
            .map(drop)
    }
}
