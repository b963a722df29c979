//! Bulk recovery of leaderless shards: previews the choice of leaders, then recovers the previewed shards.

use super::Shared;
use super::audited;
use super::names::{Named, find_cluster, find_group, find_shard, named, shard_name, shard_parts};
use super::shards::{GROUP, scan_from};
use super::{next_page, page};
use crate::placement::service::audit::accepted_loss;
use crate::server::http::ApiError;
use crate::server::http::decode::{AFTER, LIMIT, Query};
use crate::server::http::json_body;
use crate::server::http::reference::{Api, about};
use axum::Json;
use axum::extract::{Request, State};
use futures::{StreamExt, TryStreamExt, stream};
use http::Uri;
use scheduler::entity::{NodeId, ShardId};
use scheduler::{LogReport, Recovery};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum shards per request.
const SHARDS_MAX: usize = 1_000;
const CONCURRENCY: usize = 64;

const HINT: &str = "send {\"shards\": [{\"shard\": \"orders/17\", \"shard_epoch\": 42}], \"accept_loss\": true} with at \
                    most 1000 shards, as GET lists them";

pub(super) fn routes() -> Api<Shared> {
    let path = "/v1/clusters/{cluster}/recovery";
    let preview_text =
        "Lists the shards without a leader, each with the replica that a recovery would choose.";
    let recover_text =
        "Recovers shards without a leader, each with the replica that has the newest log.";
    Api::section("shards")
        .get(
            path,
            preview,
            about("preview_recovery", preview_text)
                .query(&[GROUP, LIMIT, AFTER])
                .returns::<Previews>(200),
        )
        .post(
            path,
            recover,
            about("recover_shards", recover_text)
                .takes::<Approval>(HINT)
                .returns::<Outcomes>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RecoveryPreviews)]
struct Previews {
    shards: Vec<Preview>,
    /// URL of the next page.
    next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RecoveryPreview)]
struct Preview {
    /// Shard name: `group/number`.
    shard: String,
    shard_epoch: u64,
    /// The broker that would become leader; if null, see `obstacle`.
    chosen: Option<NodeId>,
    /// All replicas reported the same log end, so no choice among them loses records.
    replicas_agree: bool,
    /// The logs that brokers have reported.
    logs: Vec<Log>,
    /// Brokers of the last known ISR that have not reported. They may have more records than the chosen one.
    missing: Vec<NodeId>,
    /// Why the shard cannot be recovered now.
    obstacle: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ReplicaLog)]
struct Log {
    node: NodeId,
    /// Leader epoch of the last record.
    last_epoch: u64,
    /// Offset after the last record.
    end: u64,
}

impl Preview {
    fn of(state: &scheduler::State, id: ShardId, reports: &[LogReport]) -> Option<Preview> {
        let shard = state.shard(id).filter(|shard| shard.leader.is_none())?;
        let log = |node| reports.iter().find(|it| it.node == node);
        let ends = |node| log(node).map(|it| (it.last_epoch, it.end));
        let chosen = match state.unreported_replica(id, reports) {
            Some(node) => Err(format!(
                "broker {node} is running but has not reported its log yet"
            )),
            None if reports.is_empty() => Err("no broker with a replica is running".to_owned()),
            None => state
                .recovery_leader(id, reports)
                .map_err(|it| it.to_string()),
        };
        let first = reports.first().and_then(|it| ends(it.node));
        let logs = shard.replicas().filter_map(log).map(|it| Log {
            node: it.node,
            last_epoch: it.last_epoch,
            end: it.end,
        });
        Some(Preview {
            shard: shard_name(state, id),
            shard_epoch: shard.shard_epoch,
            chosen: chosen.as_ref().ok().copied(),
            replicas_agree: first.is_some() && shard.replicas().all(|node| ends(node) == first),
            logs: logs.collect(),
            missing: shard
                .last_known_isr()
                .filter(|it| log(*it).is_none())
                .collect(),
            obstacle: chosen.err(),
        })
    }
}

async fn preview(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Previews>, ApiError> {
    let query = Query::parse(&uri, &[GROUP, LIMIT, AFTER])?;
    let (limit, name) = (query.limit()?.min(SHARDS_MAX), named(name)?);
    let (group, after) = (query.text(GROUP), query.text(AFTER));
    let read = |state: &scheduler::State| {
        let cluster = find_cluster(state, &name)?.id;
        let group = group.as_deref().map(|it| find_group(state, cluster, it));
        let group = group.transpose()?.map(|it| it.id);
        let after = scan_from(state, cluster, after.as_deref())?;
        let leaderless = state.leaderless().filter(|id| {
            let is_own = state
                .group(id.group)
                .is_some_and(|it| it.cluster == cluster);
            is_own && Some(*id) > after && group.is_none_or(|it| it == id.group)
        });
        let named = leaderless
            .take(limit + 1)
            .map(|id| (id, shard_name(state, id)));
        Ok(named.collect())
    };
    let leaderless = shared.read_state(read).await?;
    let (leaderless, next) = page(leaderless, limit, |(_, last)| next_page(&uri, last));
    let shared = &shared;
    let previews = stream::iter(leaderless).map(|(id, _)| async move {
        let reports = shared.log_ends(id).await?;
        let placement = shared.service.placement();
        Ok::<_, ApiError>(placement.read(|state| Preview::of(state, id, &reports)))
    });
    let previews: Vec<_> = previews.buffered(CONCURRENCY).try_collect().await?;
    let shards = previews.into_iter().flatten().collect();
    Ok(Json(Previews { shards, next }))
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = RecoveryApproval)]
#[serde(deny_unknown_fields)]
struct Approval {
    #[schema(max_items = 1000)]
    shards: Vec<Previewed>,
    /// Accepts the loss of records that only other replicas have, including acknowledged ones.
    #[serde(default)]
    accept_loss: bool,
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = PreviewedShard)]
#[serde(deny_unknown_fields)]
struct Previewed {
    /// Shard name: `group/number`.
    shard: String,
    /// From the preview. A shard that has changed since is not recovered.
    shard_epoch: u64,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RecoveryOutcomes)]
struct Outcomes {
    /// In the order of the request.
    shards: Vec<Outcome>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RecoveryOutcome)]
struct Outcome {
    shard: String,
    /// Why recovery failed; null if the shard now has a leader.
    error: Option<String>,
}

async fn recover(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Outcomes>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let name = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let approval: Approval = json_body::parse(&body, HINT)?;
    if !approval.accept_loss {
        let message = "acknowledged records may be lost; set accept_loss to proceed";
        return Err(ApiError::bad_request(message, HINT));
    }
    if approval.shards.len() > SHARDS_MAX {
        return Err(ApiError::bad_request("too many shards", HINT));
    }
    shared.cluster(&name).await?;
    let (shared, name) = (&shared, &name);
    let outcomes = stream::iter(approval.shards).map(|previewed| async move {
        let failure = recover_one(shared, name, &previewed).await.err();
        Outcome {
            shard: previewed.shard,
            error: failure.map(|error| error.to_string()),
        }
    });
    let shards = outcomes.buffered(CONCURRENCY).collect().await;
    Ok(Json(Outcomes { shards }))
}

async fn recover_one(shared: &Shared, cluster: &str, wanted: &Previewed) -> Result<(), ApiError> {
    let (group, number) = shard_parts(&wanted.shard)?;
    let find = |state: &scheduler::State| find_shard(state, cluster, group, number).map(|it| it.0);
    let shard = shared.service.placement().read(find)?;
    let recovery = Recovery {
        shard,
        expected: wanted.shard_epoch,
        reports: shared.all_log_ends(shard).await?,
        waited: true,
        approved: true,
    };
    let what = accepted_loss(cluster, group, number, &[]);
    let electing = shared.service.elect_unclean(recovery, shared.deadline());
    audited(&what, electing).await.map(drop)
}
