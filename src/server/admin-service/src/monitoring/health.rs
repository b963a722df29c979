//! `/health`, `/livez` and `/readyz`, in etcd's formats.
//!
//! Live means that this member can read its own state and is not stuck. Ready means that it would help to keep the
//! quorum: it also needs a linearizable read, a vote, links to the other voters and no corruption. A new cluster must
//! also accept writes.

use super::Shared;
use crate::members::{MemberView, describe_stall};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use frontend::server::http::decode::lenient_values;
use frontend::server::http::error::ApiError;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use futures::future::{join_all, try_join_all};
use http::{StatusCode, Uri, header};
use protocol::etcdserverpb::RangeRequest;
use serde::Serialize;
use state_machine::kv::{self, ReadFailure};
use std::fmt::Write;
use std::time::Duration;
use utoipa::ToSchema;

const SERIALIZABLE: Parameter = Parameter::new(
    "serializable",
    Values::Flag,
    "Checks only this member, without the leader.",
);
const EXCLUDE_ALARM: Parameter = Parameter::new(
    "exclude",
    Values::Text,
    "An alarm to ignore: `NOSPACE` or `CORRUPT`.",
);
const VERBOSE: Parameter = Parameter::new("verbose", Values::Flag, "Returns one line per check.");
const EXCLUDE: Parameter =
    Parameter::new("exclude", Values::Text, "Comma-separated checks to skip.");
const CHECK_LIVE: Parameter = Parameter::new(
    "check",
    Values::Word(&["serializable_read", "not_stuck"]),
    "The name of a check.",
);
const CHECK_READY: Parameter = Parameter::new(
    "check",
    Values::Word(&[
        "data_corruption",
        "serializable_read",
        "linearizable_read",
        "non_learner",
        "progress",
        "peer_links",
        "formed",
    ]),
    "The name of a check.",
);

/// The routes. Their parameters are read as leniently as etcd reads them.
pub fn routes() -> Api<Shared> {
    let text = "text/plain";
    let plain = |id, summary| {
        about(id, summary)
            .returns_any(200, text)
            .returns_any(503, text)
    };
    let checks = |id, summary| plain(id, summary).query(&[VERBOSE, EXCLUDE]);
    Api::section("node")
        .get(
            "/health",
            health,
            about(
                "get_health",
                "Reports whether this member is healthy, in etcd's format.",
            )
            .query(&[SERIALIZABLE, EXCLUDE_ALARM])
            .returns::<Health>(200)
            .returns::<Health>(503),
        )
        .get(
            "/livez",
            livez,
            checks(
                "get_liveness",
                "Reports whether this member can read its own state and is not stuck. If not, \
                 restart it.",
            ),
        )
        .get(
            "/livez/{check}",
            livez_one,
            plain("get_liveness_check", "Runs one check of `/livez`.")
                .path(CHECK_LIVE, "serializable_read"),
        )
        .get(
            "/readyz",
            readyz,
            checks(
                "get_readiness",
                "Reports whether this member can serve. If not, send requests elsewhere.",
            ),
        )
        .get(
            "/readyz/{check}",
            readyz_one,
            plain("get_readiness_check", "Runs one check of `/readyz`.")
                .path(CHECK_READY, "linearizable_read"),
        )
}

/// etcd's health response.
#[derive(Debug, Serialize, ToSchema)]
struct Health {
    /// `true` or `false`, as text.
    health: &'static str,
    /// Why the member is unhealthy; empty if it is healthy.
    reason: String,
}

/// One health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    /// No read or scan has met corruption here, and no CORRUPT alarm names this member.
    DataCorruption,
    /// The local state can be read.
    SerializableRead,
    /// A read barrier succeeds.
    LinearizableRead,
    /// This member is a voter.
    NonLearner,
    /// The Raft task, the log and apply have made progress within the request timeout.
    Progress,
    /// The Raft task, the log and apply have made progress within [`STUCK_TIMEOUTS`] request timeouts.
    NotStuck,
    /// This member could form a quorum without the leader, unless too few others are up.
    PeerLinks,
    /// A new cluster has enough voters to accept writes.
    Formed,
}

/// A restart costs more than a wait, so a member counts as stuck only after this many request timeouts.
const STUCK_TIMEOUTS: u32 = 6;

const LIVE: &[Check] = &[Check::SerializableRead, Check::NotStuck];
const READY: &[Check] = &[
    Check::DataCorruption,
    Check::SerializableRead,
    Check::LinearizableRead,
    Check::NonLearner,
    Check::Progress,
    Check::PeerLinks,
    Check::Formed,
];

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
            Check::Progress => "progress",
            Check::NotStuck => "not_stuck",
            Check::PeerLinks => "peer_links",
            Check::Formed => "formed",
        }
    }

    async fn run(self, shared: &Shared) -> Result<(), String> {
        match self {
            Check::DataCorruption => shared.raft.corruption().map_or(Ok(()), Err),
            Check::SerializableRead => local_read(shared).await,
            Check::LinearizableRead => linearizable_read(shared).await,
            Check::Progress => progress(shared, shared.limits.timeout),
            Check::NotStuck => progress(shared, STUCK_TIMEOUTS * shared.limits.timeout),
            Check::PeerLinks => peer_links(shared).await,
            Check::Formed => shared
                .raft
                .check_formed()
                .map_err(|error| error.to_string()),
            Check::NonLearner => {
                let status = shared.raft.handle.status();
                let voter = status.voters.contains(&status.node_id);
                if voter {
                    Ok(())
                } else {
                    Err("this node is a learner".to_owned())
                }
            }
        }
    }
}

/// Whether `/readyz?exclude=formed` would succeed. Other servers must be able to join a cluster that is forming.
pub async fn is_ready(shared: &Shared) -> bool {
    let checks = READY.iter().filter(|check| **check != Check::Formed);
    try_join_all(checks.map(|check| check.run(shared)))
        .await
        .is_ok()
}

fn progress(shared: &Shared, stall_max: Duration) -> Result<(), String> {
    // The Raft task is seen once per heartbeat.
    let stall_max = stall_max + shared.service.config.raft.heartbeat;
    describe_stall(&shared.raft.handle, stall_max).map_or(Ok(()), Err)
}

/// A voter that is down is not this member's fault, so only those count that the leader is connected to.
async fn peer_links(shared: &Shared) -> Result<(), String> {
    let (status, admin) = (shared.raft.handle.status(), &shared.service.admin);
    let is_linked = |id: &u64| *id == status.node_id || admin.negotiated(*id).is_some();
    let followers = status.voters.iter().copied();
    let followers = followers.filter(|id| Some(*id) != status.leader);
    let (linked, mut missing): (Vec<u64>, Vec<u64>) = followers.partition(is_linked);
    let quorum = status.voters.len() / 2 + 1;
    let is_follower = status.leader.is_some_and(|id| id != status.node_id);
    if !is_follower || linked.len() >= quorum || missing.is_empty() {
        return Ok(());
    }
    // A leader that does not respond fails the linearizable read.
    let Ok(view) = admin.members().await else {
        return Ok(());
    };
    let is_up = |member: &MemberView| {
        let contact_ms = member.progress.as_ref().and_then(|it| it.last_contact_ms);
        let election = shared.service.config.raft.election;
        member.unreachable.is_none()
            && contact_ms.is_some_and(|ms| Duration::from_millis(ms) < election)
    };
    missing.retain(|id| view.members.iter().any(|it| it.id == *id && is_up(it)) && !is_linked(id));
    if linked.len() + missing.len() >= quorum && !missing.is_empty() {
        Err(format!("no connection to nodes {missing:?}, which are up"))
    } else {
        Ok(())
    }
}

async fn linearizable_read(shared: &Shared) -> Result<(), String> {
    let timeout = shared.limits.timeout;
    match tokio::time::timeout(timeout, shared.raft.handle.read_barrier()).await {
        Ok(passed) => passed.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {timeout:?}")),
    }
}

/// Reads one key, the cheapest request that reaches the state store.
async fn local_read(shared: &Shared) -> Result<(), String> {
    let read = shared.disk_read(|raft| {
        let request = RangeRequest {
            key: b"health".as_slice().into(),
            limit: 1,
            serializable: true,
            ..Default::default()
        };
        kv::range(&raft.state.view(), &request, usize::MAX).map(drop)
    });
    match read.await {
        Ok(Ok(()) | Err(ReadFailure::Refused(_) | ReadFailure::TooLong)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(error) => Err(error.message().to_owned()),
    }
}

/// etcd's `/health`. `?serializable=true` checks only this member; `?exclude=NOSPACE` ignores that alarm.
async fn health(State(shared): State<Shared>, uri: Uri) -> Response {
    let reason = unhealthy(&shared, &uri).await;
    let status = if reason.is_empty() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let health = if reason.is_empty() { "true" } else { "false" };
    (status, Json(Health { health, reason })).into_response()
}

/// Why the node is unhealthy; empty when it is not.
async fn unhealthy(shared: &Shared, uri: &Uri) -> String {
    let serializable = lenient_values(uri, "serializable").any(|value| value == "true");
    let excludes = |alarm| lenient_values(uri, "exclude").any(|value| value == alarm);
    let alarm = || {
        if !excludes("CORRUPT") && shared.raft.corruption().is_some() {
            return Some("ALARM CORRUPT".to_owned());
        }
        (!excludes("NOSPACE") && shared.raft.is_out_of_space()).then(|| "ALARM NOSPACE".to_owned())
    };
    if let Some(alarm) = alarm() {
        return alarm;
    }
    if !serializable && shared.raft.handle.status().leader.is_none() {
        return "RAFT NO LEADER".to_owned();
    }
    if !serializable && let Err(error) = shared.raft.check_formed() {
        return format!("FORMING:{error}");
    }
    let checks = [
        Check::SerializableRead,
        Check::Progress,
        Check::LinearizableRead,
    ];
    let checks = &checks[..checks.len() - usize::from(serializable)];
    let results = try_join_all(checks.iter().map(|check| check.run(shared))).await;
    let failure = results.err().map(|reason| format!("RANGE ERROR:{reason}"));
    // The read waits for the log to be applied, which after a restart may bring back an alarm.
    alarm().or(failure).unwrap_or_default()
}

async fn livez(State(shared): State<Shared>, uri: Uri) -> Response {
    run_checks(&shared, "livez", LIVE, &uri).await
}

async fn livez_one(shared: State<Shared>, name: Path<String>) -> Result<Response, ApiError> {
    one(shared, LIVE, name).await
}

async fn readyz(State(shared): State<Shared>, uri: Uri) -> Response {
    run_checks(&shared, "readyz", READY, &uri).await
}

async fn readyz_one(shared: State<Shared>, name: Path<String>) -> Result<Response, ApiError> {
    one(shared, READY, name).await
}

/// Returns `ok`, or one line per check with `?verbose` or on failure.
async fn run_checks(shared: &Shared, route: &str, checks: &[Check], uri: &Uri) -> Response {
    let excluded: Vec<&str> = lenient_values(uri, "exclude")
        .flat_map(|names| names.split(','))
        .collect();
    let mut verbose = lenient_values(uri, "verbose").next().is_some();
    let mut text = String::new();
    let mut status = StatusCode::OK;
    // Together, so that the response takes one timeout at most.
    let results = checks.iter().map(async |check| {
        if excluded.contains(&check.name()) {
            Ok(())
        } else {
            check.run(shared).await
        }
    });
    for (check, result) in checks.iter().zip(join_all(results).await) {
        let name = check.name();
        let line = if excluded.contains(&name) {
            writeln!(text, "[+]{name} excluded: ok")
        } else if let Err(reason) = result {
            status = StatusCode::SERVICE_UNAVAILABLE;
            verbose = true;
            writeln!(text, "[-]{name} failed: {reason}")
        } else {
            writeln!(text, "[+]{name} ok")
        };
        line.expect("writing to a String cannot fail");
    }
    let result = if status == StatusCode::OK {
        "passed"
    } else {
        "failed"
    };
    text = if verbose {
        format!("{text}{route} check {result}\n")
    } else {
        "ok\n".to_owned()
    };
    plain(status, text)
}

/// One check by its name.
async fn one(
    State(shared): State<Shared>,
    checks: &[Check],
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let Some(check) = checks.iter().find(|check| check.name() == name) else {
        let known: Vec<&str> = checks.iter().map(|check| check.name()).collect();
        return Err(ApiError::new(
            StatusCode::NOT_FOUND,
            "check_not_found",
            format!("no check {name:?}"),
            format!("checks: {}", known.join(", ")),
        ));
    };
    Ok(match check.run(&shared).await {
        Ok(()) => plain(StatusCode::OK, "ok\n".to_owned()),
        Err(reason) => plain(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("[-]{name} failed: {reason}\n"),
        ),
    })
}

fn plain(status: StatusCode, text: String) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, text).into_response()
}
