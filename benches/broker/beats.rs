//! The CPU of an idle broker that shares shards with 100 others, with `Options::fail_over_fast` and without.
//!
//! The peers run in this process. The broker is alone in one of three racks, so it has a replica of every shard.

use std::collections::BTreeSet;
use std::thread::sleep;

use anyhow::{Context, Result, ensure};
use harness::brokers::{Brokers, CLUSTER};
use harness::cluster::{Cluster, Plan};
use harness::usage::Usage;
use harness::{binary, ports, wait};
use placement_broker::{Broker, FileLog, Options};
use placement_client::Client;
use placement_client::broker::Registration;
use placement_client::cluster::cluster;
use serde_json::Value;
use tempfile::TempDir;

use crate::{DEADLINE, GROUP, IDLE_TIME};

const SUBJECT: u32 = 1;
const PEERS: u32 = 100;
const PEER_RACKS: [&str; 2] = ["b", "c"];

/// The number of brokers that share a shard with the subject.
fn count_peers(shards: &Value) -> Result<usize> {
    let shards = shards["shards"].as_array().context("shards")?.iter();
    let isrs = shards.filter_map(|shard| shard["isr"].as_array());
    let shared = isrs.filter(|isr| isr.contains(&SUBJECT.into())).flatten();
    let mut nodes = BTreeSet::from_iter(shared.filter_map(Value::as_u64));
    nodes.remove(&SUBJECT.into());
    Ok(nodes.len())
}

/// The subject's percent of a core. It gets `flags`, and its peers the same options from `configure`.
fn idle_percent(flags: &[&str], configure: fn(Options) -> Options) -> Result<f64> {
    let center = Cluster::start(Plan {
        size: 1,
        ..Plan::default()
    })?;
    let mut brokers = Brokers::under(&center)?;
    brokers.flags.extend(flags.iter().map(ToString::to_string));
    brokers.add(SUBJECT, "a")?;
    let data = TempDir::new_in(binary::scratch()?)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _entered = runtime.enter();
    let mut peers = Vec::new();
    for (node, rack) in (SUBJECT + 1..=SUBJECT + PEERS).zip(PEER_RACKS.iter().cycle()) {
        let address = format!("127.0.0.1:{}", ports::several::<1>()?[0]);
        let registration = Registration::new(cluster("example", CLUSTER), node)?;
        let registration = registration.address(&address).rack(*rack);
        let options = Options::new(registration, data.path().join(node.to_string()));
        let options = configure(options.replication(&address));
        let start = Broker::start(Client::new(center.urls())?, options, FileLog::open);
        peers.push(runtime.block_on(start)?);
    }
    wait::until("the peers' leases", DEADLINE, || {
        peers.iter().all(|(peer, _)| peer.has_lease()).then_some(())
    })?;
    let ctl = center.ctl(&[1])?;
    ctl.retry("cluster balance manual", DEADLINE)?;
    ctl.retry(&format!("group create {GROUP} --shards {PEERS}"), DEADLINE)?;
    wait::until("writable shards", DEADLINE, || {
        let health: Value = ctl.run("cluster health -o json").ok()?.parse().ok()?;
        (health["writable"] == PEERS && health["under_replicated"] == 0).then_some(())
    })?;
    let count = count_peers(&ctl.retry("shard list -o json", DEADLINE)?.parse()?)?;
    ensure!(count == PEERS as usize, "the broker has {count} peers");

    let pid = brokers.process(SUBJECT)?.pid();
    sleep(IDLE_TIME / 3);
    let before = Usage::of(pid)?.cpu;
    sleep(IDLE_TIME);
    Ok((Usage::of(pid)?.cpu - before).div_duration_f64(IDLE_TIME) * 100.0)
}

pub(crate) fn compare() -> Result<()> {
    let with = idle_percent(&["--fail-over-fast"], Options::fail_over_fast)?;
    let without = idle_percent(&["--serve-without-center", "--always-confirm"], |options| {
        options.serve_without_center().always_confirm()
    })?;
    println!(
        "| an idle broker with {PEERS} peers: with `fail_over_fast`, without, the difference | {with:.2} %, {without:.2} %, {:.2} % of a core |",
        with - without
    );
    Ok(())
}
