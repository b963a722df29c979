//! The `Locate` and `WatchLeaders` RPCs.

use super::translate::cluster_from;
use crate::placement::service::following::{CONFIRM_INTERVAL, Follower, Position};
use crate::placement::service::lookup::{Located, shard_count};
use crate::placement::service::{Placement, Result, Services};
use crate::server::grpc::feed::Source;
use std::sync::Arc;
use wire::*;

pub(super) async fn locate(services: Services<'_>, request: LocateKeyRequest) -> Result<Location> {
    let view = |found: &Located<'_>| {
        let replicas = found.replicas().map(|it| ReplicaAddress {
            node: it.broker.0,
            address: it.address.unwrap_or_default().to_owned(),
            in_sync: it.is_in_sync,
        });
        Location {
            leader: Some(leader(found.leader())),
            replicas: replicas.collect(),
            shards: shard_count(found.state, found.id.group),
            revision: found.state.revision(),
        }
    };
    let cluster = cluster_from(request.cluster)?;
    Ok(services
        .lookup()
        .locate(&cluster, &request.group, &request.key, view)
        .await?
        .0)
}

fn leader(leader: scheduler::ShardLeader<'_>) -> ShardLeader {
    ShardLeader {
        number: leader.number,
        node: leader.broker.map_or(0, |it| it.0),
        leader_epoch: leader.epoch,
        address: leader.address.unwrap_or_default().to_owned(),
    }
}

pub(super) struct LeaderWatch {
    placement: Arc<Placement>,
    follower: Follower,
}

impl LeaderWatch {
    /// Fails before the stream begins if the group is unknown or this member has no leader.
    pub(super) async fn open(
        placement: &Arc<Placement>,
        services: Services<'_>,
        request: WatchLeadersRequest,
    ) -> Result<LeaderWatch> {
        let (cluster, group) = (cluster_from(request.cluster)?, request.group);
        services
            .lookup()
            .shard(&cluster, &group, |_| 0, |_| ())
            .await?;
        Ok(LeaderWatch {
            placement: Arc::clone(placement),
            follower: Follower {
                cluster,
                group,
                position: Position::default(),
            },
        })
    }
}

impl Source for LeaderWatch {
    type Message = WatchLeadersResponse;

    async fn message(&mut self) -> Result<Option<WatchLeadersResponse>> {
        let update = self
            .follower
            .next(&self.placement, CONFIRM_INTERVAL, leader)
            .await?;
        Ok(Some(WatchLeadersResponse {
            reset: update.reset,
            complete: update.next.rest.is_none(),
            shards: update.shards,
            leaders: update.leaders,
            revision: update.next.after,
        }))
    }
}
