//! Power losses, and shutdowns with nobody left to take over.

use std::collections::HashSet;
use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::placement::View;

use super::rig::{DEADLINE, GROUP, Rig};

/// Kills every process under load, and starts all of them again, `wiped` without its data.
async fn lose_power(wiped: Option<u32>) -> Result<()> {
    let mut rig = Rig::start(3, 6, 1_000, &[])?;
    let mut load = rig.load(GROUP)?;
    let last_epoch = rig.get("/nodes")?["nodes"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|it| it["epoch"].as_u64())
        .max();
    let last_epoch = last_epoch.context("brokers")?;
    (1..=6).try_for_each(|node| rig.brokers.kill(node))?;
    (1..=3).try_for_each(|member| rig.center.kill(member))?;
    load.stop()?;
    wiped.map_or(Ok(()), |node| fs::remove_dir_all(rig.brokers.data(node)))?;
    (1..=3).try_for_each(|member| rig.center.respawn(member))?;
    (1..=6).try_for_each(|node| rig.brokers.start(node))?;
    let started = Instant::now();

    let (mut caught_up, mut led_too_early) = (HashSet::new(), None);
    let is_whole = |view: &View| {
        let mut whole = 0;
        for (id, shard) in view
            .shards
            .iter()
            .filter(|(_, it)| it.leader_node_epoch > last_epoch)
        {
            if Some(shard.leader) == wiped && !caught_up.contains(id) {
                led_too_early = Some(shard.clone());
            } else if wiped.is_some_and(|node| shard.isr.contains(&node)) {
                caught_up.insert(*id);
            }
            whole += usize::from(shard.isr.len() == 3);
        }
        (whole == 1_000).then_some(())
    };
    let mut view = View::new(rig.center.urls());
    view.until("every shard in sync", DEADLINE, is_whole)
        .await?;
    ensure!(led_too_early.is_none(), "{led_too_early:?}");
    let checked = rig.brokers.check(GROUP)?;
    println!("{:?} after the last start: {checked}", started.elapsed());
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn durable_brokers_need_no_operator() -> Result<()> {
        lose_power(None).await
    }

    #[tokio::test]
    async fn a_wiped_broker_does_not_lead_before_it_has_caught_up() -> Result<()> {
        lose_power(Some(6)).await
    }

    #[test]
    fn other_brokers_are_recovered_by_group_or_all_at_once() -> Result<()> {
        let mut rig = Rig::start(1, 3, 12, &["--not-durable"])?;
        rig.brokers.create_group("audit", 3)?;
        rig.load(GROUP)?.stop()?;
        (1..=3).try_for_each(|node| rig.brokers.kill(node))?;
        (1..=3).try_for_each(|node| rig.brokers.start(node))?;
        rig.until(
            "shard recover --group audit --dry-run",
            &["3 shards have no leader; all replicas agree in 3 of them."],
        )?;
        let is_ready = || {
            let preview = rig.get("/recovery").ok()?;
            let shards = preview["shards"].as_array()?.iter();
            (shards.filter(|it| it["logs"][2].is_object()).count() == 15).then_some(())
        };
        harness::wait::until("all logs", DEADLINE, is_ready)?;
        rig.expect(
            "shard recover orders/0",
            2,
            &["are running", "--accept-loss"],
        )?;
        rig.expect("shard recover --all", 2, &["ALL AGREE", "--accept-loss"])?;
        rig.expect(
            "shard recover --group orders --accept-loss",
            0,
            &["12 shards recovered"],
        )?;
        rig.expect(
            "shard recover --all --accept-loss",
            0,
            &["3 shards recovered"],
        )?;
        rig.healthy()?;
        rig.brokers.check(GROUP).map(drop)
    }

    #[test]
    fn a_shutdown_ends_when_nobody_can_take_over() -> Result<()> {
        let mut rig = Rig::start(1, 3, 6, &["--shutdown-timeout-ms", "600000"])?;
        for node in 1..=3 {
            ensure!(rig.brokers.stop(node, DEADLINE)?.success());
        }
        rig.printed(3, "no broker is left to take over 6 shards")?;
        (1..=3).try_for_each(|node| rig.brokers.start(node))?;
        rig.healthy()?;

        rig.brokers.stop(2, DEADLINE)?;
        rig.brokers.flags = vec!["--shutdown-timeout-ms=200".to_owned()];
        rig.brokers.start(2)?;
        rig.healthy()?;
        rig.center.kill(1)?;
        for (node, reason) in [
            (2, "did not finish within"),
            (1, "stopping without a handover"),
        ] {
            ensure!(rig.brokers.stop(node, DEADLINE)?.success());
            rig.printed(node, reason)?;
        }
        Ok(())
    }
}
