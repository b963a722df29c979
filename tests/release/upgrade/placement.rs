//! A fleet under a center of a release and this build: both agree on its state under either leader, and the center
//! rolls back while the release reads its data format.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::{Cluster, cluster, wait};
use placement_client::Options;
use placement_client::broker::{Broker, LoadReport, Registration};
use placement_client::cluster::{Resource, Rules, ShardId, cluster as named};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    RELEASED_FORMAT, compare_state_hashes, make_leader, old_server, wait_until_restart_is_safe,
};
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
fn work(broker: Broker) -> Result<JoinHandle<()>> {
    let mut assignments = broker.assignments()?;
    let reporting = async move {
        let mut reporter = broker.load_reporter();
        let mut reports = tokio::time::interval(REPORT_INTERVAL);
        loop {
            let mut report = LoadReport::default();
            report.set_capacity(Resource::Requests, 1_500);
            report.set_capacity(Resource::Cpu, 1_000);
            for number in 0..SHARDS {
                report.set_load(ShardId { group: 1, number }, Resource::Requests, 100);
            }
            // A report fails while its member restarts.
            let _ = reporter.send(&report).await;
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
async fn released_fleet() -> Result<(Cluster, Vec<JoinHandle<()>>)> {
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
        workers.push(work(broker)?);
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
async fn members_agree_on_a_fleet_and_roll_back() -> Result<()> {
    let (mut center, _workers) = released_fleet().await?;
    for program in [None, Some(old_server()?)] {
        for id in center.ids() {
            switch(&mut center, id, program.clone())?;
            make_leader(&center, 2)?;
            administer(&center, 1)?;
            compare_state_hashes(&center, 2)?;
        }
        assert_eq!(
            directory_format(&center.member(1)?.data())?,
            RELEASED_FORMAT
        );
    }
    Ok(())
}
