//! The RPCs of `ConsumerService`.

use super::translate::{
    cluster_from, incarnation_from, listener_from, session_from, shard_id_from,
};
use crate::service::consumers::Progress;
use crate::service::names::{ConsumerGroupName, any_broker};
use crate::service::{Result, Services};
use scheduler::controller::{Extent, Offsets};
use wire::*;

fn consumer_from(consumer: Option<Consumer>) -> Result<(ConsumerGroupName, u128)> {
    let Consumer {
        cluster,
        group,
        name,
        incarnation,
    } = consumer.unwrap_or_default();
    Ok((
        ConsumerGroupName {
            cluster: cluster_from(cluster)?,
            group,
            name,
        },
        incarnation_from(&incarnation)?,
    ))
}

pub(super) async fn consume(
    services: Services<'_>,
    request: ConsumeRequest,
) -> Result<ConsumeResponse> {
    let (name, incarnation) = consumer_from(request.consumer)?;
    let listener = listener_from(request.listener);
    let consumers = services.consumers();
    let member = match any_broker(request.member) {
        None => {
            consumers
                .join(&name, incarnation, request.alias, listener.as_deref())
                .await?
        }
        known => known,
    };
    let mut response = ConsumeResponse {
        interval_ms: services.leader().lease_times().heartbeat,
        ..ConsumeResponse::default()
    };
    let Some(member) = member else {
        return Ok(response);
    };
    let progress = Progress {
        member,
        incarnation,
        seen: request.revision,
        applied: request.applied_revision,
    };
    let view = |leader: scheduler::ShardLeader<'_>, epoch, offset, end| HeldShard {
        end,
        leader: Some(super::lookup::leader(leader)),
        epoch,
        offset,
    };
    if let Some(held) = consumers
        .renew(&name, progress, listener.as_deref(), view)
        .await?
    {
        response.member = member.0;
        response.revision = held.revision;
        response.lease_ms = held.lease_ms;
        response.shards = held.shards;
    }
    Ok(response)
}

pub(super) async fn commit_offset(
    services: Services<'_>,
    request: CommitOffsetRequest,
) -> Result<CommitOffsetResponse> {
    let (name, incarnation) = consumer_from(request.consumer)?;
    services
        .consumers()
        .commit(
            &name,
            incarnation,
            (request.number, request.epoch),
            request.offset,
        )
        .await?;
    Ok(CommitOffsetResponse {})
}

pub(super) async fn leave_consumer_group(
    services: Services<'_>,
    request: Consumer,
) -> Result<LeaveConsumerGroupResponse> {
    let (name, incarnation) = consumer_from(Some(request))?;
    services.consumers().leave(&name, incarnation).await?;
    Ok(LeaveConsumerGroupResponse {})
}

pub(super) async fn report_extents(
    services: Services<'_>,
    request: ReportExtentsRequest,
) -> Result<ReportExtentsResponse> {
    let mut offsets = Offsets::default();
    for reported in request.shards {
        let id = shard_id_from(reported.shard)?;
        let ShardExtent { start, end, .. } = reported;
        offsets.extents.insert(
            id,
            Extent {
                start,
                end,
                overrun: None,
            },
        );
        let lags = reported
            .follower_lag
            .into_iter()
            .map(|(node, lag)| (scheduler::entity::NodeId(node), lag));
        offsets.lags.insert(id, lags.collect());
    }
    let wanted = services
        .consumer_groups()
        .report_extents(&session_from(request.session)?, offsets)
        .await?;
    Ok(ReportExtentsResponse { wanted })
}
