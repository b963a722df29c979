//! `/v1/leases`: the REST API of leases. Ids are hexadecimal, as in etcdctl.

use super::service::LeaseService;
use crate::Http;
use crate::audit::audit_change;
use crate::error::ServiceError;
use crate::raft::Deadline;
use crate::server::http::decode::{AFTER, LIMIT, Query};
use crate::server::http::error::ApiError;
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use http::StatusCode;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseGrantResponse};
use rest_types::key::Key;
use rest_types::leases::{GrantedLease, LeaseLine, LeasePage, LeaseView, NewLease};
use state_machine::kv::Rejection;
use state_machine::lease::TimeToLive;

const HINT_ID: &str =
    "write the id of the lease in hexadecimal, as GET /v1/leases and etcdctl print it";

const HINT_GRANT: &str = "send {\"ttl\": 60}: whole seconds, at least 1";

const KEYS: Parameter = Parameter::new(
    "keys",
    Values::Flag,
    "Includes the keys attached to the lease.",
);

/// The state of the handlers.
type Shared = Http<LeaseService>;

pub fn routes() -> Api<Shared> {
    let path = "/v1/leases/{lease}";
    Api::section("leases")
        .get(
            "/v1/leases",
            list,
            about(
                "list_leases",
                "Lists the leases known to this member, ordered by id.",
            )
            .query(&[LIMIT, AFTER])
            .returns::<LeasePage>(200),
        )
        .post(
            "/v1/leases",
            grant,
            about(
                "grant_lease",
                "Creates a lease. A TTL too short to outlast a leader election is raised.",
            )
            .takes::<NewLease>(HINT_GRANT)
            .returns::<GrantedLease>(201)
            .fails(&[507]),
        )
        .post(
            "/v1/leases/{lease}/renew",
            renew,
            about(
                "renew_lease",
                "Restarts the TTL of a lease. Returns 404 if it has expired.",
            )
            .returns::<GrantedLease>(200),
        )
        .get(
            path,
            one,
            about(
                "get_lease",
                "Shows a lease with its remaining time and attached keys.",
            )
            .query(&[KEYS])
            .returns::<LeaseView>(200),
        )
        .delete(
            path,
            revoke,
            about("revoke_lease", "Revokes a lease and deletes its keys.").returns::<Changed>(200),
        )
}

async fn grant(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<GrantedLease>), ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let NewLease { ttl } = json_body::parse(&body, HINT_GRANT)?;
    if ttl == 0 {
        return Err(ApiError::bad_request("ttl is 0", HINT_GRANT));
    }
    let lease = new_lease(&shared.service, ttl, shared.deadline()).await?;
    let granted = GrantedLease {
        id: shown(lease.id),
        ttl: lease.ttl,
    };
    Ok((StatusCode::CREATED, Json(granted)))
}

/// Grants a lease with a random id.
pub(crate) async fn new_lease(
    leases: &LeaseService,
    ttl: u64,
    deadline: Deadline,
) -> Result<LeaseGrantResponse, ServiceError> {
    let ttl = i64::try_from(ttl).map_err(|_| Rejection::LeaseTtlTooLarge)?;
    let request = LeaseGrantRequest { ttl, id: 0 };
    leases.lease_grant(request, deadline).await
}

async fn renew(State(shared): State<Shared>, name: Named) -> Result<Json<GrantedLease>, ApiError> {
    let id = named(name)?;
    let service = &shared.service;
    let ttl = match service.keep_alive(&[id], shared.deadline()).await?.pop() {
        Some(TimeToLive::Live { ttl, .. }) => ttl,
        Some(TimeToLive::Expiring) => service.wait_for_lease_expiry(id).await?,
        Some(TimeToLive::Missing) | None => 0,
    };
    match ttl {
        0 => Err(ServiceError::Refused(Rejection::LeaseNotFound).into()),
        ttl => Ok(Json(GrantedLease { id: shown(id), ttl })),
    }
}

async fn list(State(shared): State<Shared>, query: Query) -> Result<Json<LeasePage>, ApiError> {
    let limit = query.limit()?;
    let from = match query.text(AFTER) {
        None => Some(i64::MIN),
        Some(after) => parsed(&after)?.checked_add(1),
    };
    let (mut page, count) = {
        let deadlines = shared.service.leases.published().deadlines();
        let page = from.map(|from| deadlines.page(from, limit + 1));
        (page.unwrap_or_default(), deadlines.len())
    };
    let has_more = page.len() > limit;
    page.truncate(limit);
    let next = page.last().filter(|_| has_more);
    let next = next.map(|(id, _)| format!("/v1/leases?after={id:x}&limit={limit}"));
    let leases = page.iter().map(|(id, facts)| LeaseLine {
        id: shown(*id),
        ttl: facts.ttl,
        keys: facts.keys,
    });
    Ok(Json(LeasePage {
        leases: leases.collect(),
        count,
        next,
    }))
}

/// The lease named in a path.
type Named = Result<Path<String>, PathRejection>;

async fn one(
    State(shared): State<Shared>,
    name: Named,
    query: Query,
) -> Result<Json<LeaseView>, ApiError> {
    let id = named(name)?;
    let with_keys = query.flag(KEYS)?;
    let service = &shared.service;
    let view = service.lease_view(id, with_keys, shared.deadline()).await?;
    let view = view.ok_or(ServiceError::Refused(Rejection::LeaseNotFound))?;
    Ok(Json(LeaseView {
        id: shown(id),
        ttl: view.ttl,
        remaining_ms: view.remaining_ms,
        keys: with_keys.then(|| view.keys.iter().map(|key| Key::of(key)).collect()),
    }))
}

async fn revoke(State(shared): State<Shared>, name: Named) -> Result<Json<Changed>, ApiError> {
    let id = named(name)?;
    let service = &shared.service;
    let revoking = service.lease_revoke(id, shared.deadline());
    let revoked = audit_change(&format!("revoke lease {id:x}"), revoking).await?;
    let revision = revoked.header.map_or(0, |header| header.revision);
    Ok(Changed::at(revision.cast_unsigned()))
}

fn named(name: Named) -> Result<i64, ApiError> {
    let Path(name) = name.map_err(|error| {
        ApiError::bad_request(format!("invalid lease in the path: {error}"), HINT_ID)
    })?;
    parsed(&name)
}

pub fn parsed(text: &str) -> Result<i64, ApiError> {
    // `from_str_radix` would accept a plus sign.
    let digits = Some(text).filter(|text| !text.starts_with('+'));
    let id = digits.and_then(|text| u64::from_str_radix(text, 16).ok());
    id.map(u64::cast_signed)
        .ok_or_else(|| ApiError::bad_request(format!("the lease is {text:?}"), HINT_ID))
}

pub fn shown(id: i64) -> String {
    format!("{id:x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_id_round_trips() {
        for id in [1, -1, i64::MAX, i64::MIN, 0x694d_81a2_f9e4_6b05] {
            assert_eq!(parsed(&shown(id)).ok(), Some(id));
        }
        for wrong in ["", "g", "+1", "-1", "0x1", "11111111111111111"] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }
}
