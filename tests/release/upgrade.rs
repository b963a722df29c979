//! A rolling upgrade under load, from a released server to this build. `make upgrade-test` runs it.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::load::{self, Load};
use harness::{Brokers, Cluster, binary, client, cluster, history, wait};
use protocol::etcdserverpb::HashKvRequest;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::pinned::{self, DEADLINE, agent};

/// Writes acknowledged after each step.
const WRITES: u64 = 500;
const PREFIX: &str = "upgrade";

/// The released server that `OLD` names, decompressed into `directory` if it is a `.zst` file.
fn old_server(directory: &Path) -> Result<PathBuf> {
    let old = PathBuf::from(std::env::var_os("OLD").context("OLD must name a released server")?);
    let mut program = fs::read(&old).with_context(|| format!("read {}", old.display()))?;
    if old.extension().is_some_and(|extension| extension == "zst") {
        program = pinned::run(Command::new("zstd").arg("-dc").arg(&old))?;
    }
    let new = fs::read(binary::placement_center()?)?;
    ensure!(program != new, "OLD is this build: nothing to upgrade");
    let copy = directory.join("placement-center");
    fs::write(&copy, program)?;
    fs::set_permissions(&copy, fs::Permissions::from_mode(0o755))?;
    Ok(copy)
}

async fn write_more(load: &Load) -> Result<()> {
    load.reached(load.acknowledged() + WRITES, DEADLINE).await
}

fn make_leader(cluster: &Cluster, id: u64) -> Result<()> {
    let url = format!("{}/v1/leader/transfer", cluster.member(id)?.http_url());
    wait::until(&format!("member {id} to lead"), DEADLINE, || {
        let request = serde_json::json!({ "to": id });
        agent().post(&url).send_json(request).ok()?;
        cluster.raft_status(id).ok()?.leads.then_some(())
    })
}

fn wait_until_restart_is_safe(cluster: &Cluster, id: u64) -> Result<()> {
    let path = format!("/v1/members/{id}/check");
    wait::until(&format!("approval to stop {id}"), DEADLINE, || {
        (cluster.get_json(id, &path).ok()?["may_restart"] == true).then_some(())
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test OLD=path"]
async fn three_members_upgrade_one_at_a_time_under_load() -> Result<()> {
    let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old_server(directory.path())?),
        ..cluster::Plan::default()
    })?;
    let base = client::revision(&mut client::kv(&cluster.url(1)?).await?).await?;
    let load = Load::start(&load::Plan::of_cluster(&cluster.urls(), PREFIX)).await?;
    write_more(&load).await?;
    for id in cluster.ids() {
        wait_until_restart_is_safe(&cluster, id)?;
        let status = cluster.stop(id)?;
        ensure!(status.success(), "member {id} ended with {status}");
        write_more(&load).await?;
        cluster.member_mut(id)?.set_program(None);
        cluster.restart(id)?;
        let running = fs::read_link(format!("/proc/{}/exe", cluster.member(id)?.pid()))?;
        ensure!(running == binary::placement_center()?.canonicalize()?);
        // Each version leads the other one.
        for leader in cluster.ids() {
            make_leader(&cluster, leader)?;
            write_more(&load).await?;
        }
        println!("member {id} upgraded, {} writes", load.acknowledged());
    }
    let record = load.finish(DEADLINE).await?;
    ensure!(record.refused.is_empty(), "{:?}", record.refused.first());
    let mut hashes = BTreeSet::new();
    for id in cluster.ids() {
        let url = cluster.url(id)?;
        let verdict = history::verify(&url, PREFIX, base, &record.acknowledged, &record).await?;
        let mut maintenance = MaintenanceClient::new(client::connect(&url).await?);
        let hash = maintenance.hash_kv(HashKvRequest::default()).await?;
        println!("member {id}: {verdict:?}, hash {}", hash.get_ref().hash);
        hashes.insert(hash.get_ref().hash);
    }
    ensure!(hashes.len() == 1, "the members differ: {hashes:?}");
    let (index, hash) = cluster.converged(&cluster.ids(), DEADLINE)?;
    println!("all members applied index {index} with chain hash {hash}");
    Ok(())
}

#[test]
#[ignore = "needs a released server: make upgrade-test OLD=path"]
fn broker_identities_are_recorded_only_after_the_last_member_is_upgraded() -> Result<()> {
    const CLUSTER: &str = "/v1/clusters/example:test";
    let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old_server(directory.path())?),
        ..cluster::Plan::default()
    })?;
    let mut brokers = Brokers::under(&cluster)?;
    for (node, rack) in (1..).zip(["a", "b", "c"]) {
        brokers.add(node, rack)?;
    }
    brokers.create_group("orders", 6)?;
    let load = brokers.load("orders", 4)?;
    let is_healthy = |cluster: &Cluster| {
        let health = cluster.get_json(1, &format!("{CLUSTER}/health")).ok()?;
        (health["healthy"] == true).then_some(())
    };
    for id in cluster.ids() {
        ensure!(cluster.get_json(1, CLUSTER)?["uuid"].is_null());
        wait_until_restart_is_safe(&cluster, id)?;
        cluster.stop(id)?;
        cluster.member_mut(id)?.set_program(None);
        cluster.restart(id)?;
        // A broker registers under each leader, and member 1 reports health for leaders of both versions.
        for (node, leader) in (1..).zip(cluster.ids()) {
            make_leader(&cluster, leader)?;
            brokers.stop(node, DEADLINE)?;
            brokers.start(node)?;
            wait::until("a healthy cluster", DEADLINE, || is_healthy(&cluster))?;
        }
    }
    wait::until("a UUID and three data directories", DEADLINE, || {
        cluster.get_json(1, CLUSTER).ok()?["uuid"].as_str()?;
        let list = cluster.get_json(1, &format!("{CLUSTER}/nodes")).ok()?;
        let nodes = list["nodes"].as_array()?.iter();
        (nodes.filter(|it| it["durable"] == true).count() == 3).then_some(())
    })?;
    println!("{}", load.finish()?);
    cluster.converged(&cluster.ids(), DEADLINE).map(drop)
}
