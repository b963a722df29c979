//! A center with brokers and one group, and the ways to look at them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Ctl;
use harness::cluster::Plan;
use harness::{Brokers, Cluster, wait};
use serde_json::Value;

/// Longest that anything may take on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);
pub const GROUP: &str = "orders";

pub struct Rig {
    // Before the center: brokers go first.
    pub brokers: Brokers,
    pub center: Cluster,
}

impl Rig {
    /// Brokers 1 to `brokers` in three racks. A freeze of repairs lasts for the whole test.
    pub fn start(members: u64, brokers: u32, shards: u32, flags: &[&str]) -> Result<Rig> {
        Rig::with_config("", members, brokers, shards, flags)
    }

    /// `config` has further tables for the members.
    pub fn with_config(
        config: &str,
        members: u64,
        brokers: u32,
        shards: u32,
        flags: &[&str],
    ) -> Result<Rig> {
        let center = Cluster::start(Plan {
            size: members,
            config: format!(
                "[placement]\nfence_window_ms = 3600000\nunclean_wait_ms = 8000\n{config}"
            ),
            ..Plan::default()
        })?;
        let mut rig = Rig {
            brokers: Brokers::under(&center)?,
            center,
        };
        rig.brokers.flags = flags.iter().map(ToString::to_string).collect();
        for (node, rack) in (1..=brokers).zip(["a", "b", "c"].into_iter().cycle()) {
            rig.brokers.add(node, rack)?;
        }
        rig.brokers.create_group(GROUP, shards)?;
        rig.healthy()?;
        Ok(rig)
    }

    /// Runs `placement-ctl`, which must exit with `code` and print all of `parts`.
    pub fn expect(&self, line: &str, code: i32, parts: &[&str]) -> Result<String> {
        let (exited, printed) = self.ctl().outcome(line)?;
        let has_all = parts.iter().all(|part| printed.contains(part));
        ensure!(
            exited == code && has_all,
            "{line}: exit code {exited}, expected {code} and {parts:?}:\n{printed}"
        );
        Ok(printed)
    }

    pub fn ctl(&self) -> Ctl {
        self.center
            .ctl(&self.center.ids())
            .expect("its own members")
    }

    /// Repeats a command until it prints all of `parts`.
    pub fn until(&self, line: &str, parts: &[&str]) -> Result<String> {
        let mut last = String::new();
        let found = wait::until(&format!("{line} prints {parts:?}"), DEADLINE, || {
            last = self.ctl().outcome(line).ok()?.1;
            parts.iter().all(|part| last.contains(part)).then_some(())
        });
        found.with_context(|| last.clone())?;
        Ok(last)
    }

    /// A path below the cluster.
    pub fn get(&self, rest: &str) -> Result<Value> {
        self.center
            .get_json(1, &format!("/v1/clusters/example:test{rest}"))
    }

    /// Waits until the health is as `holds` wants it.
    pub fn health(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
        let found = wait::until(what, DEADLINE, || self.get("/health").ok().filter(&holds));
        found
            .map(drop)
            .with_context(|| format!("{:?}", self.get("/health")))
    }

    pub fn healthy(&self) -> Result<()> {
        self.health("a healthy cluster", |it| it["healthy"] == true)
    }

    /// Waits until every broker runs under a later registration than in `before`, and the cluster is healthy.
    pub fn recovered(&self, before: &Value) -> Result<()> {
        self.registered_again(before)?;
        self.healthy()
    }

    fn registered_again(&self, before: &Value) -> Result<()> {
        let epochs = |list: &Value| -> Vec<u64> {
            let nodes = list["nodes"].as_array().into_iter().flatten();
            nodes.filter_map(|node| node["epoch"].as_u64()).collect()
        };
        wait::until("new registrations", DEADLINE, || {
            let now = epochs(&self.get("/nodes").ok()?);
            epochs(before)
                .iter()
                .all(|epoch| !now.contains(epoch))
                .then_some(())
        })?;
        Ok(())
    }

    /// Saves a backup of a center of one member.
    pub fn back_up(&self) -> Result<String> {
        self.ctl().run(&format!(
            "snapshot save {}.backup",
            self.center.member(1)?.data().display()
        ))
    }

    /// Restores that backup, and restarts so many brokers.
    pub fn restore(&mut self, brokers: u32) -> Result<()> {
        let before = self.get("/nodes")?;
        (1..=brokers).try_for_each(|node| self.brokers.kill(node))?;
        self.restore_center()?;
        (1..=brokers).try_for_each(|node| self.brokers.start(node))?;
        self.registered_again(&before)
    }

    /// Restores that backup, and leaves the brokers alone.
    pub fn restore_center(&mut self) -> Result<()> {
        let data = self.center.member(1)?.data();
        let peer = self.center.member(1)?.peer_port();
        self.center.kill(1)?;
        std::fs::remove_dir_all(&data)?;
        let data = data.display();
        self.ctl().run(&format!(
            "snapshot restore {data}.backup --data-path {data} --cluster-name test --nodes \
             1=127.0.0.1:{peer}"
        ))?;
        self.center.restart(1).map(drop)
    }

    /// Starts a load on a group, and returns once some thousand records are acknowledged.
    pub fn load(&self, group: &str) -> Result<harness::brokers::Load> {
        let file = self.brokers.acknowledged(group);
        let load = self.brokers.load(group, 16)?;
        let is_enough = || file.metadata().ok().filter(|it| it.len() > 40_000);
        wait::until("acknowledged records", DEADLINE, is_enough)?;
        Ok(load)
    }

    /// Waits until a broker has printed `part`.
    pub fn printed(&mut self, node: u32, part: &str) -> Result<()> {
        let process = self.brokers.process(node)?;
        let found = wait::until(part, DEADLINE, || {
            process.printed().contains(part).then_some(())
        });
        found.with_context(|| process.printed())
    }
}
