//! Explains a shard's placement: each broker's role in it, or why the broker has no replica.

use super::Shared;
use super::names::{Named, find_shard, named};
use super::shards::ShardView;
use crate::server::http::ApiError;
use crate::server::http::decode::Query;
use axum::Json;
use axum::extract::State;
use http::Uri;
use scheduler::entity::{InSync, NodeId, OperatorId, Resources, Role};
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
    fn of(reason: Reason) -> ReasonView {
        ReasonView {
            node: reason.node,
            role: reason.replica.map(|copy| copy.role),
            sync: reason.replica.map(|copy| copy.sync),
            reason: reason.text,
            replicas: reason.replicas,
            leaders: reason.leaders,
            log: None,
        }
    }

    /// Adds the broker's log end, if it reported one.
    fn with_log(self, logs: &[LogReport]) -> ReasonView {
        let log = logs.iter().find(|log| log.node == self.node);
        let log = log.map(|log| LogView {
            last_epoch: log.last_epoch,
            end: log.end,
        });
        ReasonView { log, ..self }
    }
}

/// `GET /v1/clusters/{cluster}/shards/{group}/{number}/explain`
pub(super) async fn explain(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    uri: Uri,
) -> Result<Json<ExplanationView>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, group, number) = named(name)?;
    let find = |state: &scheduler::State| Ok(find_shard(state, &cluster, &group, number)?.0);
    let id = shared.read_state(find).await?;
    let load = shared.service.explain_load(id, shared.deadline()).await;
    let read = |state: &scheduler::State| {
        let (id, shard) = find_shard(state, &cluster, &group, number)?;
        let mut explained = state.explain(id).expect("the shard was just found");
        load.iter().for_each(|load| explained.add_load(load));
        let nodes = explained.nodes.into_iter();
        let (operator, waits) = explained.operator.unzip();
        let lost = shard.leader.is_none().then_some(id);
        let view = ExplanationView {
            shard: ShardView::of(state, id, shard),
            nodes: nodes.map(ReasonView::of).collect(),
            operator,
            waits_for: waits.flatten().map(|refusal| refusal.to_string()),
            limit: explained.limit,
            load: load.as_ref().map(|it| ShardLoadView {
                leader: it.load.leader,
                follower: it.load.follower,
                too_hot: it.too_hot,
                cooling: it.cooling,
            }),
        };
        Ok::<_, ApiError>((view, lost))
    };
    let (mut view, lost) = shared.service.placement().read(read)?;
    if let Some(shard) = lost {
        // Log ends need the center's leader; the rest is useful without them.
        let logs = shared.log_ends(shard).await.unwrap_or_default();
        let nodes = view.nodes.into_iter();
        view.nodes = nodes.map(|node| node.with_log(&logs)).collect();
    }
    Ok(Json(view))
}
