//! Example brokers report their load under a skewed writer. The center evens it out, relieves a full disk and applies
//! rules, and no acknowledged record is lost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Brokers, Cluster, wait};
use serde_json::Value;

use super::DEADLINE;

const GROUP: &str = "orders";
const CLUSTER: &str = "/v1/clusters/example:test";
const DISK_MIB: u64 = 4;

/// Starts two brokers in each of three racks. The first three have the label `tier=ssd`.
fn start(center: &Cluster) -> Result<Brokers> {
    let mut brokers = Brokers::under(center)?;
    for (node, rack) in (1..).zip(["a", "b", "c", "a", "b", "c"]) {
        let tier = if node <= 3 { "ssd" } else { "hdd" };
        let flags =
            format!("--zone {rack} --label tier={tier} --disk-mib {DISK_MIB} --requests 100");
        brokers.flags = flags.split(' ').map(str::to_owned).collect();
        brokers.add(node, rack)?;
    }
    wait::until("the load settings", DEADLINE, || {
        center
            .ctl(&[1])
            .ok()?
            .run("load settings --report-interval-ms 400")
            .ok()
    })?;
    brokers.create_group(GROUP, 24)?;
    Ok(brokers)
}

/// Polls a path of the cluster on a member until `holds` is true of the response.
fn await_json(
    center: &Cluster,
    member: u64,
    path: &str,
    holds: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let mut last = Value::Null;
    let found = wait::until(path, DEADLINE, || {
        last = center.get_json(member, &format!("{CLUSTER}{path}")).ok()?;
        holds(&last).then(|| last.clone())
    });
    found.with_context(|| format!("{last:#}"))
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[test]
fn skewed_load_is_evened_out_and_a_full_disk_is_relieved() -> Result<()> {
    let mut center = Cluster::three()?;
    let brokers = start(&center)?;
    let follower = center.others(center.leader(DEADLINE)?)[0];
    // The hottest shard has a quarter of the requests, which is more than a broker's share.
    let writer = brokers.load_with(GROUP, &["--clients", "8", "--rate", "200", "--skew", "1"])?;

    let is_done = |plan: &&Value| plan["by_load"] == true && plan["state"] == "done";
    let plans = await_json(&center, follower, "/plans", |it| {
        entries(&it["plans"]).any(|it| is_done(&it))
    })?;
    let id = &entries(&plans["plans"]).find(is_done).context("a plan")?["id"];
    let effect = &center.get_json(follower, &format!("{CLUSTER}/plans/{id}"))?["load"];
    ensure!(
        effect["after_permille"].as_u64() < effect["before_permille"].as_u64(),
        "{effect}"
    );
    ensure!(
        center
            .ctl(&[follower])?
            .run(&format!("plan show {id}"))?
            .contains("highest utilization")
    );

    // A new leader of the center collects the reports again, and does not fall back to counts.
    let leader = center.leader(DEADLINE)?;
    center.kill(leader)?;
    center.restart(leader)?;
    let load = await_json(&center, follower, "/load", |load| {
        let [peak, bound] = ["peak_permille", "lower_bound_permille"].map(|it| load[it].as_u64());
        load["waiting"].is_null() && bound > Some(0) && peak <= bound.map(|bound| bound * 112 / 100)
    })?;
    ensure!(
        load["by_load"] == true && load["hottest"][0]["shard"] == "orders/0",
        "{load}"
    );
    wait::until("an explanation by load", DEADLINE, || {
        let explained = center
            .ctl(&[follower])
            .ok()?
            .run("shard explain orders/0")
            .ok();
        explained.filter(|it| it.contains("of which this shard"))
    })?;

    let filler = std::fs::File::create(brokers.data(1).join("filler"))?;
    filler.set_len((DISK_MIB << 20) * 91 / 100)?;
    await_json(&center, follower, "/load", |load| {
        load["nodes"][0]["watermark"] == "high"
    })?;
    await_json(&center, follower, "/nodes/1", |node| node["replicas"] == 0)?;
    let refused = center
        .ctl(&[follower])?
        .run("shard move orders/0 --from 4 --to 1")
        .err();
    ensure!(refused.is_some_and(|it| it.to_string().contains("low disk watermark")));
    drop(filler);
    std::fs::remove_file(brokers.data(1).join("filler"))?;
    await_json(&center, follower, "/load", |load| {
        load["nodes"][0]["watermark"] == "none"
    })?;
    println!("{}", writer.finish()?);
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn rule_violations_are_repaired_or_shown_as_blocked() -> Result<()> {
        let center = Cluster::three()?;
        let brokers = start(&center)?;
        let writer = brokers.load_with(GROUP, &["--clients", "4", "--rate", "40"])?;
        let has_written = || std::fs::metadata(brokers.acknowledged(GROUP)).ok();
        wait::until("the writer", Duration::from_secs(30), has_written)?;

        center
            .ctl(&[1])?
            .run("group rules orders --require tier=ssd --leader-zone b")?;
        await_json(&center, 2, "/shards", |it| {
            let is_on_ssd =
                |shard: &Value| entries(&shard["replicas"]).all(|node| node.as_u64() <= Some(3));
            entries(&it["shards"])
                .filter(|shard| is_on_ssd(shard) && shard["leader"] == 2)
                .count()
                == 24
        })?;
        ensure!(
            center
                .ctl(&[3])?
                .run("group rules orders")?
                .contains("tier=ssd")
        );

        let printed = center
            .ctl(&[1])?
            .run("group rules orders --require tier=nvme")?;
        ensure!(
            printed.contains("blocked") && printed.contains("rules do not allow"),
            "{printed}"
        );
        ensure!(
            center
                .ctl(&[1])?
                .run("group rules orders --clear")?
                .contains("done")
        );
        println!("{}", writer.finish()?);
        Ok(())
    }
}
