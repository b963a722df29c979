//! Bulk recovery of leaderless shards: previews the choice of leaders, then recovers the previewed shards.

use super::{GROUP, selection};
use crate::http::names::{Named, cluster, shard_parts};
use crate::http::pages::next_page;
use crate::http::shared::Shared;
use crate::names::{ClusterName, ShardName, shard_name};
use crate::shards::recovery::{CONCURRENCY, Election};
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::decode::{AFTER, LIMIT, Query};
use frontend::server::http::reference::{Api, about};
use futures::{StreamExt, stream};
use http::Uri;
use placement_model::LogReport;
use placement_model::entity::ShardId;
use rest_types::recovery::{Approval, Outcome, Outcomes, Preview, Previewed, Previews, ReplicaLog};

/// Maximum shards per request.
const SHARDS_MAX: usize = 1_000;

const HINT: &str = "send {\"shards\": [{\"shard\": \"orders/17\", \"shard_epoch\": 42}], \"accept_loss\": true} with at \
                    most 1000 shards, as GET lists them";

pub(crate) fn routes() -> Api<Shared> {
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

fn shard_preview(
    state: &placement_model::State,
    id: ShardId,
    reports: &[LogReport],
) -> Option<Preview> {
    let shard = state.shard(id).filter(|shard| shard.leader.is_none())?;
    let log = |node| reports.iter().find(|log| log.node == node);
    let ends = |node| log(node).map(|log| (log.last_epoch, log.end));
    let chosen = match state.unreported_replica(id, reports) {
        Some(node) => Err(format!(
            "broker {node} is running but has not reported its log yet"
        )),
        None if reports.is_empty() => Err("no broker with a replica is running".to_owned()),
        None => state
            .recovery_leader(id, reports)
            .map_err(|rejection| rejection.to_string()),
    };
    // A program that forgets its position in a restart reports 0, whatever data it has. So 0 means empty only
    // without a last epoch, and if no replica was behind.
    let were_in_sync = shard.last_known_isr().count() == shard.replicas().count();
    let first = reports
        .first()
        .filter(|log| log.end > 0 || log.last_epoch == 0 && were_in_sync)
        .and_then(|log| ends(log.node));
    let logs = shard.replicas().filter_map(log).map(|log| ReplicaLog {
        node: log.node,
        last_epoch: log.last_epoch,
        end: log.end,
    });
    let holders = controller::possible_holders(state, id, reports);
    let replicas_agree =
        holders.is_empty() && first.is_some() && shard.replicas().all(|node| ends(node) == first);
    let unreported = shard
        .last_known_isr()
        .filter(|broker| log(*broker).is_none() && !holders.contains(broker));
    Some(Preview {
        shard: shard_name(state, id),
        shard_epoch: shard.shard_epoch,
        chosen: chosen.as_ref().ok().copied(),
        replicas_agree,
        logs: logs.collect(),
        missing: unreported.chain(holders.iter().copied()).collect(),
        obstacle: chosen.err(),
    })
}

async fn preview(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
    query: Query,
) -> Result<Json<Previews>, ApiError> {
    let (limit, selection) = (query.limit()?.min(SHARDS_MAX), selection(&query)?);
    let (cluster, recovery) = (cluster(name)?, shared.services().recovery());
    let (shards, last) = recovery
        .preview(&cluster, &selection, limit, shard_preview)
        .await?;
    let next = last.map(|last| next_page(&uri, &last));
    Ok(Json(Previews { shards, next }))
}

async fn recover(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Outcomes>, ApiError> {
    let cluster = cluster(name)?;
    let approval: Approval = shared.body(request, HINT).await?;
    if !approval.accept_loss {
        let message = "acknowledged records may be lost; set accept_loss to proceed";
        return Err(ApiError::bad_request(message, HINT));
    }
    if approval.shards.len() > SHARDS_MAX {
        return Err(ApiError::bad_request("too many shards", HINT));
    }
    shared.services().store().cluster(&cluster).await?;
    let (shared, cluster) = (&shared, &cluster);
    let outcomes = stream::iter(approval.shards).map(|previewed| async move {
        let failure = recover_one(shared, cluster, &previewed).await.err();
        Outcome {
            shard: previewed.shard,
            error: failure.map(|error| error.to_string()),
        }
    });
    let shards = outcomes.buffered(CONCURRENCY).collect().await;
    Ok(Json(Outcomes { shards }))
}

async fn recover_one(
    shared: &Shared,
    cluster: &ClusterName,
    wanted: &Previewed,
) -> Result<(), ApiError> {
    let (group, number) = shard_parts(&wanted.shard)?;
    let name = ShardName {
        cluster: cluster.clone(),
        group: group.to_owned(),
        number,
    };
    let election = Election {
        candidates: Vec::new(),
        expected: Some(wanted.shard_epoch),
        waited: true,
        approved: true,
    };
    shared.services().recovery().elect(&name, election).await?;
    Ok(())
}
