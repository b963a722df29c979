//! The RPCs that change the shards of elastic groups.

use crate::grpc::translate::{cluster_from, session_from, shard_from, shard_id_from};
use crate::shards::elastic::Led;
use crate::{Result, Services};
use placement_model::unlogged::requests::Resharding;
use protocol::placement::v1::*;

fn led_from(led: LedShard) -> Result<Led> {
    Ok(Led {
        leader: session_from(led.leader)?,
        shard: shard_id_from(led.shard)?,
        epoch: led.leader_epoch,
    })
}

pub(crate) async fn reshard(
    services: Services<'_>,
    request: ReshardRequest,
) -> Result<ReshardResponse> {
    let ReshardRequest {
        cluster,
        group,
        parents,
        children,
    } = request;
    let (children, revision) = services
        .elastic()
        .reshard(
            &cluster_from(cluster)?,
            &group,
            Resharding { parents, children },
        )
        .await?;
    Ok(ReshardResponse { children, revision })
}

pub(crate) async fn roll_shard(
    services: Services<'_>,
    request: LedShard,
) -> Result<ReshardResponse> {
    let (children, revision) = services.elastic().roll(led_from(request)?).await?;
    Ok(ReshardResponse { children, revision })
}

pub(crate) async fn delete_shard(
    services: Services<'_>,
    request: GetShardRequest,
) -> Result<DeleteShardResponse> {
    let name = shard_from(request.cluster, request.group, request.number)?;
    let revision = services.elastic().delete(&name).await?;
    Ok(DeleteShardResponse { revision })
}

pub(crate) async fn seal_shard(
    services: Services<'_>,
    request: SealShardRequest,
) -> Result<SealShardResponse> {
    let led = led_from(request.shard.unwrap_or_default())?;
    services
        .elastic()
        .seal(led, request.shard_epoch, request.end)
        .await?;
    Ok(SealShardResponse {})
}

pub(crate) async fn expire_shard(
    services: Services<'_>,
    request: ExpireShardRequest,
) -> Result<DeleteShardResponse> {
    let led = led_from(request.shard.unwrap_or_default())?;
    let revision = services.elastic().expire(led, request.newer_bytes).await?;
    Ok(DeleteShardResponse { revision })
}
