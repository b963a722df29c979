//! `/v1/members`: lists, adds, removes, promotes and demotes members, and checks whether one may be restarted.
//!
//! The handlers parse requests and audit changes; the [`Admin`](super::Admin) trait does the rest.

mod data_format;
pub mod leader;

use super::service::MembersService;
use super::{AddMember, MemberRef, MemberView, MembersView, RestartCheck};
use crate::Http;
use crate::members::audit::audited;
use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use config::{check_alias, check_reachable};
use frontend::error::admin::AdminError;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::reference::{Api, about};
use http::StatusCode;
use rest_types::members::Addition;
use serde::Serialize;
use utoipa::ToSchema;

const HINT_ADD: &str = "send {\"id\": 4, \"alias\": \"node-4\", \"peer_address\": \"host:8872\"}; alias may be left out";

/// The state of the handlers.
type Shared = Http<MembersService>;

/// The routes of administration.
pub fn routes() -> Api<Shared> {
    let member = "/v1/members/{member}";
    Api::section("members")
        .get(
            "/v1/members",
            list,
            about("list_members", "Lists the members of the center.").returns::<MembersView>(200),
        )
        .post(
            "/v1/members",
            add,
            about(
                "add_member",
                "Adds a member. It becomes a voter automatically once it has caught up.",
            )
            .takes::<Addition>(HINT_ADD)
            .returns::<MemberView>(201),
        )
        .get(
            member,
            one,
            about("get_member", "Shows a member.").returns::<MemberView>(200),
        )
        .delete(
            member,
            remove,
            about(
                "remove_member",
                "Removes a member permanently. Its id is never reused.",
            )
            .returns::<Removed>(200),
        )
        .post(
            "/v1/members/{member}/promote",
            promote,
            about("promote_member", "Makes a learner a voter.").returns::<MemberView>(200),
        )
        .post(
            "/v1/members/{member}/demote",
            demote,
            about(
                "demote_member",
                "Makes a voter a learner, without automatic promotion.",
            )
            .returns::<MemberView>(200),
        )
        .get(
            "/v1/members/{member}/check",
            check,
            about(
                "check_member",
                "Checks whether a member can be restarted without losing the quorum.",
            )
            .returns::<RestartCheck>(200),
        )
        .merge(leader::routes())
        .merge(data_format::routes())
}

/// The member named in a path.
type Named = Result<Path<String>, PathRejection>;

async fn list(State(shared): State<Shared>) -> Result<Json<MembersView>, ApiError> {
    Ok(Json(shared.service.admin.members().await?))
}

async fn one(State(shared): State<Shared>, name: Named) -> Result<Json<MemberView>, ApiError> {
    let wanted = named(name)?;
    let members = shared.service.admin.members().await?.members;
    let found = members.into_iter().find(|member| match &wanted {
        MemberRef::Id(id) => member.id == *id,
        MemberRef::Alias(alias) => member.alias == *alias,
    });
    Ok(Json(found.ok_or(AdminError::NotFound(wanted))?))
}

async fn add(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<MemberView>), ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let member = addition(&body)?;
    let what = format!("add member {} at {}", member.id, member.peer_address);
    let added = audited(&what, shared.service.admin.add(member)).await?;
    Ok((StatusCode::CREATED, Json(added)))
}

pub fn addition(body: &[u8]) -> Result<AddMember, ApiError> {
    let Addition {
        id,
        alias,
        peer_address,
    } = json_body::parse(body, HINT_ADD)?;
    if id == 0 || id > i64::MAX as u64 {
        return Err(ApiError::bad_request(
            format!("id is {id}"),
            format!("a member id is a whole number from 1 to {}", i64::MAX),
        ));
    }
    if !alias.is_empty()
        && let Err(reason) = check_alias(&alias)
    {
        return Err(ApiError::bad_request(format!("alias is {alias:?}"), reason));
    }
    if let Err(reason) = check_reachable(&peer_address) {
        return Err(ApiError::bad_request(
            format!("peer_address is {peer_address:?}"),
            reason,
        ));
    }
    Ok(AddMember {
        id,
        alias,
        peer_address,
        stays_learner: false,
    })
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RemovedMember)]
struct Removed {
    /// The id or alias given in the request.
    removed: String,
}

async fn remove(State(shared): State<Shared>, name: Named) -> Result<Json<Removed>, ApiError> {
    let member = named(name)?;
    let what = format!("remove member {member}");
    audited(&what, shared.service.admin.remove(member.clone())).await?;
    let removed = member.to_string();
    Ok(Json(Removed { removed }))
}

async fn promote(State(shared): State<Shared>, name: Named) -> Result<Json<MemberView>, ApiError> {
    let member = named(name)?;
    let what = format!("promote member {member}");
    Ok(Json(
        audited(&what, shared.service.admin.promote(member)).await?,
    ))
}

async fn demote(State(shared): State<Shared>, name: Named) -> Result<Json<MemberView>, ApiError> {
    let member = named(name)?;
    let what = format!("demote member {member}");
    Ok(Json(
        audited(&what, shared.service.admin.demote(member)).await?,
    ))
}

async fn check(State(shared): State<Shared>, name: Named) -> Result<Json<RestartCheck>, ApiError> {
    Ok(Json(shared.service.admin.check(named(name)?).await?))
}

fn named(name: Named) -> Result<MemberRef, ApiError> {
    let Path(name) = name.map_err(|error| {
        ApiError::bad_request(
            format!("invalid member in the path: {error}"),
            "name a member by its id or its alias, percent-encoded",
        )
    })?;
    let Ok(member) = name.parse();
    Ok(member)
}
