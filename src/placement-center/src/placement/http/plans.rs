//! Routes for plans: sets of moves that are reviewed before they run.

use super::Shared;
use super::load::EffectView;
use super::names::{Named, find_cluster, missing, named, shard_name};
use super::{AFTER, audited, next_page, page, planning};
use crate::placement::service::admin::Decision;
use crate::server::http::ApiError;
use crate::server::http::decode::{LIMIT, Query};
use crate::server::http::reference::{Api, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::extract::State;
use http::{StatusCode, Uri};
use scheduler::entity::{Millis, Move, NodeId, Plan, PlanId, PlanState};
use serde::Serialize;
use utoipa::ToSchema;

pub(super) fn routes() -> Api<Shared> {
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
            about("get_plan", "Shows a plan with its remaining moves.")
                .returns::<PlanView>(200),
        )
        .post(
            "/v1/clusters/{cluster}/plans/{plan}/approve",
            approve,
            about("approve_plan", "Approves a plan and starts its moves.").returns::<Changed>(200),
        )
        .post(
            "/v1/clusters/{cluster}/plans/{plan}/cancel",
            cancel,
            about("cancel_plan", "Cancels a plan. Completed moves are not undone.").returns::<Changed>(200),
        )
        .post(
            "/v1/clusters/{cluster}/plans/{plan}/revert",
            revert,
            about(
                "revert_plan",
                "Creates a plan that reverts this one. Nothing moves until the new plan is approved.",
            )
            .returns::<Reverted>(201),
        )
        .merge(planning::routes())
}

#[derive(Debug, Serialize, ToSchema)]
struct Plans {
    plans: Vec<Summary>,
    /// URL of the next page.
    next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Plan)]
struct PlanView {
    #[serde(flatten)]
    plan: Summary,
    moves: Vec<MoveView>,
    /// Null unless the plan balances load.
    load: Option<EffectView>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = PlanSummary)]
struct Summary {
    id: PlanId,
    state: PlanState,
    /// Remaining moves.
    moves_left: usize,
    /// Lower bound on the replica moves of any plan.
    lower_bound: u64,
    /// Revision of the brokers and groups from which it was computed.
    base: u64,
    created_ms: Millis,
    /// Whether it balances load and not replica counts.
    by_load: bool,
}

/// A replica move, or a leadership transfer if `from` is null.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Move)]
struct MoveView {
    /// Shard name: `group/number`.
    shard: String,
    from: Option<NodeId>,
    to: NodeId,
    /// The size of the replica that is copied, in a plan that balances load.
    bytes: Option<u64>,
}

impl Summary {
    fn of(state: &scheduler::State, plan: &Plan) -> Summary {
        Summary {
            id: plan.id,
            state: plan.state,
            moves_left: plan.moves.len(),
            lower_bound: plan.lower_bound,
            base: plan.base,
            created_ms: plan.created,
            by_load: state.plan_load(plan.id).is_some(),
        }
    }
}

impl MoveView {
    fn of(state: &scheduler::State, plan: PlanId, part: &Move) -> MoveView {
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
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Plans>, ApiError> {
    let query = Query::parse(&uri, &[LIMIT, AFTER])?;
    let (limit, after) = (query.limit()?, query.number(AFTER)?);
    let cluster = named(name)?;
    let read = |state: &scheduler::State| {
        let cluster = find_cluster(state, &cluster)?.id;
        let plans = state
            .plans()
            .rev()
            .filter(|plan| plan.cluster == cluster && after.is_none_or(|after| plan.id.0 < after));
        Ok(plans
            .map(|plan| Summary::of(state, plan))
            .take(limit + 1)
            .collect())
    };
    let plans = shared.read_state(read).await?;
    let next = |last: &Summary| next_page(&uri, &last.id.0.to_string());
    let (plans, next) = page(plans, limit, next);
    Ok(Json(Plans { plans, next }))
}

fn find<'a>(state: &'a scheduler::State, cluster: &str, plan: u64) -> Result<&'a Plan, ApiError> {
    let cluster = find_cluster(state, cluster)?.id;
    let found = state.plan(PlanId(plan));
    let found = found.filter(|found| found.cluster == cluster);
    found.ok_or_else(|| missing(format!("there is no plan {plan}")))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    uri: Uri,
) -> Result<Json<PlanView>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, id) = named(name)?;
    let read = |state: &scheduler::State| {
        let plan = find(state, &cluster, id)?;
        let moves = plan
            .moves
            .iter()
            .map(|part| MoveView::of(state, plan.id, part));
        Ok(PlanView {
            plan: Summary::of(state, plan),
            load: state.plan_load(plan.id).map(|it| EffectView::of(state, it)),
            moves: moves.collect(),
        })
    };
    Ok(Json(shared.read_state(read).await?))
}

async fn approve(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(&uri, &[])?;
    decide(&shared, named(name)?, "approve", Decision::Approve).await
}

async fn cancel(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(&uri, &[])?;
    decide(&shared, named(name)?, "cancel", Decision::Cancel).await
}

async fn decide(
    shared: &Shared,
    (cluster, id): (String, u64),
    what: &str,
    decision: Decision,
) -> Result<Json<Changed>, ApiError> {
    let what = format!("{what} plan {id} of cluster {cluster:?}");
    let (cluster_id, service) = (shared.cluster(&cluster).await?, &shared.service);
    let decided = service.decide_plan(cluster_id, PlanId(id), decision, shared.deadline());
    let revision = audited(&what, decided).await?;
    Ok(Changed::at(revision))
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RevertedPlan)]
struct Reverted {
    /// The new plan that reverts the original.
    id: PlanId,
    revision: u64,
}

async fn revert(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    uri: Uri,
) -> Result<(StatusCode, Json<Reverted>), ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, id) = named(name)?;
    let what = format!("revert plan {id} of cluster {cluster:?}");
    let (cluster_id, service) = (shared.cluster(&cluster).await?, &shared.service);
    let reverted = service.revert_plan(cluster_id, PlanId(id), shared.deadline());
    let (id, revision) = audited(&what, reverted).await?;
    Ok((StatusCode::CREATED, Json(Reverted { id, revision })))
}
