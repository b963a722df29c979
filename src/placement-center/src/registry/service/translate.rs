//! Conversions between registry types and `placement.v1` messages.

use crate::error::ServiceError;
use crate::placement::service::names::node_id;
use crate::raft::Caller;
use bytes::Bytes;
use protocol::placement::v1::{self as wire, Kind, check, owner, receipt, restart};
use registry::Event;
use registry::entity::*;

/// Default health check interval and timeout.
const CHECK_MS: (u64, u64) = (10_000, 1_000);
/// Default numbers of consecutive failures and successes that change an instance's health.
const THRESHOLDS: (u8, u8) = (3, 2);

pub(super) fn purpose(kind: Kind) -> Result<Purpose, ServiceError> {
    match kind {
        Kind::Name => Ok(Purpose::Name),
        Kind::Lock => Ok(Purpose::Lock),
        Kind::Election => Ok(Purpose::Election),
        _ => Err(ServiceError::Invalid("kind must be NAME, LOCK or ELECTION")),
    }
}

fn kind_of(purpose: Purpose) -> Kind {
    match purpose {
        Purpose::Name => Kind::Name,
        Purpose::Lock => Kind::Lock,
        Purpose::Election => Kind::Election,
    }
}

pub(super) fn owner_from(owner: wire::Owner) -> Result<Owner, ServiceError> {
    match owner.owner {
        Some(owner::Owner::Node(node)) => Ok(Owner::Node(node_id(node.node)?, node.epoch)),
        Some(owner::Owner::Lease(lease)) => Ok(Owner::Lease(lease)),
        None => Err(ServiceError::Invalid("owner must be a node or a lease")),
    }
}

fn owner(owner: Owner) -> wire::Owner {
    let owner = match owner {
        Owner::Node(node, epoch) => owner::Owner::Node(wire::NodeOwner {
            node: node.0,
            epoch,
        }),
        Owner::Lease(lease) => owner::Owner::Lease(lease),
    };
    wire::Owner { owner: Some(owner) }
}

pub(super) fn holder_from(holder: Option<wire::Holder>) -> Result<Holder, ServiceError> {
    let holder = holder.ok_or(ServiceError::Invalid("holder is required"))?;
    let owner = holder
        .owner
        .ok_or(ServiceError::Invalid("holder must have an owner"))?;
    Ok(Holder {
        owner: owner_from(owner)?,
        id: holder.id,
        value: holder.value,
        identity: identity_from(holder.identity.unwrap_or_default())?,
    })
}

/// Converts a process identity. Its address defaults to the client's IP address.
fn identity_from(identity: wire::Identity) -> Result<Identity, ServiceError> {
    let incarnation = incarnation_from(&identity.incarnation)?;
    let client_address = || Caller::current()?.client.address;
    let address = match identity.address.is_empty() && incarnation != 0 {
        true => client_address().map_or_else(String::new, |client_address| {
            client_address.ip().to_string()
        }),
        false => identity.address,
    };
    Ok(Identity {
        address,
        process: Process {
            id: identity.process_id,
            started: identity.started_ms,
        },
        incarnation,
    })
}

pub(super) fn incarnation_from(bytes: &[u8]) -> Result<Incarnation, ServiceError> {
    match bytes {
        [] => Ok(0),
        bytes => bytes
            .try_into()
            .map(u128::from_be_bytes)
            .map_err(|_| ServiceError::Invalid("incarnation must be empty or 16 bytes")),
    }
}

fn incarnation(incarnation: Incarnation) -> Bytes {
    match incarnation {
        0 => Bytes::new(),
        value => value.to_be_bytes().to_vec().into(),
    }
}

fn holder(holder: &Holder) -> wire::Holder {
    wire::Holder {
        owner: Some(owner(holder.owner)),
        id: holder.id.clone(),
        value: holder.value.clone(),
        identity: holder.identity.is_reported().then(|| wire::Identity {
            address: holder.identity.address.clone(),
            process_id: holder.identity.process.id,
            started_ms: holder.identity.process.started,
            incarnation: incarnation(holder.identity.incarnation),
        }),
    }
}

pub(super) fn claim(purpose: Purpose, name: &str, claim: &Claim) -> wire::Claim {
    let waiting = claim.waiting.iter().map(|waiter| holder(&waiter.holder));
    wire::Claim {
        kind: kind_of(purpose).into(),
        name: name.to_owned(),
        holder: Some(holder(&claim.holder)),
        token: claim.token,
        until_ms: claim.until.unwrap_or(0),
        waiting: waiting.collect(),
    }
}

pub(super) fn check_from(check: wire::Check) -> Result<Check, ServiceError> {
    let (interval, timeout) = CHECK_MS;
    let (unhealthy_after, healthy_after) = THRESHOLDS;
    let time = |given: u32, default| match given {
        0 => default,
        given => u64::from(given),
    };
    let threshold = |given: u32, default| match given {
        0 => Ok(default),
        given => u8::try_from(given)
            .map_err(|_| ServiceError::Invalid("thresholds must be from 2 to 10")),
    };
    let interval = time(check.interval_ms, interval);
    Ok(Check {
        probe: match check.check {
            Some(check::Check::Tcp(check::Tcp {})) => Probe::Tcp,
            Some(check::Check::Http(http)) => Probe::Http {
                path: http.path,
                status: match http.status {
                    0 => 200,
                    status => u16::try_from(status)
                        .map_err(|_| ServiceError::Invalid("status must be from 100 to 599"))?,
                },
            },
            Some(check::Check::Grpc(grpc)) => Probe::Grpc {
                service: grpc.service,
            },
            None => return Err(ServiceError::Invalid("check must be tcp, http or grpc")),
        },
        interval,
        timeout: time(check.timeout_ms, timeout),
        unhealthy_after: threshold(check.unhealthy_after, unhealthy_after)?,
        healthy_after: threshold(check.healthy_after, healthy_after)?,
    })
}

fn check(check: &Check) -> wire::Check {
    // These values arrived as `u32`, so they fit.
    let ms = |time: Millis| u32::try_from(time).unwrap_or(u32::MAX);
    wire::Check {
        check: Some(match &check.probe {
            Probe::Tcp => check::Check::Tcp(check::Tcp {}),
            Probe::Http { path, status } => check::Check::Http(check::Http {
                path: path.clone(),
                status: u32::from(*status),
            }),
            Probe::Grpc { service } => check::Check::Grpc(check::Grpc {
                service: service.clone(),
            }),
        }),
        interval_ms: ms(check.interval),
        timeout_ms: ms(check.timeout),
        unhealthy_after: u32::from(check.unhealthy_after),
        healthy_after: u32::from(check.healthy_after),
    }
}

pub(crate) fn service(name: &str, service: &Service) -> wire::Service {
    wire::Service {
        name: name.to_owned(),
        check: service.check.as_ref().map(check),
        protect_percent: u32::from(service.protect),
        instances: service.instances,
        healthy: service.healthy,
        protecting: service.is_protecting(),
        gathered: service.gathered,
    }
}

fn instance(service: &str, id: &str, instance: &Instance) -> wire::Instance {
    let health = match instance.health {
        Health::Initial => wire::Health::Initial,
        Health::Healthy => wire::Health::Healthy,
        Health::Unhealthy => wire::Health::Unhealthy,
    };
    wire::Instance {
        service: service.to_owned(),
        id: id.to_owned(),
        epoch: instance.epoch,
        owner: instance.owner.map(owner),
        address: instance.address.clone(),
        weight: u32::from(instance.weight),
        metadata: instance.metadata.clone().into_iter().collect(),
        process_id: instance.process.id,
        started_ms: instance.process.started,
        health: health.into(),
        seen: instance.seen.clone(),
        since_ms: instance.since,
        incarnation: incarnation(instance.incarnation),
    }
}

fn broadcast(id: u64, broadcast: &Broadcast) -> wire::Broadcast {
    let receipts = broadcast.receipts.iter().map(|receipt| {
        let (state, error) = match &receipt.ack {
            None => (receipt::State::Pending, ""),
            Some(Ack::Applied) => (receipt::State::Applied, ""),
            Some(Ack::Failed(error)) => (receipt::State::Failed, error.as_str()),
        };
        wire::Receipt {
            node: receipt.node.0,
            state: state.into(),
            error: error.to_owned(),
        }
    });
    wire::Broadcast {
        id,
        subject: broadcast.subject.clone(),
        payload: broadcast.payload.clone(),
        published_ms: broadcast.published,
        until_ms: broadcast.until,
        closed: broadcast.closed,
        receipts: receipts.collect(),
    }
}

fn restart(id: u64, restart: &Restart) -> wire::Restart {
    let (state, reason) = match &restart.state {
        RestartState::Running { .. } => (restart::State::Running, ""),
        RestartState::Done => (restart::State::Done, ""),
        RestartState::Stopped(reason) => (restart::State::Stopped, reason.as_str()),
    };
    let (node, epoch, since) = match restart.state {
        RestartState::Running { node, epoch, since } => (node.0, epoch, since),
        _ => (0, 0, 0),
    };
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    wire::Restart {
        id,
        state: state.into(),
        reason: reason.to_owned(),
        node,
        epoch,
        since_ms: since,
        done: numbers(&restart.done),
        waiting: numbers(&restart.waiting),
        node_timeout_ms: restart.timeout,
    }
}

/// Converts an entry together with its key.
pub(crate) fn entry(key: &Key, entry: &Entry) -> wire::Entry {
    use wire::entry::Entry as Wire;
    let received = match (key, entry) {
        (Key::Node(node), Entry::Presence(presence)) => Some(Wire::Node(wire::Presence {
            node: node.0,
            epoch: presence.epoch,
            up: presence.up,
            hidden: presence.hidden,
        })),
        (Key::Claim(purpose, name), Entry::Claim(held)) => {
            Some(Wire::Claim(claim(*purpose, name, held)))
        }
        (Key::Service(name), Entry::Service(known)) => Some(Wire::Service(service(name, known))),
        (Key::Instance(service, id), Entry::Instance(known)) => {
            Some(Wire::Instance(instance(service, id, known)))
        }
        (Key::Counter(name), Entry::Counter(value)) => Some(Wire::Counter(wire::Counter {
            name: name.clone(),
            value: *value,
        })),
        (Key::Broadcast(id), Entry::Broadcast(known)) => {
            Some(Wire::Broadcast(broadcast(*id, known)))
        }
        (Key::Restart(id), Entry::Restart(known)) => Some(Wire::Restart(restart(*id, known))),
        // Unreachable: the registry stores each kind of entry under its own kind of key.
        _ => None,
    };
    wire::Entry { entry: received }
}

/// Converts a change into a watch event.
pub(crate) fn event(event: &Event) -> wire::RegistryEvent {
    use wire::registry_event::Event as Wire;
    let key = &event.entry_key.key;
    wire::RegistryEvent {
        revision: event.revision,
        event: Some(match &event.after {
            Some(after) => Wire::Set(entry(key, after)),
            None => Wire::Removed(entry_id(key)),
        }),
    }
}

pub(super) fn kind(key: &Key) -> Kind {
    match key {
        Key::Node(_) => Kind::Node,
        Key::Claim(purpose, _) => kind_of(*purpose),
        Key::Service(_) => Kind::Service,
        Key::Instance(..) => Kind::Instance,
        Key::Counter(_) => Kind::Counter,
        Key::Broadcast(_) => Kind::Broadcast,
        Key::Restart(_) => Kind::Restart,
    }
}

pub(super) fn name(key: &Key) -> String {
    match key {
        Key::Node(node) => node.to_string(),
        Key::Claim(_, name) | Key::Service(name) | Key::Instance(name, _) | Key::Counter(name) => {
            name.clone()
        }
        Key::Broadcast(id) | Key::Restart(id) => id.to_string(),
    }
}

/// Whether keys of this kind are ordered by name. The others are ordered by number.
pub(super) fn is_sorted(key: &Key) -> bool {
    !matches!(key, Key::Node(_) | Key::Broadcast(_) | Key::Restart(_))
}

/// The lower bound of the keys of `kind` whose names start with `name`.
pub(super) fn first_key(kind: Kind, name: &str) -> Key {
    let name = name.to_owned();
    match kind {
        Kind::Unspecified | Kind::Node => Key::Node(NodeId(0)),
        Kind::Name => Key::Claim(Purpose::Name, name),
        Kind::Lock => Key::Claim(Purpose::Lock, name),
        Kind::Election => Key::Claim(Purpose::Election, name),
        Kind::Service => Key::Service(name),
        Kind::Instance => Key::Instance(name, String::new()),
        Kind::Counter => Key::Counter(name),
        Kind::Broadcast => Key::Broadcast(0),
        Kind::Restart => Key::Restart(0),
    }
}

pub(super) fn entry_id(key: &Key) -> wire::EntryId {
    wire::EntryId {
        kind: kind(key).into(),
        name: name(key),
        instance: match key {
            Key::Instance(_, id) => id.clone(),
            _ => String::new(),
        },
    }
}

/// Parses an entry id into a key.
pub(super) fn key_from(id: wire::EntryId) -> Result<Key, ServiceError> {
    let kind = id.kind();
    let number = || {
        let number = id.name.parse::<u64>();
        number.map_err(|_| ServiceError::Invalid("name must be a number for this entry kind"))
    };
    Ok(match kind {
        Kind::Unspecified => return Err(ServiceError::Invalid("unknown entry kind")),
        Kind::Node => {
            let node = u32::try_from(number()?);
            Key::Node(NodeId(
                node.map_err(|_| ServiceError::Invalid("node id is out of range"))?,
            ))
        }
        Kind::Broadcast => Key::Broadcast(number()?),
        Kind::Restart => Key::Restart(number()?),
        Kind::Instance => Key::Instance(id.name, id.instance),
        kind => first_key(kind, &id.name),
    })
}
