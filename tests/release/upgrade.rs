//! A rolling upgrade under load, from a released server to this build. `make upgrade-test` runs it.

mod attributes;
mod logins;
mod placement;
mod rollback;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use harness::load::{self, Acknowledged, Load, Record, Write};
use harness::{Cluster, binary, client, cluster, history, wait};
use protocol::etcdserverpb::HashKvRequest;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use serde_json::Value;

use crate::format::{directory_format, reaches_base_format};
use crate::pinned::{self, DEADLINE, agent};
use crate::three;

/// Writes acknowledged after each step.
const WRITES: u64 = 500;
/// The data format of a center that the release has started.
const RELEASED_FORMAT: u8 = 5;
const PREFIX: &str = "upgrade";
/// Retains so little log that a member needs a snapshot after a short stop.
const SHORT_LOG: &str = "[raft]\nlog_retention_entries = 500\n[storage]\nwrite_buffer_mib = 1";

/// The released server that `OLD` names.
fn old_server() -> Result<PathBuf> {
    let old = PathBuf::from(std::env::var_os("OLD").context("OLD must name a released server")?);
    let version = |program: &Path| pinned::run(Command::new(program).arg("--version"));
    let is_other = version(&old)? != version(&binary::placement_center()?)?;
    ensure!(is_other, "OLD is this build: nothing to upgrade");
    Ok(old)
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
#[ignore = "needs a released server: make upgrade-test"]
async fn three_members_upgrade_and_go_back_under_load_and_faults() -> Result<()> {
    upgrade_and_go_back(1).await?;
    upgrade_and_go_back(RELEASED_FORMAT).await
}

async fn upgrade_and_go_back(format: u8) -> Result<()> {
    let old = old_server()?;
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old.clone()),
        config: format!(
            "[storage]\ninitial_format = {format}\nlarge_values_raise_format = {}\n\
             corruption_check_interval_ms = 2000",
            format > 1
        ),
        ..cluster::Plan::default()
    })?;
    let base = client::revision(&mut client::kv(&cluster.url(1)?).await?).await?;
    let load = Load::start(&load::Plan {
        large_every: 23,
        rest: Duration::from_millis(10),
        ..load::Plan::of_cluster(&cluster.urls(), PREFIX)
    })
    .await?;
    write_more(&load).await?;
    assert_eq!(directory_format(&cluster.member(1)?.data())?, format);
    for program in [None, Some(old)] {
        for id in cluster.ids() {
            wait_until_restart_is_safe(&cluster, id)?;
            cluster.kill(id)?;
            write_more(&load).await?;
            cluster.member_mut(id)?.set_program(program.clone());
            cluster.restart(id)?;
            let running = fs::read_link(format!("/proc/{}/exe", cluster.member(id)?.pid()))?;
            let is_this_build = running == binary::placement_center()?.canonicalize()?;
            assert_eq!(is_this_build, program.is_none());
            // Each version leads the other one.
            for leader in cluster.ids() {
                make_leader(&cluster, leader)?;
                reaches_base_format(&cluster.member(leader)?.data())?;
                write_more(&load).await?;
            }
            compare_state_hashes(&cluster, id)?;
            println!("member {id} restarted, {} writes", load.acknowledged());
        }
    }
    wait_for_links(&cluster, &cluster.ids())?;
    verify(&cluster, base, &load.finish(DEADLINE).await?).await
}

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn one_upgraded_member_raises_the_format_of_three_killed_ones() -> Result<()> {
    let old = old_server()?;
    for upgraded in 0..3 {
        let programs = [0, 1, 2].map(|at| (at != upgraded).then_some(old.as_path()));
        three::come_to_one_state(programs)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn versions_exchange_snapshots_and_writes_and_a_member_rolls_back() -> Result<()> {
    let old = old_server()?;
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old.clone()),
        config: format!("{SHORT_LOG}\ncorruption_check_interval_ms = 2000"),
        ..cluster::Plan::default()
    })?;
    let base = client::revision(&mut client::kv(&cluster.url(1)?).await?).await?;
    let load = Load::start(&load::Plan {
        writers: 8,
        value_bytes: 4096,
        large_every: 23,
        rest: Duration::from_millis(10),
        ..load::Plan::of_cluster(&cluster.urls(), PREFIX)
    })
    .await?;
    let mut forwarded = Vec::new();
    // The leader, the member that restarts, its binary (`None` is this build), and the new members afterwards.
    let steps: [(u64, u64, Option<&PathBuf>, &[u64]); 6] = [
        (2, 1, None, &[1]),       // old to new
        (1, 3, Some(&old), &[1]), // new to old
        (1, 2, None, &[1, 2]),    // new to new
        (1, 2, Some(&old), &[1]), // a rollback
        (3, 2, None, &[1, 2]),
        (2, 3, None, &[1, 2, 3]),
    ];
    for (leader, id, program, upgraded) in steps {
        make_leader(&cluster, leader)?;
        restart_from_snapshot(&mut cluster, leader, id, program.cloned())?;
        wait_for_links(&cluster, upgraded)?;
        forwarded.push(forward(&cluster, id, leader, forwarded.len()).await?);
        write_more(&load).await?;
        compare_state_hashes(&cluster, leader)?;
        assert_eq!(
            directory_format(&cluster.member(leader)?.data())?,
            RELEASED_FORMAT
        );
        println!(
            "member {id} installed a snapshot from {leader} and forwarded a write to it; new: {upgraded:?}"
        );
    }
    let mut record = load.finish(DEADLINE).await?;
    record.acknowledged.extend(forwarded);
    verify(&cluster, base, &record).await
}

fn compare_state_hashes(cluster: &Cluster, leader: u64) -> Result<()> {
    three::compare_state_hashes(&cluster.member(leader)?.http_url())
}

/// Stops a member until the leader has discarded the entries that it needs, and starts it on `program`.
fn restart_from_snapshot(
    cluster: &mut Cluster,
    leader: u64,
    id: u64,
    program: Option<PathBuf>,
) -> Result<()> {
    wait_until_restart_is_safe(cluster, id)?;
    let status = cluster.stop(id)?;
    ensure!(status.success(), "member {id} ended with {status}");
    let last = cluster.get_json(leader, "/v1/status")?["index"]["last"].as_u64();
    let last = last.context("the leader's last index")?;
    wait::until("the leader to truncate its log", DEADLINE, || {
        (cluster.raft_status(leader).ok()?.first > last + 1).then_some(())
    })?;
    let line = format!("node {id} has taken the snapshot");
    let transfers = |cluster: &Cluster| {
        let logged = cluster.member(leader).ok()?.everything_logged();
        Some(logged.matches(&line).count())
    };
    let before = transfers(cluster);
    cluster.member_mut(id)?.set_program(program);
    cluster.restart(id)?;
    wait::until("a snapshot from the leader", DEADLINE, || {
        (transfers(cluster) > before).then_some(())
    })
}

/// Writes through a follower of `leader`.
async fn forward(
    cluster: &Cluster,
    follower: u64,
    leader: u64,
    number: usize,
) -> Result<Acknowledged> {
    let key = Bytes::from(format!("{PREFIX}/forwarded/{number}"));
    let mut kv = client::kv(&cluster.url(follower)?).await?;
    let sent = Instant::now();
    let response = kv.put(client::put(key.clone(), key.clone())).await?;
    ensure!(cluster.raft_status(follower)?.leader == Some(leader));
    Ok(Acknowledged {
        revision: response.into_inner().header.context("a header")?.revision,
        write: Write {
            value: key.clone(),
            key,
        },
        sent,
        answered: Instant::now(),
    })
}

/// Waits until the upgraded members are linked with both others.
fn wait_for_links(cluster: &Cluster, upgraded: &[u64]) -> Result<()> {
    for id in upgraded {
        let expected = |link: &Value| link["protocol"] == "grpc";
        wait::until(&format!("the links of member {id}"), DEADLINE, || {
            let status = cluster.get_json(*id, "/v1/status").ok()?;
            let links = status["links"].as_array()?;
            (links.len() == 2 && links.iter().all(expected)).then_some(())
        })?;
    }
    Ok(())
}

/// Checks that every member holds every acknowledged write, with equal hashes.
async fn verify(cluster: &Cluster, base: i64, record: &Record) -> Result<()> {
    ensure!(record.refused.is_empty(), "{:?}", record.refused.first());
    let mut hashes = BTreeSet::new();
    for id in cluster.ids() {
        let url = cluster.url(id)?;
        let verdict = history::verify(&url, PREFIX, base, &record.acknowledged, record).await?;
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn mixed_cluster_forms_through_a_slow_tunnel() -> Result<()> {
    let mut cluster = Cluster::start(cluster::Plan {
        with_network: true,
        program: Some(old_server()?),
        // A follower's read takes two round trips.
        config: "[raft]\nheartbeat_ms = 400\nelection_ms = 3000".to_owned(),
        ..cluster::Plan::default()
    })?;
    for id in [1, 2] {
        cluster.member_mut(id)?.set_program(None);
    }
    for round_trip_ms in [50, 120, 250, 500] {
        for (from, to) in [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)] {
            cluster
                .network()?
                .delay(from, to, Duration::from_millis(round_trip_ms / 2));
        }
        for id in cluster.ids() {
            cluster.respawn(id)?;
        }
        // Each version as leader, and as a follower that forwards writes.
        for leader in [1, 3] {
            make_leader(&cluster, leader)?;
            for id in cluster.ids() {
                let url = format!("{}/v1/kv/key", cluster.member(id)?.http_url());
                let what = format!("a write through member {id} at {round_trip_ms} ms");
                wait::until(&what, DEADLINE, || agent().put(&url).send("value").ok())?;
            }
        }
    }
    Ok(())
}
