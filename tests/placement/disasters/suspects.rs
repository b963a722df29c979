//! Brokers that send heartbeats and do not work.

use anyhow::{Result, ensure};
use harness::{ports, wait};

use super::rig::{DEADLINE, GROUP, Rig};

mod slow {
    use super::*;

    #[test]
    fn shards_leave_a_broker_whose_address_is_unreachable() -> Result<()> {
        let mut rig = Rig::start(1, 3, 3, &[])?;
        rig.ctl().run("cluster balance manual")?;
        let [closed] = ports::several()?;
        rig.brokers.flags = vec![format!("--advertise=127.0.0.1:{closed}")];
        rig.brokers.add(4, "d")?;
        rig.brokers.create_group("events", 12)?;
        ensure!(rig.get("/nodes/4")?["leaders"] != 0);

        let reason = "could not reach its address";
        let health = rig.until(
            "cluster health",
            &["broker 4 is suspect", reason, "firewall"],
        )?;
        ensure!(!health.contains("brokers that are down"), "{health}");
        wait::until("writes to every shard", DEADLINE, || {
            rig.brokers
                .probe("events")
                .ok()
                .filter(|written| written.len() == 12)
        })?;
        rig.expect("shard explain events/0", 0, &[reason])?;
        rig.expect("events", 0, &["broker 4 is suspect"])?;
        rig.expect("broker list", 0, &["serving,suspect"])?;
        rig.expect("api get /metrics", 0, &["symptom=\"unreachable\"} 1"])?;
        rig.ctl().run("group create wide --shards 4 --replicas 4")?;
        ensure!(rig.get("/nodes/4")?["leaders"] == 0);
        rig.expect("shard transfer wide/0 --to 4", 1, &["is suspect"])?;

        rig.brokers.stop(4, DEADLINE)?;
        rig.brokers.flags.clear();
        rig.brokers.start(4)?;
        rig.healthy()
    }

    #[test]
    fn shards_that_cannot_leave_an_unreachable_broker_are_unavailable() -> Result<()> {
        let mut rig = Rig::start(1, 3, 3, &[])?;
        rig.ctl().run("cluster balance manual")?;
        let [closed] = ports::several()?;
        rig.brokers.flags = vec![format!("--advertise=127.0.0.1:{closed}")];
        rig.brokers.add(4, "d")?;
        rig.until("broker show 4", &["serving"])?;
        rig.ctl()
            .run("group create events --shards 8 --min-isr 1")?;
        rig.until(
            "cluster health",
            &["have no live leader", "fix the unreachable broker"],
        )?;
        rig.expect(
            "broker drain 4 --wait",
            1,
            &["blocked", "broker 4 is unreachable"],
        )?;
        rig.brokers.kill(4)?;
        wait::until("the recovery", DEADLINE, || {
            rig.ctl().run("shard recover --all --accept-loss").ok()?;
            rig.brokers
                .probe("events")
                .ok()
                .filter(|written| written.len() == 8)
        })
        .map(drop)
    }

    #[test]
    fn a_broker_that_keeps_losing_its_lease_gets_a_growing_probation() -> Result<()> {
        let mut rig = Rig::start(1, 3, 6, &[])?;
        for probation_ms in [None, None, Some(30_000), Some(60_000)] {
            rig.brokers.kill(3)?;
            rig.until("broker list", &["fenced"])?;
            rig.brokers.start(3)?;
            rig.health("its return", |health| health["under_replicated"] == 0)?;
            wait::until(
                &format!("a probation of {probation_ms:?}"),
                DEADLINE,
                || {
                    rig.get("/nodes/3")
                        .ok()
                        .filter(|broker| broker["suspect"]["probation_ms"].as_u64() == probation_ms)
                },
            )?;
        }
        rig.expect(
            "cluster health --check",
            1,
            &["broker 3 is suspect", "lost its lease", "uncordon 3"],
        )?;
        ensure!(rig.get("/nodes/3")?["leaders"] == 0);
        rig.ctl().run("broker uncordon 3")?;
        ensure!(rig.get("/nodes/3")?["suspect"].is_null());
        wait::until("its share", DEADLINE, || {
            rig.get("/nodes/3")
                .ok()
                .filter(|broker| broker["leaders"] == 2)
        })?;
        Ok(())
    }

    #[test]
    fn a_broker_becomes_suspect_while_a_member_is_down() -> Result<()> {
        let mut rig = Rig::with_config("", 3, 3, 3, &[])?;
        rig.center.kill(3)?;
        for _ in 0..3 {
            rig.brokers.kill(3)?;
            rig.until("broker list", &["fenced"])?;
            rig.brokers.start(3)?;
            rig.health("its return", |health| health["under_replicated"] == 0)?;
        }
        rig.until("cluster health", &["broker 3 is suspect"])
            .map(drop)
    }

    #[test]
    fn planned_work_waits_while_a_broker_is_down() -> Result<()> {
        let mut rig = Rig::start(1, 3, 12, &[])?;
        let before = rig.get("/nodes")?;
        rig.brokers.kill(3)?;
        rig.until("broker list", &["fenced"])?;
        let reason = "stopping broker 1 would stop the writes to shard orders/0: broker 3 is down";
        rig.expect(
            "restart start --wait",
            1,
            &["blocked, 2 brokers to restart", reason, "--force"],
        )?;
        wait::until("writes to every shard", DEADLINE, || {
            rig.brokers
                .probe(GROUP)
                .ok()
                .filter(|written| written.len() == 12)
        })?;
        ensure!(rig.get("/nodes/1")?["epoch"] == before["nodes"][0]["epoch"]);
        rig.brokers.start(3)?;
        rig.recovered(&before)?;
        rig.until("restart list", &["done"])?;

        rig.brokers.kill(3)?;
        rig.until("broker list", &["fenced"])?;
        rig.expect("restart start --force --wait", 0, &["\ndone"])?;
        rig.ctl().run("broker maintenance 1 --minutes 10")?;
        rig.until("cluster health", &["for maintenance: blocked", reason])
            .map(drop)
    }
}
