//! Registry entries as JSON. Fields are named as in `placement.v1`; what is unset there is null here.

use crate::lease::http as leases;
use crate::placement::service::names::broker_id;
use crate::server::http::ApiError;
use registry::entity::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The owner of an entry: a broker registration or a lease.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Owner)]
#[serde(untagged, deny_unknown_fields)]
pub(super) enum OwnerView {
    Node {
        node: u32,
        epoch: u64,
    },
    Lease {
        #[schema(pattern = "^[0-9a-f]{1,16}$")]
        lease: String,
    },
}

impl OwnerView {
    fn of(owner: Owner) -> OwnerView {
        match owner {
            Owner::Node(NodeId(node), epoch) => OwnerView::Node { node, epoch },
            Owner::Lease(lease) => OwnerView::Lease {
                lease: leases::shown(lease),
            },
        }
    }

    pub(super) fn into_owner(self) -> Result<Owner, ApiError> {
        Ok(match self {
            OwnerView::Node { node, epoch } => Owner::Node(broker_id(node)?, epoch),
            OwnerView::Lease { lease } => Owner::Lease(leases::parsed(&lease)?),
        })
    }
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
            (Key::Claim(_, name), Entry::Claim(claim)) => {
                EntryView::Claim(ClaimView::of(name, claim))
            }
            (Key::Service(name), Entry::Service(service)) => {
                EntryView::Service(ServiceView::of(name, service))
            }
            (Key::Instance(service, id), Entry::Instance(instance)) => {
                EntryView::Instance(InstanceView::of(service, id, instance.clone()).into())
            }
            (Key::Counter(name), &Entry::Counter(value)) => {
                EntryView::Counter(CounterView { name, value })
            }
            (Key::Broadcast(id), Entry::Broadcast(broadcast)) => {
                EntryView::Broadcast(BroadcastView::of(id, broadcast))
            }
            (Key::Restart(id), Entry::Restart(restart)) => {
                EntryView::Restart(RestartView::of(id, restart))
            }
            _ => return None,
        })
    }
}

/// Maps zero, which means unset, to `None`.
fn non_zero(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}

/// Distinguishes processes that use the same address.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Identity)]
struct IdentityView {
    address: String,
    process_id: Option<u64>,
    /// Start time, in Unix milliseconds.
    started_ms: Option<u64>,
    /// Hexadecimal.
    incarnation: Option<String>,
}

impl IdentityView {
    fn of(identity: &Identity) -> IdentityView {
        IdentityView {
            address: identity.address.clone(),
            process_id: non_zero(identity.process.id.into()),
            started_ms: non_zero(identity.process.started),
            incarnation: incarnation(identity.incarnation),
        }
    }
}

fn incarnation(incarnation: Incarnation) -> Option<String> {
    (incarnation != 0).then(|| format!("{incarnation:032x}"))
}

/// A holder of, or waiter for, a name, lock or election.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Holder)]
struct HolderView {
    owner: Option<OwnerView>,
    /// Distinguishes holders that share an owner.
    id: String,
    /// An arbitrary value that the holder publishes.
    value: String,
    /// The holder's process, if it declared one.
    identity: Option<IdentityView>,
}

impl HolderView {
    fn of(holder: &Holder) -> HolderView {
        HolderView {
            owner: Some(OwnerView::of(holder.owner)),
            id: holder.id.clone(),
            value: holder.value.clone(),
            identity: (holder.identity.is_reported()).then(|| IdentityView::of(&holder.identity)),
        }
    }
}

/// A name, lock or election.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Claim)]
pub(super) struct ClaimView {
    name: String,
    holder: Option<HolderView>,
    /// Fencing token. It increases with each holder, so writes with an older token can be rejected.
    token: u64,
    /// When the claim expires, in Unix milliseconds.
    until_ms: Option<u64>,
    /// The waiters, in order.
    waiting: Vec<HolderView>,
}

impl ClaimView {
    pub(super) fn of(name: String, claim: &Claim) -> ClaimView {
        ClaimView {
            name,
            holder: Some(HolderView::of(&claim.holder)),
            token: claim.token,
            until_ms: claim.until,
            waiting: (claim
                .waiting
                .iter()
                .map(|waiter| HolderView::of(&waiter.holder)))
            .collect(),
        }
    }
}

/// How an instance's health is probed.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Probe)]
#[serde(untagged)]
enum ProbeView {
    /// `tcp`: healthy if it accepts a connection.
    Tcp(&'static str),
    Http {
        http: String,
        status: u32,
    },
    Grpc {
        grpc: String,
    },
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Check)]
struct CheckView {
    probe: Option<ProbeView>,
    interval_ms: u32,
    timeout_ms: u32,
    /// Consecutive failures after which an instance is unhealthy.
    unhealthy_after: u32,
    /// Consecutive successes after which an instance is healthy.
    healthy_after: u32,
}

impl CheckView {
    fn of(check: Check) -> CheckView {
        // These values arrived as `u32`, so they fit.
        let ms = |time: Millis| u32::try_from(time).unwrap_or(u32::MAX);
        CheckView {
            probe: Some(match check.probe {
                Probe::Tcp => ProbeView::Tcp("tcp"),
                Probe::Http { path, status } => ProbeView::Http {
                    http: path,
                    status: status.into(),
                },
                Probe::Grpc { service } => ProbeView::Grpc { grpc: service },
            }),
            interval_ms: ms(check.interval),
            timeout_ms: ms(check.timeout),
            unhealthy_after: check.unhealthy_after.into(),
            healthy_after: check.healthy_after.into(),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Service)]
pub(super) struct ServiceView {
    name: String,
    check: Option<CheckView>,
    /// If a smaller percentage is healthy, all instances count as usable.
    protect_percent: u32,
    /// Number of instances.
    instances: u32,
    /// Number of healthy instances.
    healthy: u32,
    /// Too few instances are healthy, so all count as usable.
    protecting: bool,
    gathered: Option<u64>,
}

impl ServiceView {
    fn of(name: String, service: &Service) -> ServiceView {
        ServiceView {
            name,
            check: service.check.clone().map(CheckView::of),
            protect_percent: service.protect.into(),
            instances: service.instances,
            healthy: service.healthy,
            protecting: service.is_protecting(),
            gathered: non_zero(service.gathered),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Instance)]
pub(super) struct InstanceView {
    service: String,
    id: String,
    /// Epoch of its registration.
    epoch: u64,
    /// The instance is removed when its owner ends. Without an owner, it stays until it is deleted.
    owner: Option<OwnerView>,
    address: String,
    weight: u32,
    metadata: BTreeMap<String, String>,
    process_id: Option<u64>,
    started_ms: Option<u64>,
    /// Identifies one run of the process, in hexadecimal.
    incarnation: Option<String>,
    /// `initial`, `healthy` or `unhealthy`.
    health: String,
    /// Result of the last check.
    seen: String,
    /// When its health last changed, in Unix milliseconds.
    since_ms: u64,
}

impl InstanceView {
    fn of(service: String, id: String, instance: Instance) -> InstanceView {
        InstanceView {
            service,
            id,
            epoch: instance.epoch,
            owner: instance.owner.map(OwnerView::of),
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
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Counter)]
pub(super) struct CounterView {
    name: String,
    value: i64,
}

/// A message broadcast to all brokers.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Broadcast)]
pub(super) struct BroadcastView {
    id: u64,
    subject: String,
    payload: String,
    published_ms: u64,
    /// Deadline for acknowledgements, in Unix milliseconds.
    until_ms: u64,
    /// No more acknowledgements are awaited.
    closed: bool,
    /// Brokers that have applied it.
    applied: Vec<u32>,
    /// Brokers that have not responded.
    pending: Vec<u32>,
    failed: Vec<FailureView>,
}

/// A broker that failed to apply the broadcast.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = FailedBroadcast)]
struct FailureView {
    node: u32,
    error: String,
}

impl BroadcastView {
    fn of(id: u64, broadcast: &Broadcast) -> BroadcastView {
        let (mut applied, mut pending, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        for receipt in &broadcast.receipts {
            let node = receipt.node.0;
            match receipt.ack.clone() {
                None => pending.push(node),
                Some(Ack::Applied) => applied.push(node),
                Some(Ack::Failed(error)) => failed.push(FailureView { node, error }),
            }
        }
        BroadcastView {
            id,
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
}

/// A rolling restart of brokers.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Restart)]
pub(super) struct RestartView {
    id: u64,
    /// `running`, `done` or `stopped`.
    state: String,
    /// Why it was stopped.
    reason: Option<String>,
    /// The broker being restarted.
    node: Option<u64>,
    /// When that broker's restart began, in Unix milliseconds.
    since_ms: Option<u64>,
    done: Vec<u32>,
    waiting: Vec<u32>,
    node_timeout_ms: u64,
}

impl RestartView {
    fn of(id: u64, restart: &Restart) -> RestartView {
        let (state, reason, turn) = match &restart.state {
            RestartState::Running { node, since, .. } => ("running", None, Some((node.0, *since))),
            RestartState::Done => ("done", None, None),
            RestartState::Stopped(reason) => ("stopped", Some(reason.clone()), None),
        };
        let ids = |brokers: &[NodeId]| brokers.iter().map(|broker| broker.0).collect();
        RestartView {
            id,
            state: state.to_owned(),
            reason: reason.filter(|reason| !reason.is_empty()),
            node: turn.map(|(broker, _)| broker.into()),
            since_ms: turn.and_then(|(_, since)| non_zero(since)),
            done: ids(&restart.done),
            waiting: ids(&restart.waiting),
            node_timeout_ms: restart.timeout,
        }
    }
}
