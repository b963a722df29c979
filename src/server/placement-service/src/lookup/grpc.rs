//! The `Locate`, `WatchLeaders` and `FollowLeaders` RPCs.

use super::following::Update;
use super::following::check_ranges;
use super::following::{CONFIRM_INTERVAL, Follower, Position};
use super::service::Located;
use super::subscription::{Selection, Subscription};
use crate::grpc::translate::cluster_from;
use crate::grpc::translate::listener_from;
use crate::{Placement, Result, Services};
use frontend::error::ServiceError;
use frontend::server::grpc::feed::Source;
use futures::StreamExt;
use protocol::placement::v1::*;
use std::sync::Arc;
use tonic::Streaming;

pub(crate) async fn locate(services: Services<'_>, request: LocateKeyRequest) -> Result<Location> {
    let view = |found: &Located<'_>| {
        let replicas = found.replicas().map(|it| ReplicaAddress {
            node: it.broker.0,
            address: it.address.unwrap_or_default().into_owned(),
            in_sync: it.is_in_sync,
        });
        Location {
            leader: Some(leader(found.leader())),
            replicas: replicas.collect(),
            shards: found.state.fixed_shard_count(found.id.group),
            revision: found.state.revision(),
        }
    };
    let cluster = cluster_from(request.cluster)?;
    Ok(services
        .lookup()
        .locate(
            &cluster,
            &request.group,
            listener_from(request.listener).as_deref(),
            &request.key,
            view,
        )
        .await?
        .0)
}

pub(crate) fn leader(leader: placement_model::ShardLeader<'_>) -> ShardLeader {
    ShardLeader {
        number: leader.number,
        node: leader.broker.map_or(0, |it| it.0),
        leader_epoch: leader.epoch,
        address: leader.address.unwrap_or_default().into_owned(),
    }
}

pub(crate) struct LeaderWatch {
    placement: Arc<Placement>,
    follower: Follower,
}

impl LeaderWatch {
    /// Fails before the stream begins if the group is unknown or this member has no leader.
    pub(crate) async fn open(
        placement: &Arc<Placement>,
        services: Services<'_>,
        request: WatchLeadersRequest,
    ) -> Result<LeaderWatch> {
        let (cluster, group) = (cluster_from(request.cluster)?, request.group);
        let listener = listener_from(request.listener);
        let check =
            |found: &Located<'_>| check_ranges(found.state, found.id.group, request.elastic);
        services
            .lookup()
            .locate(&cluster, &group, listener.as_deref(), &[], check)
            .await?
            .0?;
        Ok(LeaderWatch {
            placement: Arc::clone(placement),
            follower: Follower {
                cluster,
                group,
                listener,
                position: Position::default(),
                reads_ranges: request.elastic,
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
        Ok(Some(table(update)))
    }
}

fn table(update: Update<ShardLeader>) -> WatchLeadersResponse {
    WatchLeadersResponse {
        reset: update.reset,
        complete: update.next.rest.is_none(),
        shards: update.shards,
        ranges: update
            .ranges
            .into_iter()
            .map(crate::grpc::translate::range)
            .collect(),
        leaders: update.leaders,
        silent_nodes: update.silent.iter().map(|node| node.0).collect(),
        revision: update.next.after,
    }
}

pub(crate) struct ManyLeaders {
    pub(crate) placement: Arc<Placement>,
    pub(crate) requests: futures::stream::Fuse<Streaming<FollowLeadersRequest>>,
    /// `None` before the first request.
    pub(crate) subscription: Option<Subscription>,
}

impl Source for ManyLeaders {
    type Message = FollowLeadersResponse;

    async fn message(&mut self) -> Result<Option<FollowLeadersResponse>> {
        let subscription = match &mut self.subscription {
            Some(subscription) => subscription,
            vacant => {
                let first = self
                    .requests
                    .next()
                    .await
                    .and_then(|request| request.ok())
                    .ok_or(ServiceError::Invalid("the stream needs a request"))?;
                let mut subscription = Subscription::new(
                    cluster_from(first.cluster)?,
                    listener_from(first.listener),
                    first.prefix,
                );
                subscription.select(Selection {
                    add: first.add,
                    remove: first.remove,
                })?;
                vacant.insert(subscription)
            }
        };
        let mut selections = self.requests.by_ref().map(|request| match request {
            Ok(FollowLeadersRequest { add, remove, .. }) => Ok(Selection { add, remove }),
            Err(_) => Err(ServiceError::Invalid("a request is malformed or too large")),
        });
        let updates = subscription
            .next(&self.placement, &mut selections, leader)
            .await?;
        let groups = updates.into_iter().map(|(group, update)| GroupLeaders {
            group,
            table: Some(table(update)),
        });
        Ok(Some(FollowLeadersResponse {
            groups: groups.collect(),
            complete: subscription.is_complete(),
        }))
    }
}
