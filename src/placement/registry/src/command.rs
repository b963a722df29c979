//! Registry commands: observed facts, and requests from processes and administrators.

use crate::entity::*;
use crate::state::State;
use crate::trailing::{is_default, trailing_optional};
use serde::{Deserialize, Serialize};

/// A requested change. A rejected one (see [`Rejection`](crate::Rejection)) changes nothing, nor does one whose effect
/// is already in place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Acquires a claim, joins its queue, or leaves the queue.
    Acquire(ClaimRequest),
    /// Releases a claim, or leaves its queue.
    Release {
        cluster: ClusterId,
        /// The kind of claim.
        purpose: Purpose,
        /// The claim's name.
        name: String,
        /// The holder; its value is ignored.
        holder: Holder,
        /// Release only if held under this token; `None` matches any.
        token: Option<u64>,
    },
    /// Adds an instance to a service, or updates it.
    Register(Registration),
    /// Removes an instance from its service.
    Unregister {
        cluster: ClusterId,
        /// The service name.
        service: String,
        /// The instance id.
        id: String,
        /// Remove only this registration; `None` matches any.
        epoch: Option<u64>,
    },
    /// Sets the health check and protection threshold of a service.
    SetService {
        cluster: ClusterId,
        /// The service name.
        name: String,
        /// See [`Service::check`].
        check: Option<Check>,
        /// See [`Service::protect`].
        protect: u8,
    },
    /// Records the health of an instance as found by its checks.
    ReportHealth(HealthReport),
    /// Adds to a counter.
    Add {
        cluster: ClusterId,
        /// The counter's name.
        name: String,
        /// The amount to add.
        add: i64,
        /// Required current value; `None` matches any.
        expected: Option<i64>,
    },
    /// Broadcasts a message to all brokers of a cluster.
    Publish {
        cluster: ClusterId,
        /// The message's subject.
        subject: String,
        /// The message's body.
        payload: String,
        /// Time allowed for acknowledgements.
        timeout: Millis,
    },
    /// A broker acknowledges a broadcast.
    Acknowledge {
        cluster: ClusterId,
        node: BrokerId,
        epoch: BrokerEpoch,
        broadcast: u64,
        /// The broker's result.
        ack: Ack,
    },
    /// Starts a rolling restart.
    StartRestart {
        cluster: ClusterId,
        /// The brokers in restart order; empty means all serving brokers.
        nodes: Vec<BrokerId>,
        /// Time allowed per broker.
        timeout: Millis,
    },
    /// Advances a rolling restart, once the current broker is serving again and the cluster is healthy.
    Proceed {
        cluster: ClusterId,
        restart: u64,
        /// The broker that has restarted.
        node: BrokerId,
    },
    /// Stops a rolling restart.
    StopRestart {
        cluster: ClusterId,
        restart: u64,
        /// Why it is stopped.
        reason: String,
    },
    /// Expires what is due, as every command does first, and does nothing else.
    Expire,
    /// Like `StartRestart`, but the first broker's turn begins with a `Proceed` that names it. Data format 3.
    QueueRestart {
        cluster: ClusterId,
        /// As in `StartRestart`.
        nodes: Vec<BrokerId>,
        /// Time allowed per broker.
        timeout: Millis,
        /// See [`crate::entity::RestartMode::Forced`].
        is_forced: bool,
    },
    /// Like `Proceed`, after the current broker was forgotten and another worker has taken its place. Data format 3.
    ProceedReplaced {
        cluster: ClusterId,
        restart: u64,
        /// The broker that was replaced.
        node: BrokerId,
    },
    /// Like `QueueRestart`, with a soak time of its own. Data format 5.
    QueueRestartWithSoak {
        cluster: ClusterId,
        /// As in `StartRestart`.
        nodes: Vec<BrokerId>,
        /// Time allowed per broker.
        timeout: Millis,
        /// How long each broker is watched.
        soak: Millis,
    },
}

/// A request to acquire a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRequest {
    pub cluster: ClusterId,
    /// The kind of claim.
    pub purpose: Purpose,
    /// The claim's name.
    pub name: String,
    /// The would-be holder.
    pub holder: Holder,
    /// Maximum time to hold the claim; `None` means as long as the owner lives.
    pub hold: Option<Millis>,
    /// Whether to queue if the claim is held. If false, a caller that is already queued leaves the queue.
    pub waits: bool,
}

/// A request to register a service instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub cluster: ClusterId,
    /// The service name.
    pub service: String,
    /// The instance id, unique within the service.
    pub id: String,
    /// See [`Instance::owner`].
    pub owner: Option<Owner>,
    /// See [`Instance::address`].
    pub address: String,
    /// See [`Instance::weight`].
    pub weight: u8,
    /// See [`Instance::metadata`].
    pub metadata: std::collections::BTreeMap<String, String>,
    /// See [`Instance::process`].
    pub process: Process,
    /// Barrier size: the number of instances at which the service counts as gathered; 0 sets no barrier.
    pub gather: u32,
    /// See [`Instance::incarnation`].
    #[serde(
        default,
        deserialize_with = "trailing_optional",
        skip_serializing_if = "is_default"
    )]
    pub incarnation: Incarnation,
}

/// A change of an instance's health, as found by its checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    pub cluster: ClusterId,
    /// The service name.
    pub service: String,
    /// The instance id.
    pub id: String,
    /// Epoch of the registration that was checked.
    pub epoch: u64,
    /// Whether the instance is healthy.
    pub is_healthy: bool,
    /// Output of the last check.
    pub seen: String,
}

impl Command {
    /// The cluster that the command affects; meaningless for `Expire`.
    pub fn cluster(&self) -> ClusterId {
        match self {
            Command::Acquire(bid) => bid.cluster,
            Command::Register(registration) => registration.cluster,
            Command::ReportHealth(finding) => finding.cluster,
            Command::Release { cluster, .. }
            | Command::Unregister { cluster, .. }
            | Command::SetService { cluster, .. }
            | Command::Add { cluster, .. }
            | Command::Publish { cluster, .. }
            | Command::Acknowledge { cluster, .. }
            | Command::StartRestart { cluster, .. }
            | Command::QueueRestart { cluster, .. }
            | Command::QueueRestartWithSoak { cluster, .. }
            | Command::Proceed { cluster, .. }
            | Command::ProceedReplaced { cluster, .. }
            | Command::StopRestart { cluster, .. } => *cluster,
            Command::Expire => ClusterId(0),
        }
    }

    /// The instance that the command registers or removes.
    pub fn instance(&self) -> Option<EntryKey> {
        let (Command::Register(Registration { service, id, .. })
        | Command::Unregister { service, id, .. }) = self
        else {
            return None;
        };
        Some(EntryKey {
            cluster: self.cluster(),
            key: Key::Instance(service.clone(), id.clone()),
        })
    }

    /// The owner that the caller acts as, which must be alive.
    pub fn owner(&self) -> Option<Owner> {
        match self {
            Command::Acquire(bid) => Some(bid.holder.owner),
            Command::Register(registration) => registration.owner,
            Command::Acknowledge { node, epoch, .. } => Some(Owner::Node(*node, *epoch)),
            _ => None,
        }
    }

    /// The owner that the caller must be authorized for: the one it acts as, or the one whose entry it removes.
    pub fn acts_for(&self, state: &State) -> Option<(ClusterId, Owner)> {
        let owner = match self {
            Command::Release { holder, .. } => Some(holder.owner),
            Command::Unregister { .. } => {
                match state.get(&self.instance()?).map(|entry| &**entry) {
                    Some(Entry::Instance(instance)) => instance.owner,
                    _ => None,
                }
            }
            command => command.owner(),
        };
        owner.map(|owner| (self.cluster(), owner))
    }
}
