//! Data that the center does not know is neither overwritten nor dropped.

use std::fs;

use anyhow::{Result, ensure};

use super::fleet::{Fleet, HOOKS};

/// Broker N has data while the file `rowsN` exists. No follower ever catches up.
const STORE: &str = r#"
rows=rows$PLACEMENT_NODE
case $PLACEMENT_HOOK in
    follow | drop) rm -f $rows ;;
    status) [[ ! -e $rows ]] || echo "{\"shards\": {\"logs/0\": {$(<$rows)}}}" ;;
esac"#;

#[test]
fn unknown_data_waits_as_leader_and_as_follower() -> Result<()> {
    let fleet = Fleet::with_script(2, HOOKS, STORE)?;
    for node in 1..=2 {
        fs::write(fleet.path(format!("rows{node}")), r#""position": 1000"#)?;
    }
    fleet.ctl("group create logs --shards 1 --replicas 2")?;
    for node in 1..=2 {
        fleet.wait_for_text(&format!("node{node}.out"), &format!("--adopt-from {node}"))?;
    }
    fleet.wait_for_state("logs/0", "failing", "data that the center does not know")?;
    fleet.ctl("group delete logs")?;
    fleet.ctl("group create logs --shards 1 --replicas 2 --adopt-from 2")?;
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
    fleet.ctl("group create logs --shards 1 --replicas 2 --adopt-from 2")?;
    fleet.wait_for_text("node1.out", "logs/0: following")?;
    fleet.wait_for_text("node2.out", "logs/0: leading")?;
    fleet.process(2).kill()?;
    fleet.wait_for("shards/logs/0", |it| it["leader"].is_null())?;
    fleet.start_agent(2, &["--address=127.0.0.1:2"])?;
    ensure!(fleet.wait_for_state("logs/0", "ready", "")? == 2);
    fleet.ctl("group delete logs")?;
    fleet.wait_for_text("node2.out", "not dropped")?;
    ensure!(fleet.path("rows2").exists());
    Ok(())
}

#[test]
fn data_that_was_restored_while_the_agent_was_down_is_not_dropped() -> Result<()> {
    let mut fleet = Fleet::with_script(1, HOOKS, STORE)?;
    fleet.ctl("group create logs --shards 1 --replicas 1")?;
    fleet.wait_for_text("node1.out", "logs/0: leading")?;
    fleet.process(1).kill()?;
    fleet.ctl("group delete logs")?;
    fs::write(fleet.path("rows1"), r#""has_data": true"#)?;
    fleet.start_agent(1, &["--address=127.0.0.1:1"])?;
    fleet.wait_for_text("node1.out", "not dropped")?;
    ensure!(fleet.path("rows1").exists());
    Ok(())
}

/// As the Redis example of version 0.2.0 does.
#[test]
fn position_that_outlives_a_drop_is_no_data() -> Result<()> {
    let fleet = Fleet::with_script(2, HOOKS, &STORE.replace("rm -f", ":"))?;
    fleet.ctl("group create logs --shards 1 --replicas 2")?;
    fleet.wait_for_text("node1.out", "in epoch")?;
    fs::write(fleet.path("rows1"), r#""position": 1000"#)?;
    fleet.ctl("group delete logs")?;
    fleet.wait_for_text("node1.out", "logs/0: dropped")?;
    fleet.ctl("group create logs --shards 1 --replicas 2")?;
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
    fleet.ctl("group create logs --shards 1 --replicas 3 --adopt-from 1")?;
    fleet.wait_for_text("node2.out", "data that the center does not know")?;
    fleet.wait_for_text("node3.out", "logs/0: following")?;
    ensure!(fleet.path("rows2").exists());
    Ok(())
}
