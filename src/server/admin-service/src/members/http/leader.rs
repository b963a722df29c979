//! `/v1/leader`: shows the center's leader and transfers leadership.

use super::Shared;
use crate::members::MemberRef;
use crate::members::audit::audited;
use axum::Json;
use axum::extract::{Request, State};
use frontend::error::admin::AdminError;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::reference::{Api, about};
use rest_types::members::{Leader, Target, Transfer, Transferred};

const HINT: &str = "send {\"to\": \"node-2\"}, {\"to\": 2}, or no body";

pub(super) fn routes() -> Api<Shared> {
    Api::section("members")
        .get(
            "/v1/leader",
            leader,
            about("get_leader", "Shows the center's leader.").returns::<Leader>(200),
        )
        .post(
            "/v1/leader/transfer",
            transfer,
            about(
                "transfer_leadership",
                "Transfers leadership to the given member, or to the most up-to-date voter.",
            )
            .may_take::<Transfer>(HINT)
            .returns::<Transferred>(200)
            .fails(&[404]),
        )
}

async fn leader(State(shared): State<Shared>) -> Result<Json<Leader>, ApiError> {
    let view = shared.service.admin.members().await?;
    let leader = view.leader.ok_or(AdminError::NoLeader)?;
    let member = view.members.into_iter().find(|member| member.id == leader);
    let term = view.term;
    Ok(Json(Leader {
        leader,
        term,
        member,
    }))
}

async fn transfer(
    State(shared): State<Shared>,
    request: Request,
) -> Result<Json<Transferred>, ApiError> {
    let body = json_body::read_optional(request, &shared.limits).await?;
    let to = body.map(|body| target(&body)).transpose()?.flatten();
    let what = match &to {
        Some(member) => format!("transfer leadership to member {member}"),
        None => "transfer leadership".to_owned(),
    };
    let leader = audited(&what, shared.service.admin.transfer(to)).await?;
    Ok(Json(Transferred { leader }))
}

pub fn target(body: &[u8]) -> Result<Option<MemberRef>, ApiError> {
    let body: Transfer = json_body::parse(body, HINT)?;
    Ok(body.to.map(|target| match target {
        Target::Id(id) => MemberRef::Id(id),
        Target::Name(name) => {
            let Ok(member) = name.parse();
            member
        }
    }))
}
