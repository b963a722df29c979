//! Data that the center does not know is neither overwritten nor dropped.

use std::fs;

use anyhow::{Result, ensure};
use harness::{Cluster, wait};

use super::fleet::{DEADLINE, Fleet, HOOKS};

/// Broker N has data while the file `rowsN` exists. No follower ever catches up.
const STORE: &str = r#"
rows=rows$PLACEMENT_NODE
case $PLACEMENT_HOOK in
    follow | drop) rm -f $rows ;;
    status) [[ ! -e $rows ]] || echo "{\"shards\": {\"logs/0\": {$(<$rows)}}}" ;;
esac"#;

#[test]
fn position_that_outlives_a_drop_is_no_data() -> Result<()> {
    let fleet = Fleet::with_script(2, HOOKS, &STORE.replace("rm -f", ":"))?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 2")?;
    fleet.wait_for_text("node1.out", "in epoch")?;
    fs::write(fleet.path("rows1"), r#""position": 1000"#)?;
    fleet.ctl().until_ok("group delete logs")?;
    fleet.wait_for_text("node1.out", "logs/0: dropped")?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 2")?;
    fleet
        .wait_for("shards/logs/0", |_| {
            fleet
                .read("node1.out")
                .rsplit("dropped")
                .next()
                .is_some_and(|it| it.contains("in epoch"))
        })
        .map(drop)
}

#[test]
fn copy_passes_over_a_broker_with_other_data() -> Result<()> {
    let fleet = Fleet::with_script(3, HOOKS, STORE)?;
    fs::write(fleet.path("rows2"), r#""has_data": true"#)?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 3 --adopt-from 1")?;
    fleet.wait_for_text("node2.out", "data that the center does not know")?;
    fleet.wait_for_text("node3.out", "logs/0: following")?;
    ensure!(fleet.path("rows2").exists());
    Ok(())
}

/// Gives a replica to broker 2, which has a position and no record of a `drop`, as an agent of version 0.2.0 leaves it.
fn with_leftover_position() -> Result<Fleet> {
    let fleet = Fleet::with_script(2, &format!("{HOOKS}max_replicas = 1"), STORE)?;
    fs::write(fleet.path("rows2"), r#""position": 1000, "epoch": 0"#)?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 2")?;
    fleet.wait_for_text("node2.out", "data that the center does not know")?;
    Ok(fleet)
}

#[test]
fn operator_can_declare_a_leftover_position_empty() -> Result<()> {
    let fleet = with_leftover_position()?;
    let mark = "data2/placement-shards/1000.empty";
    fleet.wait_for_text("node2.out", mark)?;
    fleet.touch(mark)?;
    fleet.wait_for_text("node2.out", "in epoch")
}

mod slow {
    use super::*;

    #[test]
    fn unknown_data_waits_as_leader_and_as_follower() -> Result<()> {
        let fleet = Fleet::with_script(2, HOOKS, STORE)?;
        for node in 1..=2 {
            fs::write(fleet.path(format!("rows{node}")), r#""position": 1000"#)?;
        }
        fleet
            .ctl()
            .until_ok("group create logs --shards 1 --replicas 2")?;
        for node in 1..=2 {
            fleet.wait_for_text(&format!("node{node}.out"), &format!("--adopt-from {node}"))?;
        }
        fleet.wait_for_state("logs/0", "failing", "data that the center does not know")?;
        fleet.ctl().until_ok("group delete logs")?;
        fleet
            .ctl()
            .until_ok("group create logs --shards 1 --replicas 2 --adopt-from 2")?;
        fleet.wait_for_text("node2.out", "logs/0: leading")?;
        fleet.wait_for("intents", |it| {
            it["intents"][0]["reason"]
                .to_string()
                .contains("failing on broker 1")
        })?;
        ensure!(fleet.path("rows2").exists());
        fs::remove_file(fleet.path("rows1"))?;
        fleet.wait_for_text("node1.out", "logs/0: following")
    }

    #[test]
    fn adopted_data_survives_the_death_of_its_broker_and_the_deletion_of_its_group() -> Result<()> {
        let mut fleet = Fleet::with_script(2, &format!("{HOOKS}durable = true"), STORE)?;
        fs::write(fleet.path("rows2"), r#""has_data": true"#)?;
        fleet
            .ctl()
            .until_ok("group create logs --shards 1 --replicas 2 --adopt-from 2")?;
        fleet.wait_for_text("node1.out", "logs/0: following")?;
        fleet.wait_for_text("node2.out", "logs/0: leading")?;
        fleet.process(2).kill()?;
        fleet.wait_for("shards/logs/0", |it| it["leader"].is_null())?;
        fleet.start_agent(2, &["--address=127.0.0.1:2"])?;
        ensure!(fleet.wait_for_state("logs/0", "ready", "")? == 2);
        fleet.ctl().until_ok("group delete logs")?;
        fleet.wait_for_text("node2.out", "not dropped")?;
        ensure!(fleet.path("rows2").exists());
        Ok(())
    }

    #[test]
    fn data_that_was_restored_while_the_agent_was_down_is_not_dropped() -> Result<()> {
        let mut fleet = Fleet::with_script(1, HOOKS, STORE)?;
        fleet
            .ctl()
            .until_ok("group create logs --shards 1 --replicas 1")?;
        fleet.wait_for_text("node1.out", "logs/0: leading")?;
        fleet.process(1).kill()?;
        fleet.ctl().until_ok("group delete logs")?;
        fs::write(fleet.path("rows1"), r#""has_data": true"#)?;
        fleet.start_agent(1, &["--address=127.0.0.1:1"])?;
        fleet.wait_for_text("node1.out", "not dropped")?;
        ensure!(fleet.path("rows1").exists());
        Ok(())
    }

    #[test]
    fn center_that_lost_its_data_under_an_agent_is_unhealthy_through_every_member() -> Result<()> {
        let mut fleet = Fleet::under(Cluster::three()?)?;
        fleet.configure(r#"program = { command = ["sleep", "600"], per_shard = true }"#)?;
        let only_member = fleet.center.member(1)?.endpoint();
        fleet.start_agent(1, &["--center", &only_member])?;
        fleet.wait_serving(1)?;
        for id in fleet.center.ids() {
            fleet.center.kill(id)?;
            fs::remove_dir_all(fleet.center.member(id)?.data())?;
        }
        for id in fleet.center.ids() {
            fleet.center.respawn(id)?;
        }
        for id in fleet.center.ids() {
            let member = fleet.center.member(id)?;
            let mut check = member.ctl().command("cluster health --check")?;
            wait::until("exit code 3 of the check", DEADLINE, || {
                (check.output().ok()?.status.code() == Some(3)).then_some(())
            })?;
        }
        Ok(())
    }
}
