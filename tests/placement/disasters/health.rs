//! Reported health against what clients can write.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Ctl;
use harness::wait;

use super::rig::{DEADLINE, GROUP, Rig};

/// `placement.lease_ms`.
const LEASE: Duration = Duration::from_secs(4);

impl Rig {
    /// The shards of a group that the center reports as not accepting writes.
    fn unwritable(&self, group: &str) -> Result<BTreeSet<u32>> {
        let mut numbers = BTreeSet::new();
        for only in ["unavailable", "under_min_isr", "stalled"] {
            let listed = self.get(&format!("/shards?group={group}&only={only}"))?;
            for shard in listed["shards"].as_array().context("shards")? {
                let name = shard["shard"].as_str().and_then(|it| it.split_once('/'));
                numbers.insert(name.context("a name")?.1.parse()?);
            }
        }
        Ok(numbers)
    }

    /// From one lease after an outage on, a shard that is reported alike before and after a write behaves as reported.
    /// Returns how many accepted the last write.
    async fn compare(&self, group: &str, shards: u32) -> Result<usize> {
        wait::rest(LEASE).await;
        let (mut written, mut compared) = (Vec::new(), 0);
        for _ in 0..3 {
            let before = self.unwritable(group)?;
            written = self.brokers.probe(group)?;
            let after = self.unwritable(group)?;
            for number in (0..shards).filter(|it| before.contains(it) == after.contains(it)) {
                let (is_reported, is_real) = (!after.contains(&number), written.contains(&number));
                ensure!(
                    is_reported == is_real,
                    "{group}/{number}: reported writable {is_reported}, written {is_real}"
                );
                compared += 1;
            }
        }
        ensure!(compared >= shards, "only {compared} comparisons");
        Ok(written.len())
    }

    fn metrics(&self, parts: &[&str]) -> Result<()> {
        self.expect("api get /metrics", 0, parts).map(drop)
    }
}

#[test]
fn relabelling_that_breaks_a_strict_spread_is_reported() -> Result<()> {
    let rig = Rig::start(1, 3, 3, &[])?;
    rig.ctl().run("group update orders --strictness strict")?;
    rig.healthy()?;
    let warning = rig.ctl().run("broker labels 2 rack=a")?;
    rig.ctl().run("broker labels 3 rack=a")?;
    rig.expect(
        "cluster health --check",
        1,
        &["3 shards of group orders break"],
    )?;
    ensure!(warning.contains("racks (2)"), "{warning}");
    rig.ctl()
        .run("group update orders --strictness preferred")?;
    rig.healthy()
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn health_matches_the_writes_while_repairs_are_frozen() -> Result<()> {
        let mut rig = Rig::start(1, 6, 30, &["--lag-ms", "600000"])?;
        rig.expect("cluster health --check", 0, &[])?;
        ensure!(rig.compare(GROUP, 30).await? == 30);
        [1, 2, 4, 5]
            .into_iter()
            .try_for_each(|node| rig.brokers.kill(node))?;
        rig.compare(GROUP, 30).await?;
        [3, 6]
            .into_iter()
            .try_for_each(|node| rig.brokers.kill(node))?;
        ensure!(rig.compare(GROUP, 30).await? == 0);

        let frozen = "placement.fence_percent delays the repair";
        rig.expect(
            "cluster health --check",
            1,
            &[
                "30 of 30 shards have no live leader",
                frozen,
                "6 (ids 1,2,3,4,5,6)",
            ],
        )?;
        rig.expect("doctor", 1, &[frozen, "have no live leader"])?;
        let nodes = rig.ctl().run("node list")?;
        ensure!(
            !nodes.contains("serving") && nodes.matches("fenced,fencing-frozen").count() == 3,
            "{nodes}"
        );
        rig.metrics(&[
            "placement_shards{state=\"unavailable\"} 30",
            "placement_brokers_unresponsive{kind=\"example\",cluster=\"test\"} 0",
            "placement_brokers_frozen{kind=\"example\",cluster=\"test\"} 3",
        ])?;
        (1..=6).try_for_each(|node| rig.brokers.start(node))?;
        rig.healthy()?;
        ensure!(rig.compare(GROUP, 30).await? == 30);
        Ok(())
    }

    #[tokio::test]
    async fn health_matches_the_writes_under_min_isr_and_tells_a_stop_from_a_crash() -> Result<()> {
        let mut rig = Rig::start(1, 3, 3, &[])?;
        rig.ctl()
            .run("group create pairs --shards 18 --replicas 2")?;
        rig.brokers.kill(3)?;
        ensure!(rig.compare("pairs", 18).await? == 6);
        ensure!(rig.compare(GROUP, 3).await? == 3);
        rig.expect(
            "cluster health --check",
            1,
            &["12 of 21 shards refuse writes", "1 (id 3)"],
        )?;
        rig.metrics(&["placement_shards{state=\"under_min_isr\"} 12"])?;
        let groups = rig.get("/groups")?;
        ensure!(
            groups["groups"][1]["health"]["under_min_isr"] == 12,
            "{groups}"
        );

        ensure!(rig.brokers.stop(2, DEADLINE)?.success());
        rig.health("a stopped broker", |it| {
            it["nodes_stopped"] == serde_json::json!([2])
        })?;
        let (stopped, crashed) = (rig.get("/nodes/2")?, rig.get("/nodes/3")?);
        ensure!(stopped["status"] == "stopped" && crashed["status"] == "fenced");
        ensure!(rig.compare("pairs", 18).await? == 0);
        Ok(())
    }

    /// The first endpoint hangs. Without one timeout for all requests, `doctor` would get no other finding from it.
    #[test]
    fn doctor_checks_the_brokers_while_a_member_hangs() -> Result<()> {
        let mut rig = Rig::start(3, 3, 3, &[])?;
        rig.center.pause(1)?;
        rig.center.leader_among(&[2, 3], DEADLINE)?;
        rig.until("doctor", &["BAD", "node-1", "all 3 accept writes"])
            .map(drop)
    }

    #[test]
    fn every_status_shows_a_lost_quorum() -> Result<()> {
        let mut rig = Rig::start(3, 3, 3, &[])?;
        let lines = ["status", "status --all", "alarm list"];
        for line in lines {
            ensure!(!rig.ctl().run(line)?.contains("no quorum"), "{line}");
        }
        rig.center.kill(2)?;
        rig.center.kill(3)?;
        for line in lines {
            rig.expect(line, 0, &["no quorum"])?;
        }
        let found = rig.expect("doctor", 1, &["no quorum"])?;
        for line in found.lines().filter(|it| it.starts_with("good")) {
            let checks = ["leader", "voters", "lag", "digests", "integrity"];
            ensure!(!checks.iter().any(|it| line.contains(it)), "{found}");
        }
        ensure!(!found.contains("advertise_http"), "{found}");
        Ok(())
    }

    #[test]
    fn refused_removal_of_the_leader_moves_no_leadership() -> Result<()> {
        let mut rig = Rig::start(3, 3, 3, &[])?;
        let leader = rig.center.leader(DEADLINE)?;
        rig.center.kill(rig.center.others(leader)[0])?;
        let status = || rig.center.get_json(leader, "/v1/status");
        let before = wait::until("a silent member", DEADLINE, || {
            let status = status().ok()?;
            let is_silent = status["peers"]
                .as_array()?
                .iter()
                .any(|it| it["last_contact_ms"].as_u64() > Some(3000));
            is_silent.then_some(status)
        })?;
        for verb in ["remove", "demote"] {
            rig.expect(&format!("member {verb} {leader}"), 1, &["only 1 of the 2"])?;
            ensure!(
                status()?["term"] == before["term"],
                "{verb} moved leadership"
            );
        }
        Ok(())
    }

    /// The wait for a leader must leave time for the checks after it.
    #[test]
    fn doctor_reports_a_hung_majority_within_its_timeout() -> Result<()> {
        let mut center = harness::Cluster::three()?;
        let survivor = center.others(center.leader(DEADLINE)?)[0];
        center
            .others(survivor)
            .into_iter()
            .try_for_each(|id| center.pause(id))?;
        let output = Ctl::default()
            .http(center.member(survivor)?.http_endpoint())
            .output("doctor")?;
        let found = String::from_utf8(output.stdout)?;
        ensure!(
            found.contains("no quorum: 1 of 3") && !found.contains("advertise_http"),
            "{found}"
        );
        Ok(())
    }
}
