//! Explains a shard's placement: each broker's role in it, or why the broker has no replica.

use super::shard_order::Conditions;
use super::{add_readiness, diagnosed};
use crate::http::names::{Named, shard};
use crate::http::shared::Shared;
use axum::Json;
use axum::extract::State;
use frontend::server::http::ApiError;
use placement_model::LogReport;
use placement_model::entity::{Shard, ShardId};
use rest_types::shards::{ExplanationView, LogView, ReasonView, ShardLoadView};
use scheduler::Reason;

fn reason_view(reason: Reason, logs: &[LogReport]) -> ReasonView {
    let log = logs.iter().find(|log| log.node == reason.node);
    ReasonView {
        node: reason.node,
        role: reason.replica.map(|copy| copy.role.into()),
        sync: reason.replica.map(|copy| copy.sync.into()),
        reason: reason.text,
        replicas: reason.replicas,
        leaders: reason.leaders,
        log: log.map(|log| LogView {
            last_epoch: log.last_epoch,
            end: log.end,
        }),
    }
}

/// `GET /v1/clusters/{cluster}/shards/{group}/{number}/explain`
pub(crate) async fn explain(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
) -> Result<Json<ExplanationView>, ApiError> {
    let (name, services) = (shard(name)?, shared.services());
    let conditions = Conditions::read(&shared, &name.cluster).await?;
    let view = |state: &placement_model::State, id: ShardId, shard: &Shard| {
        diagnosed(&conditions, state, id, shard)
    };
    let (mut explained, _) = services.shards().explain(&name, view).await?;
    let readiness = services.readiness().get(&name.cluster).await?;
    add_readiness(&mut explained.shard, &readiness);
    let (operator, waits) = explained.explanation.operator.unzip();
    let reasons = explained.explanation.nodes.into_iter();
    Ok(Json(ExplanationView {
        shard: explained.shard,
        nodes: (reasons.map(|reason| reason_view(reason, &explained.logs))).collect(),
        operator,
        waits_for: waits.flatten().map(|rejection| rejection.to_string()),
        limit: explained.explanation.limit,
        scaling: explained.scaling,
        load: explained.load.map(|shard| ShardLoadView {
            leader: shard.load.leader,
            follower: shard.load.follower,
            too_hot: shard.too_hot,
            cooling: shard.cooling,
        }),
    }))
}
