//! Routes for operators: multi-step changes of single shards, running or recently finished.

use super::Shared;
use super::audited;
use super::names::{Named, find_cluster, missing, named, shard_name};
use super::{AFTER, next_page, page, revision};
use crate::server::http::ApiError;
use crate::server::http::decode::{LIMIT, Query};
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::extract::{Request, State};
use http::Uri;
use scheduler::entity::*;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const HINT_CANCEL: &str = "send {\"reason\": \"too slow\"}, or no body";

const RUNNING: Parameter = Parameter::new("running", Values::Flag, "Only running operators.");

pub(super) fn routes() -> Api<Shared> {
    let operator = "/v1/clusters/{cluster}/operators/{operator}";
    Api::section("moves")
        .get(
            "/v1/clusters/{cluster}/operators",
            list,
            about(
                "list_operators",
                "Lists operators (multi-step shard changes), newest first.",
            )
            .query(&[RUNNING, LIMIT, AFTER])
            .returns::<Operators>(200),
        )
        .get(
            operator,
            one,
            about("get_operator", "Shows an operator.").returns::<OperatorView>(200),
        )
        .post(
            "/v1/clusters/{cluster}/operators/{operator}/cancel",
            cancel,
            about(
                "cancel_operator",
                "Cancels an operator. Completed steps are not undone.",
            )
            .may_take::<Cancellation>(HINT_CANCEL)
            .returns::<Changed>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
struct Operators {
    operators: Vec<OperatorView>,
    /// URL of the next page.
    next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Operator)]
struct OperatorView {
    id: OperatorId,
    /// Shard name: `group/number`.
    shard: String,
    kind: Kind,
    /// Source broker.
    from: Option<NodeId>,
    /// Target broker.
    to: Option<NodeId>,
    /// `running`, `done`, `cancelled`, `expired` or `obsolete`.
    state: &'static str,
    /// Why it ended.
    reason: Option<String>,
    /// Remaining steps.
    steps: Vec<Step>,
    created_ms: Millis,
    deadline_ms: Millis,
    plan: Option<PlanId>,
}

impl OperatorView {
    fn of(state: &scheduler::State, operator: &Operator) -> OperatorView {
        let (word, reason) = match &operator.progress {
            Progress::Running => ("running", None),
            Progress::Done => ("done", None),
            Progress::Cancelled(reason) => ("cancelled", Some(reason.clone())),
            Progress::Expired => ("expired", None),
            Progress::Obsolete(reason) => ("obsolete", Some(reason.clone())),
        };
        OperatorView {
            id: operator.id,
            shard: shard_name(state, operator.shard),
            kind: operator.kind,
            from: operator.from,
            to: operator.to,
            state: word,
            reason,
            steps: operator.steps.clone(),
            created_ms: operator.created,
            deadline_ms: operator.deadline,
            plan: operator.plan,
        }
    }
}

fn is_in_cluster(state: &scheduler::State, operator: &Operator, cluster: ClusterId) -> bool {
    let group = state.group(operator.shard.group);
    group.is_some_and(|group| group.cluster == cluster)
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Operators>, ApiError> {
    let query = Query::parse(&uri, &[RUNNING, LIMIT, AFTER])?;
    let (limit, running) = (query.limit()?, query.flag(RUNNING)?);
    let after = query.number(AFTER)?;
    let cluster = named(name)?;
    let read = |state: &scheduler::State| {
        let cluster = find_cluster(state, &cluster)?.id;
        let wanted = state.operators().rev().filter(|operator| {
            let is_after_cursor = after.is_none_or(|after| operator.id.0 < after);
            let is_wanted = !running || operator.progress == Progress::Running;
            is_after_cursor && is_wanted && is_in_cluster(state, operator, cluster)
        });
        let views = wanted.map(|operator| OperatorView::of(state, operator));
        Ok(views.take(limit + 1).collect())
    };
    let operators = shared.read_state(read).await?;
    let next = |last: &OperatorView| next_page(&uri, &last.id.0.to_string());
    let (operators, next) = page(operators, limit, next);
    Ok(Json(Operators { operators, next }))
}

fn find<'a>(
    state: &'a scheduler::State,
    cluster: &str,
    operator: u64,
) -> Result<&'a Operator, ApiError> {
    let cluster = find_cluster(state, cluster)?.id;
    let found = state.operator(OperatorId(operator));
    let found = found.filter(|found| is_in_cluster(state, found, cluster));
    found.ok_or_else(|| missing(format!("there is no operator {operator}")))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    uri: Uri,
) -> Result<Json<OperatorView>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, id) = named(name)?;
    let read = |state: &scheduler::State| Ok(OperatorView::of(state, find(state, &cluster, id)?));
    Ok(Json(shared.read_state(read).await?))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct Cancellation {
    reason: String,
}

async fn cancel(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, id) = named(name)?;
    let body = json_body::read_optional(request, &shared.limits).await?;
    let body = body.map(|body| json_body::parse::<Cancellation>(&body, HINT_CANCEL));
    let Cancellation { reason } = body.transpose()?.unwrap_or_default();
    let read = |state: &scheduler::State| Ok(find(state, &cluster, id)?.id);
    let operator = shared.read_state(read).await?;
    let what = format!("cancel operator {id} of cluster {cluster:?}");
    let stopping = shared
        .service
        .stop_operator(operator, reason, shared.deadline());
    Ok(revision(&audited(&what, stopping).await?))
}
