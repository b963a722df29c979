//! Registry entries as JSON. Fields are named as in `placement.v1`; what is unset there is null here.

use frontend::lease::http as leases;
use frontend::server::http::ApiError;
use placement_service::names::broker_id;
use registry::entity::*;
use rest_types::claims::{ClaimView, HolderView, IdentityView, OwnerView};
use rest_types::fleet::{BroadcastView, FailureView, RestartView, ResultView};
use rest_types::services::{CheckView, InstanceView, ProbeView, ServiceView};
use serde::Serialize;
use utoipa::ToSchema;

fn owner_view(owner: Owner) -> OwnerView {
    match owner {
        Owner::Node(BrokerId(node), epoch) => OwnerView::Node { node, epoch },
        Owner::Lease(lease) => OwnerView::Lease {
            lease: leases::shown(lease),
        },
    }
}

pub(super) fn into_owner(owner: OwnerView) -> Result<Owner, ApiError> {
    Ok(match owner {
        OwnerView::Node { node, epoch } => Owner::Node(broker_id(node)?, epoch),
        OwnerView::Lease { lease } => Owner::Lease(leases::parsed(&lease)?),
    })
}

/// An entry of any kind.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum EntryView {
    Claim(ClaimView),
    Service(ServiceView),
    Instance(Box<InstanceView>),
    Counter(CounterView),
    Broadcast(BroadcastView),
    Restart(RestartView),
}

impl EntryView {
    /// `None` for the presence of a broker, which no route shows.
    pub(super) fn of(key: &Key, entry: &Entry) -> Option<EntryView> {
        Some(match (key.clone(), entry) {
            (Key::Claim(_, name), Entry::Claim(claim)) => EntryView::Claim(claim_view(name, claim)),
            (Key::Service(name), Entry::Service(service)) => {
                EntryView::Service(service_view(name, service))
            }
            (Key::Instance(service, id), Entry::Instance(instance)) => {
                EntryView::Instance(instance_view(service, id, instance.clone()).into())
            }
            (Key::Counter(name), &Entry::Counter(value)) => {
                EntryView::Counter(CounterView { name, value })
            }
            (Key::Broadcast(id), Entry::Broadcast(broadcast)) => {
                EntryView::Broadcast(broadcast_view(id, broadcast))
            }
            (Key::Restart(id), Entry::Restart(restart)) => {
                EntryView::Restart(restart_view(id, restart))
            }
            _ => return None,
        })
    }
}

/// Maps zero, which means unset, to `None`.
fn non_zero(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}

fn identity_view(identity: &Identity) -> IdentityView {
    IdentityView {
        address: identity.address.clone(),
        process_id: non_zero(identity.process.id.into()),
        started_ms: non_zero(identity.process.started),
        incarnation: incarnation(identity.incarnation),
    }
}

fn incarnation(incarnation: Incarnation) -> Option<String> {
    (incarnation != 0).then(|| format!("{incarnation:032x}"))
}

fn holder_view(holder: &Holder) -> HolderView {
    HolderView {
        owner: Some(owner_view(holder.owner).into()),
        id: holder.id.clone(),
        value: holder.value.clone(),
        identity: (holder.identity.is_reported()).then(|| identity_view(&holder.identity)),
    }
}

pub(super) fn claim_view(name: String, claim: &Claim) -> ClaimView {
    ClaimView {
        name,
        holder: Some(holder_view(&claim.holder)),
        token: claim.token,
        until_ms: claim.until,
        waiting: (claim
            .waiting
            .iter()
            .map(|waiter| holder_view(&waiter.holder)))
        .collect(),
    }
}

fn check_view(check: Check) -> CheckView {
    // These values arrived as `u32`, so they fit.
    let ms = |time: Millis| u32::try_from(time).unwrap_or(u32::MAX);
    CheckView {
        probe: Some(
            match check.probe {
                Probe::Tcp => ProbeView::Tcp("tcp".to_owned()),
                Probe::Http { path, status } => ProbeView::Http {
                    http: path,
                    status: status.into(),
                },
                Probe::Grpc { service } => ProbeView::Grpc { grpc: service },
            }
            .into(),
        ),
        interval_ms: ms(check.interval),
        timeout_ms: ms(check.timeout),
        unhealthy_after: check.unhealthy_after.into(),
        healthy_after: check.healthy_after.into(),
    }
}

fn service_view(name: String, service: &Service) -> ServiceView {
    ServiceView {
        name,
        check: service.check.clone().map(check_view),
        protect_percent: service.protect.into(),
        instances: service.instances,
        healthy: service.healthy,
        protecting: service.is_protecting(),
        gathered: non_zero(service.gathered),
    }
}

fn instance_view(service: String, id: String, instance: Instance) -> InstanceView {
    InstanceView {
        service,
        id,
        epoch: instance.epoch,
        owner: instance.owner.map(owner_view).map(Into::into),
        address: instance.address,
        weight: instance.weight.into(),
        metadata: instance.metadata,
        process_id: non_zero(instance.process.id.into()),
        started_ms: non_zero(instance.process.started),
        incarnation: incarnation(instance.incarnation),
        health: format!("{:?}", instance.health).to_lowercase(),
        seen: instance.seen,
        since_ms: instance.since,
    }
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Counter)]
pub(super) struct CounterView {
    name: String,
    value: i64,
}

fn broadcast_view(id: u64, broadcast: &Broadcast) -> BroadcastView {
    let (mut applied, mut pending, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for receipt in &broadcast.receipts {
        let node = receipt.node.0;
        match receipt.ack.clone() {
            None => pending.push(node),
            Some(Ack::Applied | Ack::Answered(_)) => applied.push(node),
            Some(Ack::Failed(error)) => failed.push(FailureView { node, error }),
        }
    }
    let answered = broadcast
        .receipts
        .iter()
        .filter(|receipt| !receipt.result().is_empty());
    let results = answered.map(|receipt| ResultView {
        node: receipt.node.0,
        result: receipt.result().to_owned(),
    });
    BroadcastView {
        id,
        results: results.collect(),
        subject: broadcast.subject.clone(),
        payload: broadcast.payload.clone(),
        published_ms: broadcast.published,
        until_ms: broadcast.until,
        closed: broadcast.closed,
        applied,
        pending,
        failed,
    }
}

fn restart_view(id: u64, restart: &Restart) -> RestartView {
    let (state, reason, turn) = match &restart.state {
        RestartState::Running { node, since, .. } => ("running", None, Some((node.0, *since))),
        RestartState::Queued => ("running", None, None),
        RestartState::Done => ("done", None, None),
        RestartState::Stopped(reason) => ("stopped", Some(reason.clone()), None),
    };
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    RestartView {
        id,
        state: state.to_owned(),
        reason: reason.filter(|reason| !reason.is_empty()),
        node: turn.map(|(broker, _)| broker.into()),
        since_ms: turn.and_then(|(_, since)| non_zero(since)),
        done: ids(&restart.done),
        waiting: ids(&restart.waiting),
        interrupted: None,
        node_timeout_ms: restart.timeout,
        blocked_by: None,
        remedy: None,
        left_out: None,
    }
}
