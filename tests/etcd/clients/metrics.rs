//! The metrics that etcd's standard alerts read.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use harness::client::{get, put};
use harness::server::START_DEADLINE;
use harness::{Cluster, Server, wait};

use super::page;
use super::wire::{PUT, RANGE, Wire, plain};

fn sample(server: &Server, series: &str) -> Result<f64> {
    let page = page(server, "/metrics")?;
    let mut lines = page.lines();
    let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("no {series}"))?.parse()?)
}

fn becomes_positive(server: &Server, series: &str) -> Result<()> {
    wait::until(series, START_DEADLINE, || {
        (sample(server, series).ok()? > 0.0).then_some(())
    })
}

#[test]
fn etcd_alert_metrics_track_activity() -> Result<()> {
    let now = || anyhow::Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64());
    let before = now()?;
    let mut cluster = Cluster::three()?;
    let id = cluster.leader(START_DEADLINE)?;
    let other = cluster.others(id)[0];
    let leader = cluster.member(id)?;
    // The kernel gives its boot time in whole seconds.
    let started = sample(leader, "process_start_time_seconds")?;
    assert!((before - 2.0..now()? + 2.0).contains(&started), "{started}");

    let mut wire = Wire::connect(leader)?;
    wire.call(PUT, &plain(&put("key", vec![0; 30_000])))?;
    let sent = "etcd_network_client_grpc_sent_bytes_total";
    assert!(sample(leader, "etcd_network_client_grpc_received_bytes_total")? > 30_000.0);
    assert!(sample(leader, sent)? < 30_000.0);
    wire.call(RANGE, &plain(&get("key")))?;
    wait::until(sent, START_DEADLINE, || {
        (sample(leader, sent).ok()? > 30_000.0).then_some(())
    })?;
    becomes_positive(leader, "etcd_disk_backend_commit_duration_seconds_sum")?;
    let to = format!("{{To=\"{other}\"}}");
    let round_trip = format!("etcd_network_peer_round_trip_time_seconds_sum{to}");
    becomes_positive(leader, &round_trip)?;

    let failures = format!("etcd_network_peer_sent_failures_total{to}");
    let failed_before = sample(leader, &failures)?;
    cluster.kill(other)?;
    let leader = cluster.member(id)?;
    wait::until(&failures, START_DEADLINE, || {
        (sample(leader, &failures).ok()? > failed_before).then_some(())
    })
}
