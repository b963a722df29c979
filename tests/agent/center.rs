//! Trouble at the center.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::cluster::Plan;
use harness::process::Signal;

use super::fleet::{DEADLINE, Fleet, WORKER, outlast};
use super::workers::PER_SHARD;

/// Three members, and agents with one shard each. The first agent is connected to the first follower.
pub fn start(config: &str, agents: u32) -> Result<Fleet<Cluster>> {
    let plan = Plan {
        config: config.to_owned(),
        with_network: true,
        ..Plan::default()
    };
    let mut fleet = Fleet::under(Cluster::start(plan)?)?;
    fleet.configure(PER_SHARD)?;
    let [first, second] = followers(&fleet.center)?[..] else {
        unreachable!("there are three members")
    };
    let members = format!(
        "--center={},{}",
        fleet.center.url(first)?,
        fleet.center.url(second)?
    );
    fleet.center.kill(second)?;
    fleet.start_agent(1, &[&members])?;
    fleet.wait_for_text("node1.out", "registered as")?;
    fleet.center.restart(second)?;
    (2..=agents).try_for_each(|node| fleet.start_agent(node, &[]))?;
    fleet.wait_serving(agents as usize)?;
    fleet.ctl().until_ok(&format!(
        "group create jobs --mode assignment --shards {agents}"
    ))?;
    fleet.wait_for_work(agents as usize, &[])?;
    Ok(fleet)
}

fn followers(center: &Cluster) -> Result<Vec<u64>> {
    Ok(center.others(center.leader(DEADLINE)?))
}

pub fn check_undisturbed(logs: &str) -> Result<()> {
    ensure!(
        !logs.contains(": stopped") && !logs.contains("killed"),
        "{logs}"
    );
    Ok(())
}

#[test]
fn http_port_is_named_as_the_cause() -> Result<()> {
    let mut fleet = Fleet::new()?;
    fleet.configure(PER_SHARD)?;
    fleet.start_agent(1, &[&format!("--center={}", fleet.center.http_endpoint())])?;
    fleet.wait_for_text("node1.out", "its HTTP port")
}

mod slow {
    use super::*;

    /// With heartbeats this rare, the lease is lost if one of them waits for a whole interval.
    #[test]
    fn member_that_hangs_costs_no_lease() -> Result<()> {
        let mut fleet = start("[placement]\nlease_ms = 7000\nheartbeat_ms = 3500", 1)?;
        outlast("the early heartbeat that confirms the new shard", 1);
        fleet.center.pause(followers(&fleet.center)?[0])?;
        outlast("the lease", 9);
        check_undisturbed(&fleet.logs())
    }

    #[test]
    fn roles_are_kept_without_a_center_but_not_by_a_paused_agent() -> Result<()> {
        let mut fleet = Fleet::with_script(2, &format!("keep_roles = true\n{WORKER}"), "work")?;
        fleet.create_jobs(2, 1)?;
        let before = fleet.wait_for_work(1, &[])?.remove(0);
        fleet.center.process().signal(Signal::Pause)?;
        outlast("two leases without a center", 8);
        fleet.wait_for_work(1, &[])?;
        fleet.center.process().signal(Signal::Resume)?;
        outlast("the first lease of the resumed center", 5);
        ensure!(fleet.wait_for_work(1, &[])?[0].epoch == before.epoch);
        check_undisturbed(&fleet.logs())?;

        fleet.process(before.node).signal(Signal::Pause)?;
        fleet.wait_for_text(&format!("node{}.out", 3 - before.node), "leading")?;
        fleet.process(before.node).signal(Signal::Resume)?;
        fleet.wait_for_text(&format!("node{}.out", before.node), "killed")
    }
}
