//! The RPCs `ReportShards` and `ReportCrashes`.

use crate::grpc::translate;
use crate::{Result, Services};
use config::check_reachable;
use conventions::detail::Detail;
use frontend::error::ServiceError;
use placement_model::NewAddress;
use placement_model::entity::{BrokerId, ShardId};
use placement_model::unlogged::crashes::CrashedPeer;
use placement_model::unlogged::health::{CopyProgress, ShardReport, ShardState, ShardStatus};
use protocol::placement::v1;

const DETAIL_BYTES_MAX: usize = 1_024;
const ADDRESS_BYTES_MAX: usize = 256;
const CRASHED_MAX: usize = 1_024;

pub(crate) async fn report_shards(
    services: Services<'_>,
    mut request: v1::ReportShardsRequest,
) -> Result<v1::ReportShardsResponse> {
    let addresses = request
        .shards
        .iter_mut()
        .map(address_from)
        .collect::<Result<_>>()?;
    let shards = request.shards.into_iter().map(status_from);
    let copies = request.copies.iter().map(|copy| {
        let progress = CopyProgress {
            copied_bytes: copy.copied_bytes,
            total_bytes: copy.total_bytes,
            write_rate: copy.write_bytes_per_second,
        };
        Result::Ok((translate::shard_id_from(copy.shard)?, progress))
    });
    let mut report = ShardReport {
        copies: request
            .enforces_copy_rate
            .then(|| copies.collect())
            .transpose()?,
        sequence: request.sequence,
        revision: request.revision,
        shards: (!request.unchanged).then(|| shards.collect()).transpose()?,
    };
    for restarts in request.restarts {
        let id = translate::shard_id_from(restarts.shard)?;
        if let Some(status) = report
            .shards
            .as_mut()
            .and_then(|statuses| statuses.get_mut(&id))
        {
            status.restarts = restarts.count;
        }
    }
    let session = translate::session_from(request.session)?;
    let needs_full = services
        .readiness()
        .report(&session, report, addresses)
        .await?;
    if request.asynchronous {
        services.readiness().declare_asynchronous(&session).await?;
    }
    if !request.state_machine_groups.is_empty() {
        let groups = request
            .state_machine_groups
            .into_iter()
            .map(placement_model::entity::GroupId);
        let recording = services
            .readiness()
            .record_state_machines(&session, groups.collect());
        Box::pin(recording).await?;
    }
    if request.served_without_center_ms > 0 {
        services
            .readiness()
            .record_outage(&session, request.served_without_center_ms)
            .await?;
    }
    Ok(v1::ReportShardsResponse {
        needs_full,
        time_ms: services.store().raft.handle.wall_ms(),
    })
}

pub(crate) async fn report_crashes(
    services: Services<'_>,
    request: v1::ReportCrashesRequest,
) -> Result<v1::ReportCrashesResponse> {
    let crashed = peers_from(&request.crashed)?;
    let silent = request.silent.map(|silent| peers_from(&silent.brokers));
    let session = translate::session_from(request.session)?;
    services
        .readiness()
        .report_crashes(&session, request.revision, crashed, silent.transpose()?)
        .await?;
    Ok(v1::ReportCrashesResponse {})
}

fn peers_from(brokers: &[v1::CrashedBroker]) -> Result<Vec<CrashedPeer>> {
    if brokers.len() > CRASHED_MAX {
        return Err(ServiceError::Invalid(
            "a report has at most 1024 crashed brokers, and as many silent ones",
        ));
    }
    let peers = brokers.iter().map(|broker| CrashedPeer {
        node: BrokerId(broker.node),
        epoch: broker.epoch,
        always_confirms: broker.always_confirms,
    });
    Ok(peers.collect())
}

/// Takes the address out of a status. A bad one fails only its shard: the others depend on the same report.
fn address_from(status: &mut v1::ShardStatus) -> Result<NewAddress> {
    let mut address = std::mem::take(&mut status.address);
    let checked = match address.len() {
        0 => Ok(()),
        1..=ADDRESS_BYTES_MAX => check_reachable(&address),
        _ => Err("it has more than 256 bytes"),
    };
    if let Err(reason) = checked {
        status.set_state(v1::ShardState::Failing);
        status.detail = format!("cannot publish the address {address:.64}: {reason}");
        address.clear();
    }
    Ok(NewAddress {
        shard: translate::shard_id_from(status.shard)?,
        leader_epoch: status.leader_epoch,
        address,
    })
}

fn status_from(status: v1::ShardStatus) -> Result<(ShardId, ShardStatus)> {
    let state = match status.state() {
        v1::ShardState::Unspecified => {
            return Err(ServiceError::Invalid(
                "a shard's state must be starting, ready or failing",
            ));
        }
        v1::ShardState::Starting => ShardState::Starting,
        v1::ShardState::Ready => ShardState::Ready,
        v1::ShardState::Failing => ShardState::Failing,
    };
    if status.detail.len() > DETAIL_BYTES_MAX {
        return Err(ServiceError::Invalid(
            "a shard's detail has at most 1024 bytes",
        ));
    }
    let converted = ShardStatus {
        leader_epoch: status.leader_epoch,
        state,
        detail: Detail::parse(&status.detail),
        needs_administrator: status.needs_administrator,
        stopping_ms: status.stopping_ms,
        restarts: 0,
    };
    Ok((translate::shard_id_from(status.shard)?, converted))
}
