//! Routes for plans: sets of moves that are reviewed before they run.

pub(crate) mod moves;
pub(crate) mod operators;
pub(crate) mod planning;

use super::effects::broker_changes;
use crate::http::names::{Named, cluster, in_cluster};
use crate::http::pages::{AFTER, next_of};
use crate::http::shared::Shared;
use crate::load::http::effect_view;
use crate::names::shard_name;
use axum::Json;
use axum::extract::State;
use frontend::server::http::ApiError;
use frontend::server::http::decode::{LIMIT, Query};
use frontend::server::http::reference::{Api, about};
use frontend::server::http::shared::Changed;
use http::{StatusCode, Uri};
use placement_model::entity::{Move, Plan, PlanId};
use rest_types::moves::{MoveView, PlanSummary, PlanView, Plans, Reverted};

pub(crate) fn routes() -> Api<Shared> {
    Api::section("moves")
        .get(
            "/v1/clusters/{cluster}/plans",
            list,
            about("list_plans", "Lists plans, newest first.")
                .query(&[LIMIT, AFTER])
                .returns::<Plans>(200),
        )
        .get(
            "/v1/clusters/{cluster}/plans/{plan}",
            one,
            about("get_plan", "Shows a plan with its remaining moves.").returns::<PlanView>(200),
        )
        .post(
            "/v1/clusters/{cluster}/plans/{plan}/approve",
            approve,
            about("approve_plan", "Approves a plan and starts its moves.").returns::<Changed>(200),
        )
        .post(
            "/v1/clusters/{cluster}/plans/{plan}/cancel",
            cancel,
            about(
                "cancel_plan",
                "Cancels a plan. Completed moves are not undone.",
            )
            .returns::<Changed>(200),
        )
        .post(
            "/v1/clusters/{cluster}/plans/{plan}/revert",
            revert,
            about(
                "revert_plan",
                "Creates a plan that reverts this one. Nothing moves until the new plan is \
                 approved.",
            )
            .returns::<Reverted>(201),
        )
        .merge(planning::routes())
        .merge(moves::routes())
        .merge(operators::routes())
}

fn plan_summary(state: &placement_model::State, plan: &Plan) -> PlanSummary {
    PlanSummary {
        id: plan.id,
        state: plan.state.into(),
        moves_left: plan.moves.len(),
        lower_bound: plan.lower_bound,
        base: plan.base,
        created_ms: plan.created,
        by_load: state.plan_load(plan.id).is_some(),
    }
}

fn move_view(state: &placement_model::State, plan: PlanId, part: &Move) -> MoveView {
    let (shard, from, to) = match *part {
        Move::Replica { shard, from, to } => (shard, Some(from), to),
        Move::Leader { shard, to } => (shard, None, to),
    };
    let bytes = from.and(state.planned_bytes(plan, shard));
    let shard = shard_name(state, shard);
    MoveView {
        shard,
        from,
        to,
        bytes,
    }
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
    query: Query,
) -> Result<Json<Plans>, ApiError> {
    let range = (query.number(AFTER)?, query.limit()?);
    let (page, _) = shared
        .services()
        .plans()
        .list(&cluster(name)?, range, plan_summary)
        .await?;
    Ok(Json(Plans {
        next: next_of(&page, &uri, |last| last.id.0.to_string()),
        plans: page.items,
    }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
) -> Result<Json<PlanView>, ApiError> {
    let ((cluster, id), plans) = (in_cluster(name)?, shared.services().plans());
    let view = |state: &placement_model::State, plan: &Plan| PlanView {
        plan: plan_summary(state, plan),
        brokers: broker_changes(state, plan),
        load: (state.plan_load(plan.id)).map(|effect| effect_view(state, effect)),
        moves: (plan
            .moves
            .iter()
            .map(|part| move_view(state, plan.id, part)))
        .collect(),
    };
    Ok(Json(plans.get(&cluster, PlanId(id), view).await?.0))
}

async fn approve(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
) -> Result<Json<Changed>, ApiError> {
    let ((cluster, id), plans) = (in_cluster(name)?, shared.services().plans());
    Ok(Changed::at(plans.approve(&cluster, PlanId(id)).await?))
}

async fn cancel(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
) -> Result<Json<Changed>, ApiError> {
    let ((cluster, id), plans) = (in_cluster(name)?, shared.services().plans());
    Ok(Changed::at(plans.cancel(&cluster, PlanId(id)).await?))
}

async fn revert(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
) -> Result<(StatusCode, Json<Reverted>), ApiError> {
    let ((cluster, id), plans) = (in_cluster(name)?, shared.services().plans());
    let (Plan { id, .. }, revision) = plans.revert(&cluster, PlanId(id)).await?;
    Ok((StatusCode::CREATED, Json(Reverted { id, revision })))
}
