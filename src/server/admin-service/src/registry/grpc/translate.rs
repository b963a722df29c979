//! Conversions between registry types and `placement.v1` messages.

use crate::registry::service::discovery;
use crate::registry::service::filter::{self, Filter};
use bytes::Bytes;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use placement_service::names::{any_broker, broker_id};
use protocol::placement::v1::{self, Kind, check, owner, receipt, restart};
use registry::Event;
use registry::entity::*;

/// Each kind of entry on the wire and in the registry.
const KINDS: [(Kind, filter::Kind); 9] = [
    (Kind::Node, filter::Kind::Broker),
    (Kind::Name, filter::Kind::Claim(Purpose::Name)),
    (Kind::Lock, filter::Kind::Claim(Purpose::Lock)),
    (Kind::Election, filter::Kind::Claim(Purpose::Election)),
    (Kind::Service, filter::Kind::Service),
    (Kind::Instance, filter::Kind::Instance),
    (Kind::Counter, filter::Kind::Counter),
    (Kind::Broadcast, filter::Kind::Broadcast),
    (Kind::Restart, filter::Kind::Restart),
];

fn kind_from(kind: i32) -> Result<filter::Kind, ServiceError> {
    let known = KINDS.iter().find(|(wire, _)| i32::from(*wire) == kind);
    Ok(known.ok_or(ServiceError::Invalid("unknown entry kind"))?.1)
}

fn kind(kind: filter::Kind) -> i32 {
    let known = KINDS.iter().find(|(_, known)| *known == kind);
    known.map_or(Kind::Unspecified, |(wire, _)| *wire).into()
}

pub(super) fn purpose_from(kind: i32) -> Result<Purpose, ServiceError> {
    match kind_from(kind) {
        Ok(filter::Kind::Claim(purpose)) => Ok(purpose),
        _ => Err(ServiceError::Invalid("kind must be NAME, LOCK or ELECTION")),
    }
}

pub(super) fn filter_from(filter: Option<v1::Filter>) -> Result<Filter, ServiceError> {
    let filter = filter.unwrap_or_default();
    Ok(Filter {
        kinds: (filter.kinds.into_iter().map(kind_from)).collect::<Result<_, _>>()?,
        name: filter.name,
        is_prefix: filter.prefix,
        broker: any_broker(filter.node),
    })
}

pub(super) fn owner_from(owner: v1::Owner) -> Result<Owner, ServiceError> {
    match owner.owner {
        Some(owner::Owner::Node(node)) => Ok(Owner::Node(broker_id(node.node)?, node.epoch)),
        Some(owner::Owner::Lease(lease)) => Ok(Owner::Lease(lease)),
        None => Err(ServiceError::Invalid("owner must be a node or a lease")),
    }
}

fn owner(owner: Owner) -> v1::Owner {
    let owner = match owner {
        Owner::Node(node, epoch) => owner::Owner::Node(v1::NodeOwner {
            node: node.0,
            epoch,
        }),
        Owner::Lease(lease) => owner::Owner::Lease(lease),
    };
    v1::Owner { owner: Some(owner) }
}

pub(super) fn holder_from(holder: Option<v1::Holder>) -> Result<Holder, ServiceError> {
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
fn identity_from(identity: v1::Identity) -> Result<Identity, ServiceError> {
    let incarnation = incarnation_from(&identity.incarnation)?;
    let client_address = || Caller::current()?.client.address;
    let address = if identity.address.is_empty() && incarnation != 0 {
        client_address().map_or_else(String::new, |client_address| {
            client_address.ip().to_string()
        })
    } else {
        identity.address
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

fn holder(holder: &Holder) -> v1::Holder {
    v1::Holder {
        owner: Some(owner(holder.owner)),
        id: holder.id.clone(),
        value: holder.value.clone(),
        identity: holder.identity.is_reported().then(|| v1::Identity {
            address: holder.identity.address.clone(),
            process_id: holder.identity.process.id,
            started_ms: holder.identity.process.started,
            incarnation: incarnation(holder.identity.incarnation),
        }),
    }
}

pub(super) fn claim(purpose: Purpose, name: &str, claim: &Claim) -> v1::Claim {
    let waiting = claim.waiting.iter().map(|waiter| holder(&waiter.holder));
    v1::Claim {
        kind: kind(filter::Kind::Claim(purpose)),
        name: name.to_owned(),
        holder: Some(holder(&claim.holder)),
        token: claim.token,
        until_ms: claim.until.unwrap_or(0),
        waiting: waiting.collect(),
    }
}

pub(super) fn check_from(check: v1::Check) -> Result<Check, ServiceError> {
    let probe = match check.check {
        Some(check::Check::Tcp(check::Tcp {})) => Probe::Tcp,
        Some(check::Check::Http(http)) => discovery::http_probe(http.path, http.status)?,
        Some(check::Check::Grpc(check::Grpc { service })) => Probe::Grpc { service },
        None => return Err(ServiceError::Invalid("check must be tcp, http or grpc")),
    };
    let thresholds = (check.unhealthy_after, check.healthy_after);
    discovery::check(probe, (check.interval_ms, check.timeout_ms), thresholds)
}

fn check(check: &Check) -> v1::Check {
    // These values arrived as `u32`, so they fit.
    let ms = |time: Millis| u32::try_from(time).unwrap_or(u32::MAX);
    v1::Check {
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

fn service(name: &str, service: &Service) -> v1::Service {
    v1::Service {
        name: name.to_owned(),
        check: service.check.as_ref().map(check),
        protect_percent: u32::from(service.protect),
        instances: service.instances,
        healthy: service.healthy,
        protecting: service.is_protecting(),
        gathered: service.gathered,
    }
}

fn instance(service: &str, id: &str, instance: &Instance) -> v1::Instance {
    let health = match instance.health {
        Health::Initial => v1::Health::Initial,
        Health::Healthy => v1::Health::Healthy,
        Health::Unhealthy => v1::Health::Unhealthy,
    };
    v1::Instance {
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

fn broadcast(id: u64, broadcast: &Broadcast) -> v1::Broadcast {
    let receipts = broadcast.receipts.iter().map(|receipt| {
        let (state, error) = match &receipt.ack {
            None => (receipt::State::Pending, ""),
            Some(Ack::Applied | Ack::Answered(_)) => (receipt::State::Applied, ""),
            Some(Ack::Failed(error)) => (receipt::State::Failed, error.as_str()),
        };
        v1::Receipt {
            node: receipt.node.0,
            state: state.into(),
            error: error.to_owned(),
            result: receipt.result().to_owned(),
        }
    });
    v1::Broadcast {
        id,
        subject: broadcast.subject.clone(),
        payload: broadcast.payload.clone(),
        published_ms: broadcast.published,
        until_ms: broadcast.until,
        closed: broadcast.closed,
        receipts: receipts.collect(),
    }
}

fn restart(id: u64, restart: &Restart) -> v1::Restart {
    let (state, reason) = match &restart.state {
        RestartState::Running { .. } | RestartState::Queued => (restart::State::Running, ""),
        RestartState::Done => (restart::State::Done, ""),
        RestartState::Stopped(reason) => (restart::State::Stopped, reason.as_str()),
    };
    let (node, epoch, since) = match restart.state {
        RestartState::Running { node, epoch, since } => (node.0, epoch, since),
        _ => (0, 0, 0),
    };
    let numbers = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
    v1::Restart {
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
pub(super) fn entry(key: &Key, entry: &Entry) -> v1::Entry {
    use protocol::placement::v1::entry::Entry as Wire;
    let received = match (key, entry) {
        (Key::Broker(node), Entry::Presence(presence)) => Some(Wire::Node(v1::Presence {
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
        (Key::Counter(name), Entry::Counter(value)) => Some(Wire::Counter(v1::Counter {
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
    v1::Entry { entry: received }
}

/// Converts a change into a watch event.
pub(super) fn event(event: &Event) -> v1::RegistryEvent {
    use protocol::placement::v1::registry_event::Event as Wire;
    let key = &event.entry_key.key;
    v1::RegistryEvent {
        revision: event.revision,
        event: Some(match &event.after {
            Some(after) => Wire::Set(entry(key, after)),
            None => Wire::Removed(entry_id(key)),
        }),
    }
}

pub(super) fn entry_id(key: &Key) -> v1::EntryId {
    v1::EntryId {
        kind: kind(filter::Kind::of(key)),
        name: filter::name_of(key),
        instance: match key {
            Key::Instance(_, id) => id.clone(),
            _ => String::new(),
        },
    }
}

/// Parses an entry id into a key.
pub(super) fn key_from(id: v1::EntryId) -> Result<Key, ServiceError> {
    kind_from(id.kind)?.key(&id.name, &id.instance)
}
