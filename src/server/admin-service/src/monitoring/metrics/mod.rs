//! `/metrics`: collects all metrics into one Prometheus page.

mod etcd;
mod group;
mod grpc;
mod health;
pub mod process;
mod tls;

use super::Shared;
use crate::members::metrics::snapshots::snapshots;
use crate::members::metrics::{links, members, peers};
use crate::members::progress;
use crate::registry::metrics::registry;
use axum::Extension;
use axum::extract::State;
use axum::response::IntoResponse;
use etcd::{etcd, peer_traffic};
use frontend::VERSION;
use frontend::lease::metrics::leases;
use frontend::memory::Budget;
use frontend::metrics::count;
use frontend::metrics::text::{CONTENT_TYPE, Kind, Page};
use frontend::raft::{Caller, Client};
use frontend::server::http::reference::{Api, about};
use group::{group, syncs};
use grpc::{grpc_listener, rpcs};
use http::{HeaderMap, header};
use placement_model::entity::Cluster;
use placement_service::metrics::brokers;
use placement_service::names::full_name;
use state_machine::auth::{self, ClusterAccess, Rule};
use std::sync::Arc;
use std::time::Duration;
use tls::tls;

/// After this time, a scrape is served as if it had no login.
const LOGIN_TIME: Duration = Duration::from_secs(2);

pub fn routes() -> Api<Shared> {
    let text = "Returns this member's metrics in the Prometheus text format.";
    let about = about("get_metrics", text).returns_any(200, "text/plain");
    Api::section("node").get("/metrics", metrics, about)
}

/// The user of a scrape that has brought a login.
async fn scraper(shared: &Shared, headers: &HeaderMap, client: &Client) -> Option<Arc<Caller>> {
    let has_login =
        headers.contains_key(header::AUTHORIZATION) || client.certificate_name.is_some();
    let authenticator = &shared.service.frontend.authenticator;
    let identifying =
        has_login.then(|| authenticator.authenticate(Rule::User, None, headers, client))?;
    tokio::time::timeout(LOGIN_TIME, identifying)
        .await
        .ok()?
        .ok()
}

async fn metrics(
    State(shared): State<Shared>,
    client: Option<Extension<Client>>,
    headers: HeaderMap,
) -> impl IntoResponse {
    let client = client.map(|client| client.0).unwrap_or_default();
    let scraper = scraper(&shared, &headers, &client).await;
    let users = shared.raft.auth().state();
    let shows_names = |cluster: &Cluster| {
        let name = full_name(cluster);
        let is_open = |users: &Arc<auth::State>| {
            !(users.is_enabled() && (users.is_closed(&name) || users.needs_grant(&name)))
        };
        let access = scraper
            .as_ref()
            .and_then(|caller| caller.access(&name).ok());
        users.as_ref().is_some_and(is_open) || access >= Some(ClusterAccess::Read)
    };
    // A scrape must not fail because one metric is unavailable.
    let disk_bytes = match shared.disk_read(|raft| raft.state.disk_bytes()).await {
        Ok(measured) => measured
            .inspect_err(|error| log::warn!("measure the disk usage: {error}"))
            .ok(),
        Err(_) => None,
    };
    let parts = &shared.service;
    let mut page = Page::default();
    let status = shared.raft.handle.status();
    group(&mut page, &status, shared.raft.handle.counters());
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
        &parts.frontend.metrics,
        &connections,
    );
    peer_traffic(&mut page, &shared.raft.peers, &connections);
    frontend::watch::metrics::watches(&mut page, parts.watches.metrics());
    client_memory(&mut page, &shared.raft.memory);
    snapshots(
        &mut page,
        &status,
        shared.raft.handle.counters(),
        &connections,
    );
    frontend::kv::metrics::store(
        &mut page,
        &shared.raft.published.kv,
        parts.config.storage.quota_bytes,
        disk_bytes,
    );
    crate::maintenance::metrics::alarms(&mut page, &shared.raft);
    crate::maintenance::metrics::backups(&mut page, &parts.config.backup, &parts.maintenance);
    leases(
        &mut page,
        parts.leases.published(),
        parts.config.limits.leases_max,
    );
    brokers(
        &mut page,
        &shared.raft.published.placement,
        &parts.brokers,
        &shows_names,
    );
    registry(&mut page, &shared.raft.published.registry);
    health::write(&mut page, &shared.raft.published.placement, &parts.history);
    syncs(&mut page, shared.raft.handle.counters());
    rpcs(&mut page, &parts.frontend.metrics);
    grpc_listener(&mut page, &parts.frontend.metrics);
    tls(&mut page, &parts.tls);
    process::process(&mut page);
    requests(&mut page, &shared);
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], page.finish())
}

fn client_memory(page: &mut Page, budget: &Budget) {
    let name = "placement_client_memory_bytes";
    let help = "Memory held for the requests, responses and watch buffers of clients.";
    page.gauge(name, help, budget.used());
    let name = "placement_client_memory_limit_bytes";
    page.gauge(name, "The budget for that memory.", budget.limit());
    let name = "placement_client_memory_refusals_total";
    let help = "Requests refused because the budget was used up.";
    page.counter(name, help, count(&budget.refusals));
    let name = "placement_client_memory_evictions_total";
    let help = "Requests and streams of slow clients that were ended to free their memory.";
    page.counter(name, help, count(&budget.evictions));
}

fn requests(page: &mut Page, shared: &Shared) {
    let counters = &shared.limits.counters;
    let name = "placement_http_requests_total";
    let help = "HTTP requests handled, by route and status.";
    page.family(Kind::Counter, name, help);
    for ((route, status), count) in counters.handled() {
        page.sample(
            name,
            &[("route", &route), ("code", &status.to_string())],
            count,
        );
    }
    let name = "placement_http_panics_total";
    let help = "HTTP handlers that panicked.";
    page.counter(name, help, counters.panics());
    let name = "placement_log_lines_lost_total";
    let help = "Log lines that could not be written, by appender.";
    page.family(Kind::Counter, name, help);
    for (appender, lost) in shared.service.log_level.lines_lost() {
        page.sample(name, &[("appender", appender)], lost);
    }
    let name = "placement_build_info";
    let help = "Always 1; the label holds the version.";
    page.family(Kind::Gauge, name, help);
    page.sample(name, &[("version", VERSION)], 1);
    let uptime = shared.service.started.elapsed().as_secs_f64();
    let name = "placement_uptime_seconds";
    let help = "Seconds since the member started.";
    page.gauge(name, help, uptime);
}
