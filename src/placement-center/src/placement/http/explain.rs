//! Explains a shard's placement: each broker's role in it, or why the broker has no replica.

use super::Shared;
use super::names::{Named, shard};
use super::shard_order::Conditions;
use super::shards::ShardView;
use crate::server::http::ApiError;
use crate::server::http::decode::Query;
use axum::Json;
use axum::extract::State;
use http::Uri;
use scheduler::entity::{InSync, NodeId, OperatorId, Resources, Role, Shard, ShardId};
use scheduler::{LogReport, Reason};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Explanation)]
pub(super) struct ExplanationView {
    shard: ShardView,
    nodes: Vec<ReasonView>,
    /// The operator running on the shard, if any. `waits_for` says what blocks its next step.
    operator: Option<OperatorId>,
    waits_for: Option<String>,
    /// The limit that keeps the cluster from starting more moves.
    limit: Option<String>,
    /// Null without load reports.
    load: Option<ShardLoadView>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ShardLoad)]
struct ShardLoadView {
    /// The smoothed load on the leader.
    leader: Resources,
    /// The same on each follower.
    follower: Resources,
    /// Whether it exceeds the capacity of every broker that may hold it.
    too_hot: bool,
    /// Whether it stays where it is because a plan has moved it recently.
    cooling: bool,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Reason)]
struct ReasonView {
    node: NodeId,
    role: Option<Role>,
    sync: Option<InSync>,
    reason: String,
    replicas: u32,
    leaders: u32,
    /// The log end that the broker reported. Present only while the shard has no leader.
    log: Option<LogView>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = LogEnd)]
struct LogView {
    /// Leader epoch of the last record.
    last_epoch: u64,
    /// Offset after the last record.
    end: u64,
}

impl ReasonView {
    fn of(reason: Reason, logs: &[LogReport]) -> ReasonView {
        let log = logs.iter().find(|log| log.node == reason.node);
        ReasonView {
            node: reason.node,
            role: reason.replica.map(|copy| copy.role),
            sync: reason.replica.map(|copy| copy.sync),
            reason: reason.text,
            replicas: reason.replicas,
            leaders: reason.leaders,
            log: log.map(|log| LogView {
                last_epoch: log.last_epoch,
                end: log.end,
            }),
        }
    }
}

/// `GET /v1/clusters/{cluster}/shards/{group}/{number}/explain`
pub(super) async fn explain(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    uri: Uri,
) -> Result<Json<ExplanationView>, ApiError> {
    Query::parse(&uri, &[])?;
    let (name, services) = (shard(name)?, shared.services());
    let conditions = Conditions::read(&shared, &name.cluster).await?;
    let view = |state: &scheduler::State, id: ShardId, shard: &Shard| {
        ShardView::diagnosed(&conditions, state, id, shard)
    };
    let (mut explained, _) = services.shards().explain(&name, view).await?;
    let readiness = services.readiness().get(&name.cluster).await?;
    explained.shard.add_readiness(&readiness);
    let (operator, waits) = explained.explanation.operator.unzip();
    let reasons = explained.explanation.nodes.into_iter();
    Ok(Json(ExplanationView {
        shard: explained.shard,
        nodes: (reasons.map(|reason| ReasonView::of(reason, &explained.logs))).collect(),
        operator,
        waits_for: waits.flatten().map(|rejection| rejection.to_string()),
        limit: explained.explanation.limit,
        load: explained.load.map(|shard| ShardLoadView {
            leader: shard.load.leader,
            follower: shard.load.follower,
            too_hot: shard.too_hot,
            cooling: shard.cooling,
        }),
    }))
}
