//! An assignment group that is deleted and created again, while the old owners take long to stop.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::process::Signal;
use harness::{Kind, Options, Server};

use super::fleet::{Fleet, WORKER, outlast};

const SHARDS: usize = 6;
/// Goes on working after SIGTERM, until the file `may-stop` exists.
const SLOW_STOP: &str = "trap '' TERM; work & trap 'await may-stop; kill -9 $!; exit' TERM; wait";

/// Deletes `jobs`, which broker 1 runs, and creates it again for broker 2.
fn recreated() -> Result<Fleet> {
    // The end of a lease would kill the old jobs, so it must outlast a restart of the center on a busy machine.
    let options = Options {
        config: "[placement]\nlease_ms = 20000".to_owned(),
        ..Options::default()
    };
    let mut fleet = Fleet::under(Server::start(Kind::Center, options)?)?;
    fleet.write_script(SLOW_STOP)?;
    fleet.configure(&format!("{WORKER}timing.stop_ms = \"2m\"\n"))?;
    fleet.start_agent(1, &[])?;
    fleet.wait_serving(1)?;
    fleet.create_jobs(1, SHARDS)?;
    fleet.wait_for_work(SHARDS, &[])?;
    fleet.ctl().run("cluster balance manual")?;
    fleet.start_agent(2, &[])?;
    fleet.wait_serving(2)?;
    let ctl = fleet.ctl();
    ctl.run("broker cordon 1")?;
    ctl.run("group delete jobs")?;
    let (code, printed) =
        ctl.outcome("group create jobs --mode assignment --shards 1 --strictness strict")?;
    ensure!(
        code != 0 && printed.contains("may still run"),
        "a job starts at once: {printed}"
    );
    ctl.run(&format!(
        "group create jobs --mode assignment --shards {SHARDS}"
    ))?;
    Ok(fleet)
}

fn check_waiting(fleet: &Fleet) -> Result<()> {
    let log = fleet.read("node2.out");
    ensure!(!log.contains("jobs/"), "a job runs twice at once: {log}");
    Ok(())
}

#[test]
fn new_jobs_wait_until_the_old_owner_has_stopped() -> Result<()> {
    let fleet = recreated()?;
    let ctl = fleet.ctl();
    ctl.run("group create other --mode assignment --shards 1")?;
    fleet.wait_for_state("other/0", "ready", "")?;
    check_waiting(&fleet)?;
    let health = ctl.run("cluster health")?;
    ensure!(health.contains("the deleted group of that name"), health);
    ensure!(!health.contains("start more workers"), health);

    fleet.touch("may-stop")?;
    let steps = fleet.wait_for_work(SHARDS + 1, &[1])?;
    ensure!(BTreeSet::from_iter(steps.iter().map(|step| step.node)) == [2].into());
    let shown = ctl.run("group show jobs")?;
    ensure!(!shown.contains("placement."), shown);
    fleet.check_single_owner()
}

mod slow {
    use super::*;

    #[test]
    fn wait_outlasts_the_center_and_ends_with_a_fence() -> Result<()> {
        let mut fleet = recreated()?;
        fleet.center.kill()?;
        fleet.center.restart()?;
        outlast("the first passes of the new term", 1);
        check_waiting(&fleet)?;
        fleet.process(1).signal(Signal::Kill)?;
        fleet.wait_for_work(SHARDS, &[1])?;
        fleet.check_single_owner()
    }
}
