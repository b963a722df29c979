//! `/metrics`: collects all metrics into one Prometheus page.

mod etcd;
mod group;
mod grpc;
pub mod process;
mod tls;

use crate::server::http::Shared;
use crate::server::http::reference::{Api, about};
use super::status::VERSION;
use crate::members::progress;
use crate::metrics::text::{CONTENT_TYPE, Kind, Page};
use crate::placement::metrics::brokers;
use crate::registry::metrics::coordination;
use etcd::etcd;
use group::{group, syncs};
use grpc::{grpc_listener, rpcs};
use crate::lease::metrics::leases;
use crate::members::metrics::{links, members, peers};
use crate::metrics::{process, store};
use crate::members::metrics::snapshots::snapshots;
use tls::tls;
use axum::extract::State;
use axum::response::IntoResponse;
use http::header;

/// The route.
pub(crate) fn routes() -> Api<Shared> {
    let text = "Returns this member's metrics in the Prometheus text format.";
    let about = about("get_metrics", text).returns_any(200, "text/plain");
    Api::section("node").get("/metrics", metrics, about)
}

async fn metrics(State(shared): State<Shared>) -> impl IntoResponse {
    // A scrape must not fail because one metric is unavailable.
    let disk_bytes = match shared
        .disk_read(|context| context.state().disk_bytes())
        .await
    {
        Ok(measured) => measured
            .inspect_err(|error| log::warn!("measure the disk usage: {error}"))
            .ok(),
        Err(_) => None,
    };
    let parts = &shared.parts;
    let mut page = Page::default();
    let status = parts.context.handle().status();
    group(&mut page, &status, parts.context.handle().counters());
    members(
        &mut page,
        status.voters.len(),
        status.learners.len(),
        !status.outgoing.is_empty(),
    );
    peers(&mut page, &progress(&status, parts.config.raft.heartbeat));
    let connections = parts.admin.links();
    links(&mut page, &connections);
    etcd(
        &mut page,
        status.node_id,
        parts.context.metrics(),
        &connections,
    );
    snapshots(
        &mut page,
        &status,
        parts.context.handle().counters(),
        &connections,
    );
    store(
        &mut page,
        parts.context.published(),
        parts.config.storage.quota_bytes,
        disk_bytes,
    );
    crate::maintenance::metrics::alarms(&mut page, &parts.context);
    leases(&mut page, parts.context.leases().published());
    brokers(
        &mut page,
        parts.context.placement(),
        parts.context.brokers(),
    );
    coordination(&mut page, parts.context.coordination());
    syncs(&mut page, parts.context.handle().counters());
    rpcs(&mut page, parts.context.metrics());
    grpc_listener(&mut page, parts.context.metrics());
    tls(&mut page, &parts.tls);
    process(&mut page);
    requests(&mut page, &shared);
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], page.finish())
}

fn requests(page: &mut Page, shared: &Shared) {
    let counters = &shared.limits.counters;
    let name = "placement_http_requests_total";
    page.family(
        Kind::Counter,
        name,
        "HTTP requests handled, by route and status.",
    );
    for ((route, status), count) in counters.handled() {
        page.sample(
            name,
            &[("route", &route), ("code", &status.to_string())],
            count,
        );
    }
    page.value(
        Kind::Counter,
        "placement_http_panics_total",
        "HTTP handlers that panicked.",
        counters.panics(),
    );
    page.family(
        Kind::Gauge,
        "placement_build_info",
        "Always 1; the label holds the version.",
    );
    page.sample("placement_build_info", &[("version", VERSION)], 1);
    let uptime = shared.started.elapsed().as_secs_f64();
    page.value(
        Kind::Gauge,
        "placement_uptime_seconds",
        "Seconds since the member started.",
        uptime,
    );
}
