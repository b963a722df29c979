//! The RPCs that read, locate, explain and recover shards, and accept the brokers' reports about them.

pub(crate) mod elastic;
pub(crate) mod isr;
pub(crate) mod readiness;

use super::problems::ShardProblem;
use super::recovery::{Candidate, Election};
use super::service::{Cursor, Selection};
use crate::grpc::translate::{self, cluster_from, session_from, shard_from, shard_id_from};
use crate::lookup::service::{Located, OwnerQuery};
use crate::names::{any_broker, broker_id};
use crate::{Result, Services};
use frontend::error::ServiceError;
use placement_model::{Command, ReplicaReport, State, entity};
use protocol::placement::v1::*;

fn view(_: &State, id: entity::ShardId, shard: &entity::Shard) -> Shard {
    translate::shard(id, shard)
}

pub(crate) async fn get_shard(
    services: Services<'_>,
    request: GetShardRequest,
) -> Result<GetShardResponse> {
    let name = shard_from(request.cluster, request.group, request.number)?;
    let (shard, revision) = services.shards().get(&name, view).await?;
    let shard = Some(shard);
    Ok(GetShardResponse { shard, revision })
}

pub(crate) async fn list_shards(
    services: Services<'_>,
    request: ListShardsRequest,
) -> Result<ListShardsResponse> {
    let limit = translate::limit_from(request.limit)?;
    let selection = Selection {
        group: Some(request.group).filter(|name| !name.is_empty()),
        after: shard_id_from(request.after).ok().map(Cursor::Id),
        broker: any_broker(request.node),
        problem: request.ailing.then_some(ShardProblem::Unhealthy),
    };
    let cluster = cluster_from(request.cluster)?;
    let (page, revision) = services
        .shards()
        .list(&cluster, &selection, limit, view)
        .await?;
    Ok(ListShardsResponse {
        shards: page.items,
        more: page.more,
        revision,
    })
}

pub(crate) async fn explain_shard(
    services: Services<'_>,
    request: ExplainShardRequest,
) -> Result<ExplainShardResponse> {
    let name = shard_from(request.cluster, request.group, request.number)?;
    let (explained, revision) = services.shards().explain(&name, view).await?;
    let explanation = explained.explanation;
    let nodes = explanation.nodes.into_iter().map(|reason| NodeReason {
        node: reason.node.0,
        has_copy: reason.replica.is_some(),
        reason: reason.text,
        replicas: reason.replicas,
        leaders: reason.leaders,
    });
    let (operator, waits_for) = explanation.operator.unzip();
    Ok(ExplainShardResponse {
        shard: Some(explained.shard),
        nodes: nodes.collect(),
        operator: operator.map_or(0, |operator| operator.0),
        waits_for: (waits_for.flatten()).map_or(String::new(), |reason| reason.to_string()),
        limit: explanation.limit.unwrap_or_default(),
        scaling: explained.scaling.unwrap_or_default(),
        revision,
    })
}

pub(crate) async fn locate_key(
    services: Services<'_>,
    request: LocateKeyRequest,
) -> Result<LocateKeyResponse> {
    let cluster = cluster_from(request.cluster)?;
    let view = |found: &Located<'_>| {
        let broker = found
            .shard
            .acting_leader()
            .and_then(|it| found.broker(it.node));
        let leader = broker.map(|broker| {
            let mut leader = translate::node(broker);
            if found.listener.is_some() {
                leader.addresses.clear();
            }
            if let Some(address) = found.state.address_on(found.listener, found.id, broker)
                && leader
                    .addresses
                    .first()
                    .is_none_or(|first| *first != address)
            {
                leader.addresses.insert(0, address.into_owned());
            }
            leader
        });
        (Some(translate::shard(found.id, found.shard)), leader)
    };
    let listener = translate::listener_from(request.listener);
    let locating = (services.lookup()).locate(
        &cluster,
        &request.group,
        listener.as_deref(),
        &request.key,
        view,
    );
    let ((shard, leader), revision) = locating.await?;
    Ok(LocateKeyResponse {
        shard,
        leader,
        revision,
    })
}

pub(crate) async fn locate_owner(
    services: Services<'_>,
    request: LocateOwnerRequest,
) -> Result<LocateOwnerResponse> {
    let cluster = cluster_from(request.cluster)?;
    let query = OwnerQuery {
        keys: request.keys,
        owners: request.owners,
        partitions: request.partitions,
    };
    let ((owners, brokers), revision) = services.lookup().owners(&cluster, &query).await?;
    let owners = owners.into_iter().map(|key| KeyOwners {
        nodes: translate::numbers(key.brokers.into_iter()),
        partition: key.partition,
    });
    Ok(LocateOwnerResponse {
        owners: owners.collect(),
        nodes: brokers.values().map(translate::node).collect(),
        revision,
    })
}

pub(crate) async fn report_replica(
    services: Services<'_>,
    request: ReportReplicaRequest,
) -> Result<ReportReplicaResponse> {
    let member = (request.replica).ok_or(ServiceError::Invalid("replica is required"))?;
    let replica = broker_id(member.node)?;
    let (leader, shard) = (session_from(request.leader)?, shard_id_from(request.shard)?);
    let report = |leader| {
        Command::ReportReplica(ReplicaReport {
            leader,
            shard,
            leader_epoch: request.leader_epoch,
            replica,
            replica_epoch: member.epoch,
        })
    };
    let (shard_epoch, revision) = services.shards().report(&leader, report).await?;
    Ok(ReportReplicaResponse {
        shard_epoch,
        revision,
    })
}

pub(crate) async fn report_recovered(
    services: Services<'_>,
    request: ReportRecoveredRequest,
) -> Result<ReportRecoveredResponse> {
    let (leader, shard) = (session_from(request.leader)?, shard_id_from(request.shard)?);
    let report = |leader| Command::Recovered {
        leader,
        shard,
        leader_epoch: request.leader_epoch,
    };
    let (shard_epoch, revision) = services.shards().report(&leader, report).await?;
    Ok(ReportRecoveredResponse {
        shard_epoch,
        revision,
    })
}

pub(crate) async fn transfer_leader(
    services: Services<'_>,
    request: TransferLeaderRequest,
) -> Result<TransferLeaderResponse> {
    let name = shard_from(request.cluster, request.group, request.number)?;
    let (to, expected) = (any_broker(request.to), request.expected_shard_epoch);
    let ((id, shard), revision) = services
        .shards()
        .transfer_leader(&name, to, expected)
        .await?;
    let shard = Some(translate::shard(id, &shard));
    Ok(TransferLeaderResponse { shard, revision })
}

fn logs_from(logs: Vec<ShardLogEnd>) -> Result<Vec<placement_model::unlogged::offsets::LogEnd>> {
    let logs = logs.into_iter().map(|log| {
        Ok(placement_model::unlogged::offsets::LogEnd {
            shard: shard_id_from(log.shard)?,
            leader_epoch: log.leader_epoch,
            last_epoch: log.last_epoch,
            end: log.end,
        })
    });
    logs.collect()
}

pub(crate) async fn report_log_ends(
    services: Services<'_>,
    request: ReportLogEndsRequest,
) -> Result<ReportLogEndsResponse> {
    let (logs, session) = (logs_from(request.logs)?, session_from(request.node)?);
    services.recovery().report_log_ends(&session, logs).await?;
    Ok(ReportLogEndsResponse {})
}

pub(crate) async fn report_stray_replicas(
    services: Services<'_>,
    request: ReportStrayReplicasRequest,
) -> Result<ReportStrayReplicasResponse> {
    let (logs, session) = (logs_from(request.logs)?, session_from(request.node)?);
    let reporting = (services.recovery()).report_strays(&session, &request.cluster_uuid, &logs);
    let removed = reporting.await?.into_iter().map(translate::shard_id);
    Ok(ReportStrayReplicasResponse {
        removed: removed.collect(),
    })
}

pub(crate) async fn recover_shard(
    services: Services<'_>,
    request: RecoverShardRequest,
) -> Result<RecoverShardResponse> {
    let candidates = request.ends.iter().map(|log| {
        let member = (log.node).ok_or(ServiceError::Invalid("a log end must name its node"))?;
        Ok(Candidate {
            broker: broker_id(member.node)?,
            epoch: Some(member.epoch),
            last_epoch: log.last_epoch,
            end: log.end,
        })
    });
    let election = Election {
        candidates: candidates.collect::<Result<_>>()?,
        expected: Some(request.expected_shard_epoch),
        waited: request.waited,
        approved: request.approved,
    };
    let name = shard_from(request.cluster, request.group, request.number)?;
    let ((id, shard), revision) = services.recovery().elect(&name, election).await?;
    let shard = Some(translate::shard(id, &shard));
    Ok(RecoverShardResponse { shard, revision })
}
