//! A broker that meets an empty center, the wrong cluster or an older backup loses nothing.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::rig::{DEADLINE, GROUP, Rig};

impl Rig {
    /// Starts a broker, which must exit with an error that names all of `parts`.
    fn refused(&mut self, node: u32, parts: &[&str]) -> Result<()> {
        self.brokers.start(node)?;
        let process = self.brokers.process(node)?;
        let (status, printed) = (process.wait(DEADLINE)?, process.printed());
        let has_all = parts.iter().all(|part| printed.contains(part));
        ensure!(
            !status.success() && has_all,
            "{status}, expected {parts:?}: {printed}"
        );
        Ok(())
    }

    fn text(&self, path: &str, field: &str) -> Result<String> {
        Ok(self.get(path)?[field]
            .as_str()
            .context("a text")?
            .to_owned())
    }
}

#[test]
fn a_cluster_is_deleted_when_it_is_empty_or_by_force() -> Result<()> {
    let mut rig = Rig::start(1, 3, 3, &[])?;
    rig.ctl().run("cluster create example:typo")?;
    rig.expect("node list", 2, &["--cluster"])?;
    for line in [
        "cluster health",
        "cluster balance manual",
        "doctor",
        "rebalance",
        "node list",
    ] {
        rig.ctl().run(&format!("--cluster test {line}"))?;
        rig.ctl().run(&format!("{line} --cluster test"))?;
    }
    rig.ctl().run("cluster delete typo")?;
    rig.ctl().run("broadcast send reload")?;
    rig.expect("cluster delete test", 1, &["3 brokers and 1 group"])?;
    rig.ctl().run("cluster delete test --force")?;
    ensure!(!rig.brokers.process(1)?.wait(DEADLINE)?.success());
    rig.ctl().run("cluster health --check")?;
    rig.center.kill(1)?;
    rig.center.restart(1)?;
    rig.expect("node list", 3, &["there is no cluster yet"])
        .map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn an_empty_center_and_a_wrong_cluster_are_refused() -> Result<()> {
        let mut rig = Rig::start(1, 3, 12, &[])?;
        rig.load(GROUP)?.stop()?;
        let (uuid, before) = (rig.text("", "uuid")?, rig.get("/nodes")?);
        (1..=3).try_for_each(|node| rig.brokers.kill(node))?;

        let data = rig.center.member(1)?.data();
        let aside = data.with_extension("unmounted");
        rig.center.kill(1)?;
        fs::rename(&data, &aside)?;
        rig.center.restart(1)?;
        rig.ctl().run("cluster health --check")?;
        (1..=3).try_for_each(|node| rig.refused(node, &[&uuid, "does not exist"]))?;
        rig.expect("cluster health --check", 3, &["lost its data"])?;
        rig.expect("broker list", 3, &["there is no cluster yet"])?;
        rig.ctl().run("cluster create example:test")?;
        rig.refused(1, &[&uuid, &rig.text("", "uuid")?])?;
        rig.center.kill(1)?;
        fs::remove_dir_all(&data)?;
        fs::rename(&aside, &data)?;
        rig.center.restart(1)?;

        rig.brokers.cluster = "tset".to_owned();
        rig.refused(1, &[&uuid, "example:tset does not exist"])?;
        ensure!(!rig.ctl().run("cluster list")?.contains("tset"));
        rig.brokers.cluster = "test".to_owned();
        (1..=3).try_for_each(|node| rig.brokers.start(node))?;
        rig.recovered(&before)?;
        rig.brokers.check(GROUP).map(drop)
    }

    #[test]
    fn the_directory_of_another_broker_is_refused_until_it_is_adopted() -> Result<()> {
        let mut rig = Rig::start(1, 3, 6, &[])?;
        rig.load(GROUP)?.stop()?;
        let (own, other) = (
            rig.text("/nodes/1", "directory")?,
            rig.text("/nodes/2", "directory")?,
        );
        (1..=2).try_for_each(|node| rig.brokers.stop(node, DEADLINE).map(drop))?;
        fs::remove_dir_all(rig.brokers.data(1))?;
        fs::rename(rig.brokers.data(2), rig.brokers.data(1))?;
        rig.refused(1, &[&own, &other, "belongs to broker 2"])?;
        rig.brokers.flags = vec!["--adopt".to_owned(), rig.text("", "uuid")?];
        (1..=2).try_for_each(|node| rig.brokers.start(node))?;
        rig.healthy()?;
        ensure!(rig.text("/nodes/1", "directory")? == other);
        rig.brokers.check(GROUP).map(drop)
    }

    /// After the backup a group is created, and every replica of the older group moves to brokers that were added
    /// since.
    #[test]
    fn a_center_from_an_older_backup_loses_no_record() -> Result<()> {
        let mut rig = Rig::start(1, 3, 6, &[])?;
        let uuid = rig.text("", "uuid")?;
        rig.back_up()?;
        let mut load = rig.load(GROUP)?;
        for (node, rack) in (4..).zip(["a", "b", "c"]) {
            rig.brokers.add(node, rack)?;
        }
        rig.brokers.create_group("newer", 6)?;
        for node in 1..=3 {
            rig.expect(&format!("node drain {node} --wait"), 0, &["done"])?;
            rig.printed(node, "that the center has removed")?;
        }
        load.stop()?;
        rig.load("newer")?.stop()?;
        let newer = rig.get("/groups/newer")?["id"].clone();
        rig.restore(6)?;
        rig.health("the lost group as the only problem", |health| {
            let problems = health["problems"].as_array().into_iter().flatten();
            problems.map(|problem| &problem["code"]).eq(["group_lost"]) && health["writable"] == 6
        })?;
        ensure!(rig.text("", "uuid")? == uuid);
        rig.brokers.check(GROUP)?;

        rig.printed(4, &format!("keeping 6 replicas of group id {newer}"))?;
        rig.ctl().run(&format!(
            "group create newer --shards 6 --recover-id {newer}"
        ))?;
        rig.healthy()?;
        rig.brokers.check("newer").map(drop)
    }

    #[test]
    fn a_lost_group_that_was_created_anew_fails_no_health_check() -> Result<()> {
        let mut rig = Rig::start(1, 3, 1, &[])?;
        rig.back_up()?;
        for group in ["renewed", "missing"] {
            rig.brokers.create_group(group, 1)?;
            rig.load(group)?.stop()?;
        }
        let missing = rig.get("/groups/missing")?["id"].clone();
        // The brokers that know the lost groups are away while one of them is created anew.
        (1..=3).try_for_each(|node| rig.brokers.stop(node, DEADLINE).map(drop))?;
        rig.restore_center()?;
        for (node, rack) in (4..).zip(["a", "b", "c"]) {
            rig.brokers.add(node, rack)?;
        }
        rig.ctl().until_ok("group create renewed --shards 1")?;
        (1..=3).try_for_each(|node| rig.brokers.start(node))?;
        let has_lost = |rig: &Rig, groups: &[&str]| {
            rig.health(&format!("only the loss of {groups:?}"), |health| {
                let problems = health["problems"].as_array().map_or(&[][..], Vec::as_slice);
                let mut named = problems.iter().zip(groups);
                problems.len() == groups.len()
                    && named.all(|(problem, group)| problem["message"].to_string().contains(group))
            })
        };
        has_lost(&rig, &["group missing"])?;
        let note = "note: a restore of the center has lost shards of group renewed";
        rig.expect("cluster health --check", 1, &[note])?;
        rig.ctl().until_ok("group update renewed --shards 2")?;

        // Version 0.6.0 stored no names. One new group cannot have replaced two.
        (1..=3).try_for_each(|node| rig.brokers.stop(node, DEADLINE).map(drop))?;
        for node in 1..=3 {
            fs::remove_file(rig.brokers.data(node).join("placement-identity-retention"))?;
            rig.brokers.start(node)?;
        }
        has_lost(&rig, &["group id", "group id"])?;
        rig.ctl().run(&format!(
            "group create missing --shards 1 --recover-id {missing}"
        ))?;
        let printed = rig.ctl().until_ok("cluster health --check")?;
        ensure!(printed.contains("Its name is unknown"), "{printed}");
        rig.brokers.check("missing").map(drop)
    }

    #[test]
    fn a_group_that_was_deleted_while_a_broker_was_down_is_deleted_there() -> Result<()> {
        let mut rig = Rig::start(1, 3, 6, &[])?;
        rig.load(GROUP)?.stop()?;
        rig.brokers.stop(3, DEADLINE)?;
        rig.ctl().run("group delete orders")?;
        rig.brokers.start(3)?;
        rig.printed(3, "deleted 6 replicas that the center has removed")
    }
}
