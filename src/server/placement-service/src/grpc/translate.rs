//! Conversions between placement types and `placement.v1` messages.

use crate::Result;
use crate::names::{ClusterName, SessionName, ShardName, broker_id};
use bytes::Bytes;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use placement_model::State;
use placement_model::entity::PolicyPatch;
use placement_model::entity::*;
use placement_model::unlogged::liveness::{LastHeartbeat, Load};
use protocol::placement::v1;
use protocol::placement::v1::Unclean as WireUnclean;
use sha2::{Digest, Sha256};

pub(crate) fn incarnation_from(bytes: &[u8]) -> std::result::Result<u128, ServiceError> {
    bytes
        .try_into()
        .map(u128::from_be_bytes)
        .map_err(|_| ServiceError::Invalid("incarnation must be 16 bytes"))
}

/// Default and maximum page size.
const PAGE: usize = 1_000;
const PAGE_MAX: usize = 10_000;

/// Validates a requested page size; 0 selects the default.
pub fn limit_from(limit: u32) -> Result<usize> {
    match usize::try_from(limit) {
        Ok(0) => Ok(PAGE),
        Ok(limit) if limit <= PAGE_MAX => Ok(limit),
        _ => Err(ServiceError::Invalid("limit must be at most 10000")),
    }
}

pub(crate) fn listener_from(name: String) -> Option<String> {
    (!name.is_empty()).then_some(name)
}

pub(crate) fn narrow(count: impl TryInto<u32>) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}

/// The kind and the name of a required cluster.
pub(crate) fn cluster_parts(cluster: Option<v1::ClusterName>) -> Result<(String, String)> {
    let cluster = cluster.ok_or(ServiceError::Invalid("cluster is required"))?;
    Ok((cluster.kind, cluster.name))
}

pub fn cluster_from(cluster: Option<v1::ClusterName>) -> Result<ClusterName> {
    let (kind, name) = cluster_parts(cluster)?;
    ClusterName::full(kind, name)
}

pub fn session_from(session: Option<v1::Session>) -> Result<SessionName> {
    let session = session.ok_or(ServiceError::Invalid("session is required"))?;
    Ok(SessionName {
        broker: broker_id(session.node)?,
        cluster: cluster_from(session.cluster)?,
        epoch: session.epoch,
    })
}

pub(crate) fn shard_from(
    cluster: Option<v1::ClusterName>,
    group: String,
    number: u32,
) -> Result<ShardName> {
    let cluster = cluster_from(cluster)?;
    Ok(ShardName {
        cluster,
        group,
        number,
    })
}

pub(crate) fn limits(limits: &Limits) -> v1::Limits {
    v1::Limits {
        node_in: limits.node_in,
        node_out: limits.node_out,
        rack_in: limits.rack_in,
        cluster: limits.cluster,
        replace_after_ms: limits.replace_after,
        operator_timeout_ms: limits.operator_timeout,
    }
}

pub(crate) fn limits_from(limits: &v1::Limits) -> Limits {
    Limits {
        node_in: limits.node_in,
        node_out: limits.node_out,
        rack_in: limits.rack_in,
        cluster: limits.cluster,
        replace_after: limits.replace_after_ms,
        operator_timeout: limits.operator_timeout_ms,
    }
}

pub(crate) fn labels_from(labels: v1::Labels) -> Labels {
    Labels {
        rack: labels.rack,
        zone: labels.zone,
        host: labels.host,
        others: labels.others.into_iter().collect(),
    }
}

pub(crate) fn caps_from(caps: v1::Caps) -> Caps {
    Caps {
        replicas: caps.replicas,
        leaders: caps.leaders,
    }
}

pub(crate) fn node_state(state: BrokerLifecycle) -> v1::NodeState {
    match state {
        BrokerLifecycle::Registered => v1::NodeState::Registered,
        BrokerLifecycle::Serving => v1::NodeState::Serving,
        BrokerLifecycle::Draining => v1::NodeState::Draining,
        BrokerLifecycle::Fenced => v1::NodeState::Fenced,
        BrokerLifecycle::Removed => v1::NodeState::Removed,
    }
}

pub(crate) fn liveness(liveness: Liveness) -> v1::NodeState {
    match liveness {
        Liveness::Registered => v1::NodeState::Registered,
        Liveness::Serving => v1::NodeState::Serving,
        Liveness::Fenced => v1::NodeState::Fenced,
        Liveness::Removed => v1::NodeState::Removed,
    }
}

/// Converts a broker. The caller adds its load and last heartbeat.
pub(crate) fn node(node: &Broker) -> v1::Node {
    let Labels {
        rack,
        zone,
        host,
        others,
    } = node.labels.clone();
    v1::Node {
        id: node.id.0,
        alias: node.alias.clone(),
        epoch: node.epoch,
        state: node_state(node.state()).into(),
        addresses: node.addresses.clone(),
        peer_key: node.peer_key.clone(),
        listeners: node.listeners.clone().into_iter().collect(),
        labels: Some(v1::Labels {
            rack,
            zone,
            host,
            others: others.into_iter().collect(),
        }),
        weight: node.weight,
        caps: Some(v1::Caps {
            replicas: node.caps.replicas,
            leaders: node.caps.leaders,
        }),
        cordoned: node.cordoned,
        draining: node.draining,
        stopping: node.stopping,
        maintenance_until_ms: node.maintenance.unwrap_or_default(),
        incarnation: if Caller::may_run_brokers() {
            incarnation_digest(node.incarnation)
        } else {
            Bytes::new()
        },
        process_id: node.run.process_id,
        started_ms: node.run.started,
        hidden: node.run.hidden,
        ..v1::Node::default()
    }
}

/// An id for a broker's incarnation. It is hashed because the incarnation itself would let a client impersonate the
/// process. Brokers without TLS prove themselves to each other with it, so only those who may run brokers see it.
fn incarnation_digest(incarnation: Incarnation) -> Bytes {
    let digest = Sha256::digest(incarnation.to_be_bytes());
    Bytes::copy_from_slice(&digest[..size_of::<Incarnation>()])
}

pub(crate) fn add_contact(node: &mut v1::Node, contact: &LastHeartbeat) {
    node.last_contact_ms = Some(narrow(contact.silent_ms));
    node.applied_revision = contact.heartbeat.applied_revision;
    node.config_version = contact.heartbeat.config_version;
    let Load {
        cpu_percent,
        disk_used_bytes,
        disk_total_bytes,
        bytes_in_per_second,
        bytes_out_per_second,
    } = contact.heartbeat.load;
    node.load = Some(v1::Load {
        cpu_percent,
        disk_used_bytes,
        disk_total_bytes,
        bytes_in_per_second,
        bytes_out_per_second,
    });
}

pub(crate) fn load_from(load: Option<v1::Load>) -> Load {
    let load = load.unwrap_or_default();
    Load {
        cpu_percent: load.cpu_percent,
        disk_used_bytes: load.disk_used_bytes,
        disk_total_bytes: load.disk_total_bytes,
        bytes_in_per_second: load.bytes_in_per_second,
        bytes_out_per_second: load.bytes_out_per_second,
    }
}

pub(crate) fn policy(policy: &Policy, mode: GroupMode) -> v1::Policy {
    let spread = match policy.spread {
        Domain::Rack => v1::Domain::Rack,
        Domain::Host => v1::Domain::Host,
        Domain::Zone => v1::Domain::Zone,
    };
    let unclean = match policy.unclean {
        Unclean::Ask => WireUnclean::Ask,
        Unclean::Never => WireUnclean::Never,
        Unclean::Allow => WireUnclean::Allow,
    };
    v1::Policy {
        replicas: policy.replicas.into(),
        min_isr: match mode {
            GroupMode::Replicated => policy.min_isr.into(),
            GroupMode::Assignment => 0,
        },
        spread: spread.into(),
        strict: policy.strictness == Strictness::Strict,
        unclean: unclean.into(),
        priority: policy.priority.into(),
    }
}

pub(crate) fn domain_from(domain: i32) -> Result<Domain> {
    match v1::Domain::try_from(domain) {
        Ok(v1::Domain::Rack) => Ok(Domain::Rack),
        Ok(v1::Domain::Host) => Ok(Domain::Host),
        Ok(v1::Domain::Zone) => Ok(Domain::Zone),
        Err(_) => Err(ServiceError::Invalid("unknown failure domain")),
    }
}

pub(crate) fn balance(balance: Balance) -> v1::Balance {
    match balance {
        Balance::Automatic => v1::Balance::Automatic,
        Balance::Manual => v1::Balance::Manual,
    }
}

pub(crate) fn balance_from(balance: i32) -> Result<Balance> {
    match v1::Balance::try_from(balance) {
        Ok(v1::Balance::Automatic) => Ok(Balance::Automatic),
        Ok(v1::Balance::Manual) => Ok(Balance::Manual),
        Err(_) => Err(ServiceError::Invalid("balance must be automatic or manual")),
    }
}

/// Converts a policy, in which 0 selects the default.
pub(crate) fn policy_from(policy: v1::Policy) -> Result<PolicyPatch> {
    let too_large = |_| ServiceError::Invalid("replicas, min_isr and priority must be at most 255");
    let byte = |number: u32| u8::try_from(number).map_err(too_large);
    Ok(PolicyPatch {
        replicas: Some(byte(policy.replicas)?).filter(|replicas| *replicas > 0),
        min_isr: Some(byte(policy.min_isr)?).filter(|replicas| *replicas > 0),
        spread: Some(domain_from(policy.spread)?),
        strictness: Some(if policy.strict {
            Strictness::Strict
        } else {
            Strictness::Preferred
        }),
        unclean: Some(match WireUnclean::try_from(policy.unclean) {
            Ok(WireUnclean::Ask) => Unclean::Ask,
            Ok(WireUnclean::Never) => Unclean::Never,
            Ok(WireUnclean::Allow) => Unclean::Allow,
            Err(_) => return Err(ServiceError::Invalid("unknown unclean election policy")),
        }),
        priority: Some(byte(policy.priority)?),
    })
}

pub fn group(state: &State, group: &Group) -> v1::Group {
    let mode = match group.options.mode {
        GroupMode::Replicated => v1::GroupMode::Replicated,
        GroupMode::Assignment => v1::GroupMode::Assignment,
    };
    let rules = group.options.rules.clone();
    v1::Group {
        name: group.name.clone(),
        id: group.id.0,
        policy: Some(policy(&group.policy, group.options.mode)),
        shards: state.fixed_shard_count(group.id),
        ranges: state.ranges(group.id).map(range).collect(),
        mode: Some(mode.into()),
        settings: group.settings.values.clone().into_iter().collect(),
        settings_version: Some(group.settings.version),
        rules: Some(v1::Rules {
            require: rules.require,
            forbid: rules.forbid,
            leader_zones: rules.leader_zones,
        }),
    }
}

pub(crate) fn shard_id(id: ShardId) -> v1::ShardId {
    v1::ShardId {
        group: id.group.0,
        number: id.number,
    }
}

pub(crate) fn shard_id_from(id: Option<v1::ShardId>) -> Result<ShardId> {
    let id = id.ok_or(ServiceError::Invalid("shard is required"))?;
    Ok(ShardId {
        group: GroupId(id.group),
        number: id.number,
    })
}

pub fn shard(id: ShardId, shard: &Shard) -> v1::Shard {
    let (leader, leader_node_epoch) = shard
        .acting_leader()
        .map_or((0, 0), |leader| (leader.node.0, leader.epoch));
    v1::Shard {
        id: Some(shard_id(id)),
        replicas: numbers(shard.replicas()),
        learners: numbers(shard.learners()),
        isr: numbers(shard.isr()),
        elr: numbers(shard.elr()),
        leader,
        leader_node_epoch,
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        preferred: shard.preferred.0,
        recovering: shard.recovering,
        lineage: lineage(id, shard).map(Box::new),
    }
}

pub(crate) fn range((number, KeyRange { first, last }): (u32, KeyRange)) -> v1::KeyRange {
    v1::KeyRange {
        number,
        first,
        last,
    }
}

pub(crate) fn lineage(id: ShardId, shard: &Shard) -> Option<v1::Lineage> {
    let lineage = shard.lineage.as_ref()?;
    let phase = match lineage.phase {
        Phase::Open => v1::ShardPhase::Open,
        Phase::Sealing(..) => v1::ShardPhase::Sealing,
        Phase::Sealed(_) => v1::ShardPhase::Sealed,
    };
    Some(v1::Lineage {
        range: Some(range((id.number, lineage.range))),
        parents: lineage.parents.clone(),
        phase: phase.into(),
        end: lineage.end,
    })
}

pub(crate) fn numbers(nodes: impl Iterator<Item = BrokerId>) -> Vec<u32> {
    nodes.map(|node| node.0).collect()
}

pub fn config(broker: Option<BrokerId>, config: &Config) -> v1::Config {
    v1::Config {
        node: broker.map_or(0, |broker| broker.0),
        version: config.version,
        values: config.values.clone().into_iter().collect(),
    }
}

pub(crate) fn operator(operator: &Operator) -> v1::Operator {
    let (state, reason) = match &operator.progress {
        Progress::Running => ("running", ""),
        Progress::Done => ("done", ""),
        Progress::Cancelled(reason) => ("cancelled", reason.as_str()),
        Progress::Expired => ("expired", ""),
        Progress::Obsolete(reason) => ("obsolete", reason.as_str()),
    };
    let kind = match operator.kind {
        Kind::Repair => "repair",
        Kind::Spread => "spread",
        Kind::Drain => "drain",
        Kind::Balance => "balance",
        Kind::Manual => "manual",
        Kind::Rule => "rule",
        Kind::Disk => "disk",
        Kind::Memory => "memory",
    };
    let step = |step: &Step| match step {
        Step::CatchUp => "catch up",
        Step::TransferLeader => "transfer leader",
        Step::RemoveReplica => "remove replica",
    };
    v1::Operator {
        id: operator.id.0,
        shard: Some(shard_id(operator.shard)),
        kind: kind.to_owned(),
        from: operator.from.map_or(0, |node| node.0),
        to: operator.to.map_or(0, |node| node.0),
        steps: operator
            .steps
            .iter()
            .map(|next| step(next).to_owned())
            .collect(),
        created_ms: operator.created,
        deadline_ms: operator.deadline,
        state: state.to_owned(),
        reason: reason.to_owned(),
        plan: operator.plan.map_or(0, |plan| plan.0),
    }
}
