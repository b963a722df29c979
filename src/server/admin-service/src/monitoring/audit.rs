//! `GET /v1/audit`: the merged audit logs of all members.

use super::Shared;
use axum::Json;
use axum::extract::State;
use frontend::audit::AuditEntry;
use frontend::server::http::decode::Query;
use frontend::server::http::error::ApiError;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use serde::Serialize;
use std::cmp::Reverse;
use utoipa::ToSchema;

/// Default number of entries.
const LIMIT_DEFAULT: u64 = 200;

/// Each member reads this many lines of its log per request.
const LIMIT: Parameter = Parameter::new(
    "limit",
    Values::Number(1, 1_000),
    "Maximum number of entries. Default: 200.",
);

pub fn routes() -> Api<Shared> {
    let text = "Lists the audit entries of all members, newest first.";
    let about = about("list_audit", text).query(&[LIMIT]);
    Api::section("users").get("/v1/audit", list, about.returns::<Audit>(200))
}

#[derive(Debug, Serialize, ToSchema)]
struct Audit {
    entries: Vec<Line>,
    /// Members whose logs could not be read.
    missing: Vec<Missing>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = AuditLine)]
struct Line {
    #[serde(flatten)]
    entry: AuditEntry,
    /// Whether the change may have been applied although it has not succeeded. If this and `done` are both false, it
    /// was refused.
    unknown: bool,
    /// The member that received the request.
    member: u64,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = MissingAudit)]
struct Missing {
    member: u64,
    reason: String,
}

async fn list(State(shared): State<Shared>, query: Query) -> Result<Json<Audit>, ApiError> {
    let limit = query.number(LIMIT)?;
    let limit = usize::try_from(limit.unwrap_or(LIMIT_DEFAULT)).expect("bounded above");
    let (mut entries, mut missing) = (Vec::new(), Vec::new());
    for (member, log) in shared.service.admin.audit_all(limit).await? {
        match log {
            Ok(log) => entries.extend(log.into_iter().map(|entry| Line {
                unknown: entry.is_unknown(),
                entry,
                member,
            })),
            Err(reason) => missing.push(Missing { member, reason }),
        }
    }
    // Among one member's entries with equal timestamps, the later one comes first.
    entries.reverse();
    entries.sort_by(|one, other| Reverse(&one.entry.time).cmp(&Reverse(&other.entry.time)));
    entries.truncate(limit);
    Ok(Json(Audit { entries, missing }))
}
