//! A fleet under a center of a release and this build: both agree on its state under either leader, and the center
//! rolls back while the release reads its data format.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, cluster, wait};
use placement_client::Options;
use placement_client::broker::{Broker, LoadReport, Registration};
use placement_client::cluster::{NewGroup, Resource, Rules, ShardId, cluster as named};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{compare_state_hashes, make_leader, old_server, wait_until_restart_is_safe};
use crate::format::directory_format;
use crate::pinned::DEADLINE;
use crate::requests::http;

const SHARDS: u32 = 12;
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// Sends a request about the fleet to a member, until it succeeds with a response that `is_expected`.
fn request(
    center: &Cluster,
    member: u64,
    line: &str,
    body: Value,
    is_expected: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let (method, path) = line.split_once(' ').context("a method and a path")?;
    let path = format!("/v1/clusters/worker:main/{path}");
    let mut last = String::new();
    let response = wait::until(line, DEADLINE, || {
        let response = http(center.member(member).ok()?, method, &path, body.clone());
        last = format!("{response:?}");
        response.ok().filter(&is_expected)
    });
    response.context(last)
}

/// A worker that reports requests, and CPU while `with_cpu` says so. It publishes the error of its last report.
fn work(
    broker: Broker,
    with_cpu: watch::Receiver<bool>,
    error_tx: watch::Sender<String>,
) -> Result<JoinHandle<()>> {
    let mut assignments = broker.assignments()?;
    let reporting = async move {
        let mut reporter = broker.load_reporter();
        let mut reports = tokio::time::interval(REPORT_INTERVAL);
        while with_cpu.has_changed().is_ok() {
            let mut report = LoadReport::default();
            report.set_capacity(Resource::Requests, 1_500);
            report.set_capacity(Resource::Cpu, 1_000 * u64::from(*with_cpu.borrow()));
            for number in 0..SHARDS {
                report.set_load(ShardId { group: 1, number }, Resource::Requests, 100);
            }
            let error = reporter.send(&report).await.err();
            error_tx.send_replace(error.map(|error| error.to_string()).unwrap_or_default());
            reports.tick().await;
        }
    };
    Ok(tokio::spawn(async move {
        tokio::join!(reporting, async {
            while assignments.next().await.is_ok() {}
        });
    }))
}

fn switch(center: &mut Cluster, id: u64, program: Option<PathBuf>) -> Result<()> {
    wait_until_restart_is_safe(center, id)?;
    // After a kill, the next version replays the log of the last one.
    center.kill(id)?;
    center.member_mut(id)?.set_program(program);
    center.restart(id).map(drop)
}

/// A drain and the plan that follows it, and the requests that only the leader can answer.
fn administer(center: &Cluster, member: u64) -> Result<()> {
    let send = |line, body| request(center, member, line, body, |_| true);
    let show = |line, is_expected: fn(&Value) -> bool| {
        request(center, member, line, Value::Null, is_expected)
    };
    show("GET load", |load| {
        load["by_load"] == true && load["waiting"].is_null()
    })?;
    send(
        "PATCH nodes/1",
        json!({ "labels": { "rack": format!("r{member}") } }),
    )?;
    send(
        "PUT groups/jobs/rules",
        json!({ "forbid": [format!("tier=t{member}")] }),
    )?;
    send("POST nodes/1/drain", Value::Null)?;
    show("GET nodes/1", |broker| broker["replicas"] == 0)?;
    send("POST nodes/1/undrain", Value::Null)?;
    show("GET nodes/1", |broker| {
        broker["replicas"].as_u64() > Some(0)
    })?;
    send("GET health", Value::Null).map(drop)
}

/// Three released members, and six workers that share a group.
async fn released_fleet(
    cpu_rx: watch::Receiver<bool>,
    error_tx: watch::Sender<String>,
) -> Result<(Cluster, Vec<JoinHandle<()>>)> {
    let center = Cluster::start(cluster::Plan {
        program: Some(old_server()?),
        config: "[storage]\ncorruption_check_interval_ms = 1000".to_owned(),
        ..cluster::Plan::default()
    })?;
    let client = Options::new(center.urls()).deadline(DEADLINE).client()?;
    let name = named("worker", "main");
    let mut workers = Vec::new();
    for id in 1..=6 {
        let broker = client
            .register(&Registration::new(name.clone(), id)?, |_| {})
            .await?;
        workers.push(work(broker, cpu_rx.clone(), error_tx.clone())?);
        request(
            &center,
            1,
            &format!("GET nodes/{id}"),
            Value::Null,
            |broker| broker["state"] == "serving",
        )?;
    }
    client
        .create_assignment_group(&name, "jobs", SHARDS, Rules::default())
        .await?;
    let settings = json!({ "report_interval_ms": 300, "cooldown_ms": 0 });
    request(&center, 1, "PATCH load/settings", settings, |_| true)?;
    Ok((center, workers))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn format_3_members_agree_on_a_fleet_that_reports_cpu_and_roll_back() -> Result<()> {
    agree_and_roll_back(3).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn format_4_members_agree_on_a_fleet_and_roll_back() -> Result<()> {
    agree_and_roll_back(4).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn format_5_members_agree_on_a_fleet_and_roll_back() -> Result<()> {
    agree_and_roll_back(5).await
}

async fn agree_and_roll_back(format: u8) -> Result<()> {
    let (_cpu_tx, cpu_rx) = watch::channel(true);
    let (mut center, _workers) = released_fleet(cpu_rx, watch::Sender::default()).await?;
    for program in [None, Some(old_server()?)] {
        for id in center.ids() {
            switch(&mut center, id, program.clone())?;
            make_leader(&center, 2)?;
            administer(&center, 1)?;
            compare_state_hashes(&center, 2)?;
        }
        assert_eq!(directory_format(&center.member(1)?.data())?, format);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn format_2_members_agree_on_a_fleet_and_roll_back_until_it_reports_cpu() -> Result<()> {
    let old = Some(old_server()?);
    let (cpu_tx, cpu_rx) = watch::channel(false);
    let (error_tx, error_rx) = watch::channel(String::new());
    let (mut center, mut workers) = released_fleet(cpu_rx, error_tx).await?;
    let client = Options::new(center.urls()).deadline(DEADLINE).client()?;
    let name = named("worker", "main");
    let adoption = client
        .create(&name, NewGroup::new("kept", 1).adopt_from(2))
        .await;
    ensure!(
        format!("{adoption:?}").contains("needs version 0.4.0"),
        "{adoption:?}"
    );

    cpu_tx.send(true)?;
    // Member 1 is upgraded after the first round, so each version then forwards to the other.
    for (leader, member) in [(2, 3), (2, 1), (1, 2)] {
        make_leader(&center, leader)?;
        let failed = format!("GET nodes/{}", workers.len());
        workers.pop().context("a worker")?.abort();
        request(&center, member, &failed, Value::Null, |broker| {
            broker["leaders"] == 0
        })?;
        administer(&center, member)?;
        wait::until("the notice about CPU", DEADLINE, || {
            error_rx.borrow().contains("ignores cpu").then_some(())
        })?;
        switch(&mut center, 1, None)?;
        compare_state_hashes(&center, 2)?;
    }
    cpu_tx.send(false)?;
    for program in [None, old.clone(), None] {
        for id in center.ids() {
            switch(&mut center, id, program.clone())?;
        }
        administer(&center, 3)?;
        compare_state_hashes(&center, 2)?;
    }
    assert_eq!(directory_format(&center.member(1)?.data())?, 1);

    cpu_tx.send(true)?;
    request(&center, 1, "GET load", Value::Null, |load| {
        load["nodes"][0]["capacity"]["cpu"] == 1_000
    })?;
    administer(&center, 2)?;
    let refusal = format!(
        "{:#}",
        switch(&mut center, 1, old).expect_err("it is too old")
    );
    ensure!(refusal.contains("has format 3"), "{refusal}");
    center.member_mut(1)?.set_program(None);
    center.restart(1)?;
    compare_state_hashes(&center, 2)
}
