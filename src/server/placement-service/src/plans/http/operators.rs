//! Routes for operators: multi-step changes of single shards, running or recently finished.

use crate::http::names::{Named, cluster, in_cluster};
use crate::http::pages::{AFTER, next_of};
use crate::http::shared::Shared;
use crate::names::shard_name;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::decode::{LIMIT, Query};
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::Uri;
use placement_model::entity::*;
use rest_types::moves::{Cancellation, OperatorView, Operators};

const HINT_CANCEL: &str = "send {\"reason\": \"too slow\"}, or no body";

const RUNNING: Parameter = Parameter::new("running", Values::Flag, "Only running operators.");

pub(crate) fn routes() -> Api<Shared> {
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

fn operator_view(state: &placement_model::State, operator: &Operator) -> OperatorView {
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
        kind: operator.kind.into(),
        from: operator.from,
        to: operator.to,
        state: word.into(),
        reason,
        steps: operator.steps.iter().copied().map(Into::into).collect(),
        created_ms: operator.created,
        deadline_ms: operator.deadline,
        plan: operator.plan,
    }
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
    query: Query,
) -> Result<Json<Operators>, ApiError> {
    let (range, running) = ((query.number(AFTER)?, query.limit()?), query.flag(RUNNING)?);
    let (cluster, moves) = (cluster(name)?, shared.services().moves());
    let (page, _) = moves.list(&cluster, running, range, operator_view).await?;
    Ok(Json(Operators {
        next: next_of(&page, &uri, |last| last.id.0.to_string()),
        operators: page.items,
    }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
) -> Result<Json<OperatorView>, ApiError> {
    let ((cluster, id), moves) = (in_cluster(name)?, shared.services().moves());
    Ok(Json(
        moves.get(&cluster, OperatorId(id), operator_view).await?,
    ))
}

async fn cancel(
    State(shared): State<Shared>,
    name: Named<(String, u64)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, id) = in_cluster(name)?;
    let Cancellation { reason } = shared.optional_body(request, HINT_CANCEL).await?;
    let moves = shared.services().moves();
    Ok(Changed::at(
        moves.cancel(Some(&cluster), OperatorId(id), reason).await?,
    ))
}
