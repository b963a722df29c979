//! The startup sequence. Every step that can fail runs before the first listener accepts.

use super::announce::announce;
use super::bootstrap::ClusterOrigin;
use super::controllers::spawn_controllers;
use super::error::StartError;
use super::inquiry::{Responder, ServerState};
use super::listeners::into_tokio;
use super::open::{Opened, blocking, open};
use super::peer_probes::probe_peers;
use super::peers::{MemberHost, connect, follow_members, watch_transport};
use super::predecessor::{self, Lookout};
use super::services::{Parts, Services};
use super::tasks::Tasks;
use super::{Listeners, RunningMember, admission, probes, replay};
use admin_service::Http;
use admin_service::dns;
use admin_service::maintenance::Schedule;
use admin_service::maintenance::monitor::Monitor;
use admin_service::members::Cluster;
use admin_service::members::promotion::promote;
use admin_service::monitoring::log_level::LogLevel;
use admin_service::monitoring::{self, DISK_READS_MAX, Monitoring};
use axum::routing::any;
use config::Addresses;
use config::{Config, TlsFiles};
use consensus::Priority;
use frontend::audit::AuditLog;
use frontend::auth::jwt::Jwt;
use frontend::auth::marks::mark_revocations;
use frontend::kv::compaction::compact;
use frontend::kv::expiry::Expiry;
use frontend::kv::http::no_key;
use frontend::memory::{Budget, evict_slow_clients};
use frontend::raft::peers::Requester;
use frontend::raft::{Identity, LONG_READS_MAX, Raft};
use frontend::server::http;
use frontend::tls::Tls;
use futures::FutureExt;
use replica::peer;
use state_machine::members::MemberRecord;
use state_machine::watch;
use std::sync::{Arc, OnceLock};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Election timeouts that a request waits for a leader: one to detect the failure, one to elect, and one for a split
/// vote.
const LEADER_WAIT_ELECTIONS: u32 = 3;

pub(super) async fn start(
    config: Config,
    listeners: Listeners,
    log_level: Arc<dyn LogLevel>,
) -> Result<RunningMember, StartError> {
    config.validate()?;
    if !config.is_founded() {
        config.validate_bootstrap()?;
    }
    let addresses = listeners
        .addresses()
        .map_err(|source| StartError::Listener {
            listener: "gRPC, HTTP or peer",
            source,
        })?;
    let tls = blocking(config.clone(), |config| {
        Ok(Tls::open(&config.tls, config.limits.handshakes_max)?)
    })
    .await?;
    let jwt = blocking(config.auth.clone(), |auth| Ok(Jwt::open(&auth)?)).await?;
    predecessor::check(&config, &tls).await?;
    let (visits_tx, lookout) = Lookout::new(&config);
    let mut sockets = Sockets {
        grpc: into_tokio("gRPC", listeners.grpc)?,
        http: into_tokio("HTTP", listeners.http)?,
        metrics: listeners
            .metrics
            .map(|it| into_tokio("metrics", it))
            .transpose()?,
        dns: listeners
            .dns
            .map(dns::Listener::new)
            .transpose()
            .map_err(|source| StartError::Listener {
                listener: "DNS",
                source,
            })?,
        addresses,
        bounds: http::Bounds {
            connections_per_address_max: config.limits.connections_per_address_max,
            ..http::Bounds::with_connections(config.limits.connections_max)
        },
        log_level,
        tls: tls.clone(),
        jwt,
        lookout: None,
    };
    let record = record(&config, addresses);
    let (origin, opened) = open(&config, &record, &tls, &listeners.peer).await?;
    let auth = &opened.published.auth;
    auth.tokens().set_ttl(config.auth.token_ttl);
    // Authentication may have been enabled while this member was down.
    auth.mark_stale();
    let requester = Requester::default();
    let audit_log: Arc<dyn AuditLog> = sockets.log_level.clone();
    let cluster = Arc::new(cluster(&config, &origin, &opened, &requester, audit_log));
    let responder = Arc::new(Responder {
        address: record.peer_address.clone(),
        admin: cluster.clone(),
        election: config.raft.election,
        monitoring: OnceLock::new(),
        state_if_ready: ServerState::Ready.into(),
    });
    let host = MemberHost::new(&opened, &cluster, &responder, visits_tx);
    let (record, settings) = connect(&config, record, listeners.peer, &tls, &opened, host)?;
    sockets.lookout = lookout.map(|lookout| (lookout, settings));
    Ok(serve(
        config, sockets, origin, opened, cluster, record, responder,
    ))
}

/// The client listeners and their settings.
struct Sockets {
    grpc: tokio::net::TcpListener,
    http: tokio::net::TcpListener,
    metrics: Option<tokio::net::TcpListener>,
    dns: Option<dns::Listener>,
    addresses: Addresses,
    bounds: http::Bounds,
    log_level: Arc<dyn LogLevel>,
    tls: Tls,
    jwt: Option<Jwt>,
    /// The lookout for an earlier center, which clients wait for, and the settings of the peer port.
    lookout: Option<(Lookout, peer::Settings)>,
}

/// Starts everything that serves on top of the group. Nothing here can fail.
fn serve(
    config: Config,
    mut sockets: Sockets,
    origin: ClusterOrigin,
    opened: Opened,
    cluster: Arc<Cluster>,
    record: MemberRecord,
    responder: Arc<Responder>,
) -> RunningMember {
    let (stop, cut) = (CancellationToken::new(), CancellationToken::new());
    let requester = cluster.requester.clone();
    let mut tasks = Tasks::default();
    start_store_tasks(&config, &opened, &mut tasks, &stop);
    let watches = start_watches(&config, &opened, &mut tasks, &stop);
    cluster.watches.get_or_init(|| watches.clone());
    let raft = Arc::new(raft(&config, &opened, &cluster, &record, &cut));
    let parts = Parts {
        raft: Arc::clone(&raft),
        admin: cluster.clone(),
        watches,
        leases: opened.leases,
        brokers: opened.brokers,
        jwt: sockets.jwt.take(),
        lease_ttl_min: config.lease_ttl_min(),
    };
    let services = Services::new(&config, parts);
    let (shutdown_timeout, transfer_timeout) =
        (config.limits.shutdown_timeout, config.raft.election);
    let members = opened.published.members;
    let following = follow_members(
        record.clone(),
        origin.addresses,
        config.join.clone(),
        Arc::clone(&cluster),
        stop.clone(),
    );
    tasks.spawn("members", following);
    let watching = watch_transport(requester.clone(), stop.clone());
    tasks.spawn("peer connections", watching);
    let probing = probe_peers(Arc::clone(&services.frontend), stop.clone());
    tasks.spawn("peer probes", probing);
    let listener = (config.advertise.peer.is_none()).then_some(sockets.addresses.peer);
    if config.tls.client.crl.is_some() {
        let marking = mark_revocations(Arc::clone(&raft), sockets.tls.clone(), stop.clone());
        tasks.spawn("revocations", marking);
    }
    if config.wants_logins {
        tasks.spawn(
            "logins",
            admission::warn_if_open(Arc::clone(&raft), stop.clone()),
        );
    }
    let announcing = announce(raft, record, listener, stop.clone());
    tasks.spawn("announcement", announcing);
    let promoting = promote(
        opened.handle.clone(),
        members,
        cluster.formed.clone(),
        stop.clone(),
    );
    tasks.spawn("promotion", promoting);
    tasks.spawn(
        "initial data format",
        Arc::clone(&services.members.gate).run(stop.clone()),
    );
    spawn_controllers(&services, &mut tasks, &stop);
    let monitor = Monitor {
        service: Arc::clone(&services.maintenance),
        log: opened.log,
        interval: config.storage.corruption_check_interval,
    };
    tasks.spawn("corruption checks", monitor.run(stop.clone()));
    if let Some(schedule) = Schedule::new(&config, &services.maintenance) {
        tasks.spawn("backups", schedule.run(stop.clone()));
    }
    let addresses = sockets.addresses;
    let tls = sockets.tls.clone();
    let quiet_time = admission::start(&config, &cluster, sockets.lookout.take(), &mut tasks, &stop);
    listen(
        config, sockets, quiet_time, &services, &responder, &mut tasks, &stop,
    );
    RunningMember {
        addresses,
        tls,
        auth: services.auth,
        responder,
        shutdown_timeout,
        transfer_timeout,
        handle: opened.handle,
        group: opened.group,
        requester,
        cluster,
        tasks,
        stop,
        cut,
    }
}

/// Serves clients on all their ports.
fn listen(
    config: Config,
    sockets: Sockets,
    quiet_time: std::time::Duration,
    services: &Services,
    responder: &Responder,
    tasks: &mut Tasks,
    stop: &CancellationToken,
) {
    let replayed = replay::finished(
        services.frontend.raft.handle.clone(),
        quiet_time,
        stop.clone(),
    );
    if let Some(listener) = sockets.dns {
        let server = dns::Server::new(&config.dns, Arc::clone(&services.placement));
        let serving = listener.serve(server, stop.clone());
        tasks.spawn("DNS", replayed.clone().then(|()| serving));
    }
    let frontend = &services.frontend;
    let limits = http::Limits::of(&frontend.raft);
    let monitoring = Arc::new(Monitoring {
        config,
        addresses: sockets.addresses,
        frontend: Arc::clone(frontend),
        admin: Arc::clone(&services.members.admin),
        leases: Arc::clone(&services.lease.leases),
        brokers: Arc::clone(&services.placement.controller),
        watches: services.watch.watches.clone(),
        maintenance: Arc::clone(&services.maintenance),
        log_level: sockets.log_level,
        tls: sockets.tls.clone(),
        started: tokio::time::Instant::now(),
        disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
        readers: Arc::new(Semaphore::new(monitoring::events::READERS_MAX)),
        leadership: Default::default(),
        history: Default::default(),
    });
    let shared = Http::new(&limits, &frontend.raft, &monitoring);
    responder.monitoring.get_or_init(|| shared.clone());
    probes::serve(sockets.metrics, &shared, tasks, stop);
    let recording = monitoring::events::record_leader_changes(shared.clone(), stop.clone());
    tasks.spawn("leader changes", recording);
    let sampling = monitoring::history::record(
        shared.clone(),
        Arc::clone(&services.placement),
        stop.clone(),
    );
    tasks.spawn("status history", sampling);
    let api = monitoring::routes().with_state(shared);
    let api = api.merge(services.http(&limits));
    let undocumented = crate::console::routes().route("/v1/kv/", any(no_key));
    let (tls, pages) = (
        sockets.tls,
        http::router(frontend, limits, api, undocumented),
    );
    tasks.spawn("certificates", tls.clone().keep(stop.clone()));
    let memory = Arc::clone(&frontend.raft.memory);
    let evicting = evict_slow_clients(Arc::clone(&memory), stop.clone());
    tasks.spawn("slow clients", evicting);

    let acceptor = tls.grpc_acceptor();
    let serving = frontend::server::grpc::serve(
        sockets.grpc,
        acceptor,
        Arc::clone(frontend),
        services.grpc(),
        pages.clone(),
        stop.clone(),
    );
    tasks.spawn("gRPC", replayed.clone().then(|()| serving));
    let acceptor = tls.http_acceptor();
    let serving = http::serve(
        sockets.http,
        acceptor,
        pages,
        sockets.bounds,
        memory,
        stop.clone(),
    );
    tasks.spawn("HTTP", async move {
        replayed.await;
        serving.await;
        Ok::<(), !>(())
    });
}

fn raft(
    config: &Config,
    opened: &Opened,
    cluster: &Cluster,
    record: &MemberRecord,
    abort: &CancellationToken,
) -> Raft {
    Raft {
        handle: opened.handle.clone(),
        state: opened.state.clone(),
        published: opened.published.clone(),
        peers: cluster.requester.clone(),
        identity: identity(config, cluster.cluster_id, record),
        limits: config.limits.clone(),
        quota_bytes: config.storage.quota_bytes,
        leader_wait: LEADER_WAIT_ELECTIONS * config.raft.election,
        long_reads: Arc::new(Semaphore::new(LONG_READS_MAX)),
        memory: Budget::within(
            config.limits.client_memory_bytes,
            Some(config.storage.memory_bytes).filter(|bytes| *bytes > 0),
        ),
        formed: cluster.formed.clone(),
        draining: CancellationToken::new(),
        abort: abort.clone(),
    }
}

/// Starts auto-compaction, and the task that acts on the deadlines of keys.
fn start_store_tasks(
    config: &Config,
    opened: &Opened,
    tasks: &mut Tasks,
    stop: &CancellationToken,
) {
    let published = Arc::clone(&opened.published.kv);
    let handle = opened.handle.with_priority(Priority::Vital);
    let expiry = Expiry {
        handle: handle.clone(),
        state: opened.state.clone(),
        published: Arc::clone(&published),
        grace: config.storage.deadline_grace,
    };
    tasks.spawn("key deadlines", expiry.run(stop.clone()));
    let storage = config.storage.clone();
    tasks.spawn(
        "compaction",
        compact(
            storage,
            config.data_path.clone(),
            handle,
            published,
            stop.clone(),
        ),
    );
}

/// Starts the watch hub, and the task that notifies it of a prolonged loss of the leader.
fn start_watches(
    config: &Config,
    opened: &Opened,
    tasks: &mut Tasks,
    stop: &CancellationToken,
) -> watch::Hub {
    let (hub, runner) = watch::Hub::new(watch::Parts {
        state: opened.state.clone(),
        published: Arc::clone(&opened.published.kv),
        recent: Arc::clone(&opened.published.recent),
        limits: config.limits.watches(),
        tuning: config.limits.watch_tuning(),
    });
    tasks.spawn("watches", frontend::watch::run_hub(runner, stop.clone()));
    let leader_wait = LEADER_WAIT_ELECTIONS * config.raft.election;
    let handle = opened.handle.clone();
    let following = watch::follow_leader(handle, hub.clone(), leader_wait, stop.clone());
    tasks.spawn("leader of watches", following);
    hub
}

/// This member's identity as reported to clients.
fn identity(config: &Config, cluster_id: u64, record: &MemberRecord) -> Identity {
    let peer_scheme = scheme(&config.tls.peer);
    Identity {
        cluster_id,
        node_id: config.node_id,
        alias: config.node_alias.clone(),
        cluster_name: config.cluster_name.clone(),
        client_urls: record.client_urls.clone(),
        peer_urls: vec![format!("{peer_scheme}://{}", record.peer_address)],
        peer_scheme,
    }
}

/// The record that this member announces.
fn record(config: &Config, addresses: Addresses) -> MemberRecord {
    let advertised = config.advertised(addresses.peer, addresses.grpc, addresses.http);
    let scheme = scheme(&config.tls.client);
    MemberRecord {
        id: config.node_id,
        alias: config.node_alias.clone(),
        peer_address: advertised.peer,
        client_urls: vec![format!("{scheme}://{}", advertised.client)],
        http_url: format!("{scheme}://{}", advertised.http),
        ..MemberRecord::default()
    }
}

/// The URL scheme of a port.
fn scheme(files: &TlsFiles) -> &'static str {
    if files.is_set() { "https" } else { "http" }
}

fn cluster(
    config: &Config,
    origin: &ClusterOrigin,
    opened: &Opened,
    requester: &Requester,
    audit_log: Arc<dyn AuditLog>,
) -> Cluster {
    Cluster {
        node_id: config.node_id,
        cluster_id: origin.cluster_id,
        cluster_name: config.cluster_name.clone(),
        handle: opened.handle.clone(),
        state: opened.state.clone(),
        published: opened.published.clone(),
        requester: requester.clone(),
        request_timeout: config.limits.request_timeout,
        heartbeat: config.raft.heartbeat,
        started: tokio::time::Instant::now(),
        watches: OnceLock::new(),
        initial_format: config.storage.initial_format,
        removed: CancellationToken::new(),
        formed: CancellationToken::new(),
        is_peer_port_open: !config.cluster_token.is_required() && !config.tls.peer.is_set(),
        wants_logins: config.wants_logins,
        audit_log,
    }
}
