//! Registry entries as JSON. Fields have their proto names; unset proto values become null.

use crate::lease::http as leases;
use crate::server::http::ApiError;
use protocol::placement::v1::{self as wire, Health, Owner, entry, owner, receipt};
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
    fn of(owner: Owner) -> Option<OwnerView> {
        Some(match owner.owner? {
            owner::Owner::Node(wire::NodeOwner { node, epoch }) => OwnerView::Node { node, epoch },
            owner::Owner::Lease(lease) => OwnerView::Lease {
                lease: leases::shown(lease),
            },
        })
    }

    pub(super) fn into_owner(self) -> Result<Owner, ApiError> {
        let owner = match self {
            OwnerView::Node { node, epoch } => owner::Owner::Node(wire::NodeOwner { node, epoch }),
            OwnerView::Lease { lease } => owner::Owner::Lease(leases::parsed(&lease)?),
        };
        Ok(Owner { owner: Some(owner) })
    }
}

/// An entry of any kind.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum EntryView {
    Presence(PresenceView),
    Claim(ClaimView),
    Service(ServiceView),
    Instance(Box<InstanceView>),
    Counter(CounterView),
    Broadcast(BroadcastView),
    Restart(RestartView),
}

impl EntryView {
    pub(super) fn of(entry: wire::Entry) -> Option<EntryView> {
        Some(match entry.entry? {
            entry::Entry::Node(node) => EntryView::Presence(PresenceView::of(&node)),
            entry::Entry::Claim(claim) => EntryView::Claim(ClaimView::of(claim)),
            entry::Entry::Service(service) => EntryView::Service(ServiceView::of(service)),
            entry::Entry::Instance(instance) => {
                EntryView::Instance(Box::new(InstanceView::of(instance)))
            }
            entry::Entry::Counter(wire::Counter { name, value }) => {
                EntryView::Counter(CounterView { name, value })
            }
            entry::Entry::Broadcast(broadcast) => {
                EntryView::Broadcast(BroadcastView::of(broadcast))
            }
            entry::Entry::Restart(restart) => EntryView::Restart(RestartView::of(restart)),
        })
    }
}

/// Maps the proto's zero, which means unset, to `None`.
fn non_zero(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}

/// A broker's presence in the registry.
#[derive(Debug, Serialize)]
pub(super) struct PresenceView {
    node: u32,
    epoch: u64,
    up: bool,
    hidden: bool,
}

impl PresenceView {
    fn of(node: &wire::Presence) -> PresenceView {
        PresenceView {
            node: node.node,
            epoch: node.epoch,
            up: node.up,
            hidden: node.hidden,
        }
    }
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
    fn of(identity: wire::Identity) -> IdentityView {
        IdentityView {
            address: identity.address,
            process_id: non_zero(identity.process_id.into()),
            started_ms: non_zero(identity.started_ms),
            incarnation: incarnation(&identity.incarnation),
        }
    }
}

fn incarnation(bytes: &[u8]) -> Option<String> {
    let hex = bytes.iter().map(|byte| format!("{byte:02x}"));
    (!bytes.is_empty()).then(|| hex.collect())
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
    fn of(holder: wire::Holder) -> HolderView {
        HolderView {
            owner: holder.owner.and_then(OwnerView::of),
            id: holder.id,
            value: holder.value,
            identity: holder.identity.map(IdentityView::of),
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
    pub(super) fn of(claim: wire::Claim) -> ClaimView {
        ClaimView {
            name: claim.name,
            holder: claim.holder.map(HolderView::of),
            token: claim.token,
            until_ms: non_zero(claim.until_ms),
            waiting: claim.waiting.into_iter().map(HolderView::of).collect(),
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
    fn of(check: wire::Check) -> CheckView {
        let probe = check.check.map(|probe| match probe {
            wire::check::Check::Tcp(_) => ProbeView::Tcp("tcp"),
            wire::check::Check::Http(wire::check::Http { path, status }) => {
                ProbeView::Http { http: path, status }
            }
            wire::check::Check::Grpc(wire::check::Grpc { service }) => {
                ProbeView::Grpc { grpc: service }
            }
        });
        CheckView {
            probe,
            interval_ms: check.interval_ms,
            timeout_ms: check.timeout_ms,
            unhealthy_after: check.unhealthy_after,
            healthy_after: check.healthy_after,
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
    fn of(service: wire::Service) -> ServiceView {
        ServiceView {
            name: service.name,
            check: service.check.map(CheckView::of),
            protect_percent: service.protect_percent,
            instances: service.instances,
            healthy: service.healthy,
            protecting: service.protecting,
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
    fn of(instance: wire::Instance) -> InstanceView {
        let health: Health = instance.health();
        InstanceView {
            service: instance.service,
            id: instance.id,
            epoch: instance.epoch,
            owner: instance.owner.and_then(OwnerView::of),
            address: instance.address,
            weight: instance.weight,
            metadata: instance.metadata.into_iter().collect(),
            process_id: non_zero(instance.process_id.into()),
            started_ms: non_zero(instance.started_ms),
            incarnation: incarnation(&instance.incarnation),
            health: health.as_str_name().to_lowercase(),
            seen: instance.seen,
            since_ms: instance.since_ms,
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
    fn of(broadcast: wire::Broadcast) -> BroadcastView {
        let nodes = |state: receipt::State| {
            let receipts = broadcast.receipts.iter();
            let those = receipts.filter(move |receipt| receipt.state() == state);
            those.map(|receipt| receipt.node).collect()
        };
        let (applied, pending) = (
            nodes(receipt::State::Applied),
            nodes(receipt::State::Pending),
        );
        let receipts = broadcast.receipts.into_iter();
        let failed = receipts.filter(|receipt| receipt.state() == receipt::State::Failed);
        BroadcastView {
            id: broadcast.id,
            subject: broadcast.subject,
            payload: broadcast.payload,
            published_ms: broadcast.published_ms,
            until_ms: broadcast.until_ms,
            closed: broadcast.closed,
            applied,
            pending,
            failed: failed
                .map(|wire::Receipt { node, error, .. }| FailureView { node, error })
                .collect(),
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
    fn of(restart: wire::Restart) -> RestartView {
        RestartView {
            id: restart.id,
            state: restart.state().as_str_name().to_lowercase(),
            reason: Some(restart.reason).filter(|reason| !reason.is_empty()),
            node: non_zero(restart.node.into()),
            since_ms: non_zero(restart.since_ms),
            done: restart.done,
            waiting: restart.waiting,
            node_timeout_ms: restart.node_timeout_ms,
        }
    }
}
