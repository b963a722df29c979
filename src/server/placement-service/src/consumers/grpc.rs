//! The RPCs of `ConsumerService`.

use super::service::{Held, Position, Progress};
use crate::grpc::translate::{
    cluster_from, incarnation_from, listener_from, session_from, shard_id_from,
};
use crate::names::{ConsumerGroupName, any_broker};
use crate::{Result, Services};
use frontend::error::{Outcome, ServiceError};
use futures::future::join_all;
use placement_model::entity;
use placement_model::unlogged::offsets::{Extent, LATEST, Offsets};
use protocol::placement::v1::*;
use rest_types::consumers as rest;
use tonic::Code;

const PARTS_MAX: usize = 1_000;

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

/// Runs the parts of a request together. One that the client would retry or log in for fails the whole call, with an
/// outcome that covers the other parts. `writes` says whether a part that succeeds may have changed something.
async fn run_parts<T: Default>(
    parts: Vec<impl Future<Output = Result<T>>>,
    writes: bool,
) -> Result<(Vec<T>, Vec<ConsumerFailure>)> {
    let mut results = Vec::new();
    let mut failures = Vec::new();
    let (mut fatal, mut has_changed) = (None, false);
    for (index, result) in (0..).zip(join_all(parts).await) {
        match &result {
            Ok(_) => has_changed |= writes,
            Err(error) => {
                let info = error.info();
                let deposed = matches!(
                    error,
                    ServiceError::Refused(state_machine::kv::Rejection::Deposed)
                );
                let is_final = deposed
                    || info.code == Code::InvalidArgument
                    || matches!(
                        error,
                        ServiceError::Placement(_) | ServiceError::NotFound(_)
                    );
                if info.outcome != Outcome::NotApplied {
                    fatal = Some(error.clone());
                } else if is_final {
                    failures.push(ConsumerFailure {
                        index,
                        code: info.native_code().into(),
                        message: info.message.into_owned(),
                        deposed,
                    });
                } else {
                    fatal.get_or_insert_with(|| error.clone());
                }
            }
        }
        results.push(result.unwrap_or_default());
    }
    fatal.map_or(Ok((results, failures)), |error| {
        Err(after(has_changed, error))
    })
}

/// An error of a request that `has_changed` something before.
fn after(has_changed: bool, error: ServiceError) -> ServiceError {
    if has_changed {
        error.after_changes()
    } else {
        error
    }
}

fn bounded<T>(parts: Vec<T>) -> Result<impl Iterator<Item = T>> {
    if parts.len() > PARTS_MAX {
        return Err(ServiceError::Invalid(
            "a request can name at most 1,000 groups or shards",
        ));
    }
    Ok(parts.into_iter())
}

/// What a member holds, and the time since its last poll. `None` if the membership has ended.
type Found = Option<(Held<HeldShard>, Option<u64>)>;

async fn join_or_find(services: Services<'_>, request: ConsumeRequest) -> Result<Found> {
    let (name, incarnation) = consumer_from(request.consumer)?;
    let listener = listener_from(request.listener);
    let consumers = services.consumers();
    let member = match any_broker(request.member) {
        None => {
            Box::pin(consumers.join(
                &name,
                incarnation,
                request.alias,
                listener.as_deref(),
                request.join.unwrap_or_default(),
            ))
            .await?
        }
        known => known,
    };
    let Some(member) = member else {
        return Ok(None);
    };
    let progress = Progress {
        member,
        incarnation,
        seen: request.revision,
        applied: request.applied_revision,
    };
    let view = |leader: placement_model::ShardLeader<'_>, epoch, offset, end| HeldShard {
        end,
        leader: Some(crate::lookup::grpc::leader(leader)),
        epoch,
        offset,
        kept: None,
    };
    let held = consumers
        .held(&name, progress, listener.as_deref(), view)
        .await
        .map_err(|error| after(request.member == 0, error))?;
    Ok(held.map(|held| (held, request.poll_age_ms)))
}

async fn renew(services: Services<'_>, members: Vec<Found>) -> Result<Vec<ConsumeResponse>> {
    let heartbeats = members
        .iter()
        .flatten()
        .map(|(held, _)| held.heartbeat)
        .collect();
    let polls = members
        .iter()
        .flatten()
        .filter_map(|(held, age)| Some((held.heartbeat.session.node.node, (*age)?)))
        .collect();
    let mut leases = services
        .consumers()
        .renew(heartbeats, polls)
        .await?
        .into_iter();
    let interval_ms = services.leader().lease_times().heartbeat;
    let responses = members.into_iter().map(|found| {
        match found.and_then(|(held, _)| Some((held, leases.next()??))) {
            Some((held, lease_ms)) => ConsumeResponse {
                member: held.heartbeat.session.node.node.0,
                revision: held.revision,
                lease_ms,
                interval_ms,
                shards: held.shards,
                missed: held.missed,
            },
            None => ConsumeResponse {
                interval_ms,
                ..ConsumeResponse::default()
            },
        }
    });
    Ok(responses.collect())
}

pub(crate) async fn consume(
    services: Services<'_>,
    request: ConsumeRequest,
) -> Result<ConsumeResponse> {
    let joins = request.member == 0;
    let found = join_or_find(services, request).await?;
    Ok(renew(services, vec![found])
        .await
        .map_err(|error| after(joins, error))?
        .pop()
        .unwrap_or_default())
}

pub(crate) async fn consume_many(
    services: Services<'_>,
    request: ConsumeManyRequest,
) -> Result<ConsumeManyResponse> {
    // Otherwise the response could be far larger than the state.
    let mut groups = std::collections::BTreeSet::new();
    if !request
        .requests
        .iter()
        .flat_map(|part| &part.consumer)
        .all(|member| groups.insert(&member.group))
    {
        return Err(ServiceError::Invalid(
            "a request can name each topic only once",
        ));
    }
    let joins = request.requests.iter().any(|part| part.member == 0);
    let (mut members, failures) = run_parts(
        bounded(request.requests)?
            .map(|part| join_or_find(services, part))
            .collect(),
        joins,
    )
    .await?;
    let has_joined = joins && members.iter().any(Option::is_some);
    let mut committed = Vec::new();
    for (held, _) in members.iter_mut().flatten() {
        let group = held.topic;
        let shards = held
            .shards
            .iter_mut()
            .filter(|shard| shard.offset.is_some());
        committed.extend(shards.filter_map(|shard| {
            Some((
                entity::ShardId {
                    group,
                    number: shard.leader.as_ref()?.number,
                },
                shard,
            ))
        }));
    }
    let extents = services
        .consumers()
        .extents(committed.iter().map(|(id, _)| *id).collect())
        .await
        .map_err(|error| after(has_joined, error))?;
    for (id, shard) in committed {
        let passed = extents
            .get(&id)
            .filter(|extent| shard.offset < Some(extent.start));
        shard.kept = passed.map(|&Extent { start, end, .. }| KeptOffsets { start, end });
    }
    Ok(ConsumeManyResponse {
        responses: (renew(services, members).await).map_err(|error| after(has_joined, error))?,
        failures,
    })
}

fn position_from(request: CommitOffsetRequest) -> Result<Position> {
    let (name, incarnation) = consumer_from(request.consumer)?;
    Ok(Position {
        name,
        incarnation,
        number: request.number,
        epoch: request.epoch,
        offset: request.offset,
    })
}

pub(crate) async fn commit_offset(
    services: Services<'_>,
    request: CommitOffsetRequest,
) -> Result<CommitOffsetResponse> {
    services.consumers().commit(position_from(request)?).await?;
    Ok(CommitOffsetResponse {})
}

pub(crate) async fn commit_offsets(
    services: Services<'_>,
    request: CommitOffsetsRequest,
) -> Result<ConsumerFailures> {
    let (_, failures) = run_parts(
        bounded(request.commits)?
            .map(|part| commit_offset(services, part))
            .collect(),
        true,
    )
    .await?;
    Ok(ConsumerFailures { failures })
}

pub(crate) async fn seek_offset(
    services: Services<'_>,
    request: SeekOffsetRequest,
) -> Result<SeekOffsetResponse> {
    let offset = services
        .consumers()
        .seek(
            position_from(request.to.unwrap_or_default())?,
            request.time_ms,
        )
        .await?;
    Ok(SeekOffsetResponse { offset })
}

pub(crate) async fn store_offsets(
    services: Services<'_>,
    request: StoreOffsetsRequest,
) -> Result<StoreOffsetsResponse> {
    let cluster = cluster_from(request.cluster)?;
    let convert = |entry: CommittedOffset| rest::CommittedOffset {
        group: entry.group,
        shard: entry.number,
        offset: entry.offset,
    };
    let store = rest::OffsetStore {
        offsets: request.offsets.into_iter().map(convert).collect(),
        expiry_ms: request.expiry_ms,
    };
    let offsets = services.offsets();
    offsets.store(&cluster, &request.name, store).await?;
    Ok(StoreOffsetsResponse {})
}

pub(crate) async fn get_offsets(
    services: Services<'_>,
    request: GetOffsetsRequest,
) -> Result<GetOffsetsResponse> {
    let cluster = cluster_from(request.cluster)?;
    let offsets = services.offsets();
    let found = offsets
        .get(&cluster, &request.name, &request.groups)
        .await?;
    let convert = |entry: rest::CommittedOffset| CommittedOffset {
        group: entry.group,
        number: entry.shard,
        offset: entry.offset,
    };
    Ok(GetOffsetsResponse {
        offsets: found.into_iter().map(convert).collect(),
    })
}

pub(crate) async fn leave_consumer_groups(
    services: Services<'_>,
    request: LeaveConsumerGroupsRequest,
) -> Result<ConsumerFailures> {
    let (_, failures) = run_parts(
        bounded(request.consumers)?
            .map(|part| leave_consumer_group(services, part))
            .collect(),
        true,
    )
    .await?;
    Ok(ConsumerFailures { failures })
}

pub(crate) async fn leave_consumer_group(
    services: Services<'_>,
    request: Consumer,
) -> Result<LeaveConsumerGroupResponse> {
    let (name, incarnation) = consumer_from(Some(request))?;
    services.consumers().leave(&name, incarnation).await?;
    Ok(LeaveConsumerGroupResponse {})
}

pub(crate) async fn report_extents(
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
            .map(|(node, lag)| (entity::BrokerId(node), lag));
        offsets.lags.insert(id, lags.collect());
    }
    for found in request.found {
        offsets
            .found
            .insert((shard_id_from(found.shard)?, found.time_ms), found.offset);
    }
    let (has_consumers, lookups) = services
        .consumer_groups()
        .report_extents(&session_from(request.session)?, offsets)
        .await?;
    let wanted = has_consumers || !lookups.is_empty();
    // Every report has the ends.
    let lookups = lookups
        .into_iter()
        .filter(|(_, time)| *time != LATEST)
        .take(PARTS_MAX)
        .map(|(id, time_ms)| TimeLookup {
            shard: Some(ShardId {
                group: id.group.0,
                number: id.number,
            }),
            time_ms,
            offset: 0,
        });
    Ok(ReportExtentsResponse {
        wanted,
        lookups: lookups.collect(),
    })
}
