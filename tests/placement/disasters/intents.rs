//! Work that was accepted progresses or says why not.

use anyhow::{Result, ensure};

use super::rig::{GROUP, Rig};

#[test]
fn a_drain_that_empties_a_rack_says_what_the_loss_of_another_would_do() -> Result<()> {
    let rig = Rig::start(1, 5, 6, &[])?;
    rig.ctl().run("group update orders --strictness strict")?;
    ensure!(!rig.ctl().run("cluster health")?.contains("if rack"));
    rig.expect(
        "broker drain 3 --wait",
        0,
        &["done: this leaves no broker in rack c"],
    )?;
    rig.healthy()?;
    rig.expect(
        "cluster health --check",
        0,
        &["if rack ", "of 6 shards stop taking writes"],
    )
    .map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn a_blocked_drain_says_why_everywhere_and_finishes_with_the_remedy() -> Result<()> {
        let mut rig = Rig::start(1, 3, 12, &[])?;
        let blocked = [
            "blocked, 12 replicas left",
            "every broker has one already",
            "remedy: add a broker",
        ];
        for line in ["node drain 3", "node show 3", "cluster health"] {
            rig.expect(line, 0, &blocked)?;
        }
        rig.expect("node list", 0, &["draining,blocked"])?;
        rig.expect("node drain 3 --wait", 1, &blocked)?;
        rig.brokers.add(4, "c")?;
        rig.expect("node drain 3 --wait", 0, &["\ndone"])?;
        ensure!(rig.get("/nodes/3")?["replicas"] == 0);

        rig.expect(
            "group update orders --replicas 5",
            0,
            &["blocked, 24 replicas left", "undrain broker 3"],
        )?;
        rig.ctl().run("node undrain 3")?;
        rig.expect("group update orders --replicas 4 --wait", 0, &["\ndone"])?;
        rig.expect("node maintenance 1 --minutes 5 --wait", 0, &["\ndone"])?;
        ensure!(rig.get("/nodes/1")?["leaders"] == 0);
        Ok(())
    }

    #[test]
    fn rebalance_gives_a_new_broker_its_share() -> Result<()> {
        let mut rig = Rig::start(1, 3, 12, &[])?;
        rig.ctl().run("cluster balance manual")?;
        rig.brokers.add(4, "a")?;
        rig.until("node show 4", &["serving"])?;
        rig.expect("rebalance --dry-run", 0, &["plan approve"])?;
        ensure!(rig.get("/nodes/4")?["replicas"] == 0);
        rig.expect("rebalance --wait", 0, &["approved\ndone"])?;
        ensure!(rig.get("/nodes/4")?["replicas"] == 6);
        Ok(())
    }

    #[test]
    fn example_brokers_take_part_in_broadcasts_and_rolling_restarts() -> Result<()> {
        let mut rig = Rig::start(1, 3, 12, &[])?;
        rig.ctl().run("broadcast send reload certificates")?;
        rig.until("broadcast list", &["yes", "1,2,3"])?;
        rig.printed(1, "\"reload\" \"certificates\"")?;

        let (load, before) = (rig.load(GROUP)?, rig.get("/nodes")?);
        rig.expect(
            "restart start --soak 6m --broker-timeout 10m",
            1,
            &["at least 12m"],
        )?;
        rig.expect("restart start --soak 13h", 1, &["at most 12h"])?;
        rig.expect("restart start --soak 1h", 0, &["progressing"])?;
        rig.until(
            "cluster health",
            &["3 brokers to restart: watching broker 1 for another 35"],
        )?;
        let id = rig.get("/restarts")?["restarts"][0]["id"].clone();
        rig.ctl().run(&format!("restart stop {id}"))?;
        rig.expect(
            "restart start --soak 1s --broker-timeout 1m --wait",
            0,
            &["\ndone"],
        )?;
        rig.recovered(&before)?;
        load.finish()?;

        rig.ctl().run("group update orders --replicas 4")?;
        rig.expect(
            "restart start --soak 1s --wait",
            1,
            &[
                "blocked, 3 brokers to restart",
                "not every shard is fully replicated",
            ],
        )
        .map(drop)
    }

    #[test]
    fn a_transfer_to_a_dead_broker_says_that_it_is_not_serving() -> Result<()> {
        let mut rig = Rig::start(1, 3, 1, &[])?;
        rig.brokers.kill(3)?;
        rig.until("node show 3", &["fenced"])?;
        rig.until("cluster health", &["fewer in-sync replicas"])?;
        rig.expect("shard transfer orders/0 --to 3", 1, &["is not serving"])
            .map(drop)
    }

    #[test]
    fn a_rolling_restart_names_the_broker_that_it_leaves_out() -> Result<()> {
        let mut rig = Rig::start(1, 3, 1, &[])?;
        rig.brokers.add(4, "a")?;
        rig.until("node show 4", &["serving"])?;
        rig.brokers.kill(4)?;
        rig.until("node show 4", &["fenced"])?;
        let caveat = "leaves out broker 4, which is down";
        rig.expect("restart start --soak 1s", 0, &[caveat])?;
        rig.until("restart list", &["done", caveat]).map(drop)
    }
}
