//! The primaries, replicas and sentinels that clients see, taken from the layout. Pure.

use crate::redis::{SENTINEL_PORT_LABEL, split_address};
use placement_client::cluster::{Layout, Node, NodeState};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Why the agent believes that the primaries in its layout have not been deposed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Evidence {
    Lease,
    /// The agent has evidence only for its own server, which every possible successor still follows.
    Followers,
    #[default]
    None,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Instance {
    pub(super) node: u32,
    pub(super) host: String,
    pub(super) port: String,
    /// The epoch of its registration.
    pub(super) run: u64,
    pub(super) is_up: bool,
}

impl Instance {
    pub(super) fn name(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub(super) fn is_at(&self, other: &Instance) -> bool {
        self.host == other.host && self.port == other.port
    }
}

/// As in an event.
impl fmt::Display for Instance {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.host, self.port)
    }
}

/// What Sentinel calls a master: one data set.
#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    /// The last one known. It is up only while it is known to lead.
    pub(super) primary: Option<Instance>,
    /// Each is up only while it is known to have the data.
    pub(super) replicas: Vec<Instance>,
    pub(super) epoch: u64,
    /// Whether the evidence covers it.
    pub(super) is_known: bool,
    pub(super) is_handing_over: bool,
}

impl Service {
    pub(super) fn leader(&self) -> Option<&Instance> {
        self.primary.as_ref().filter(|primary| primary.is_up)
    }

    pub(super) fn is_leaderless(&self) -> bool {
        self.is_known && self.leader().is_none()
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Topology {
    /// This agent's broker.
    pub(super) me: u32,
    /// By `GROUP`, or by `GROUP/NUMBER` if the group has several shards.
    pub(super) services: BTreeMap<String, Service>,
    /// The other agents that answer.
    pub(super) sentinels: Vec<Instance>,
    pub(super) evidence: Evidence,
    /// How long a primary may hang before it is replaced.
    pub(super) down_after: Duration,
}

impl Topology {
    pub(super) fn update(&mut self, layout: &Layout, evidence: Evidence) {
        self.evidence = evidence;
        let mut before = std::mem::take(&mut self.services);
        for (id, shard) in &layout.shards {
            let Some(group) = layout.groups.get(&id.group) else {
                continue;
            };
            let name = if group.shards == 1 {
                group.name.clone()
            } else {
                format!("{}/{}", group.name, id.number)
            };
            let is_known = evidence == Evidence::Lease
                || evidence == Evidence::Followers && shard.leader == self.me;
            let leader = layout.nodes.get(&shard.leader).filter(|broker| {
                is_known && !shard.recovering && broker.epoch == shard.leader_node_epoch
            });
            let last = before.remove(&name).and_then(|service| service.primary);
            let readable = if shard.isr.is_empty() {
                &shard.elr
            } else {
                &shard.isr
            };
            let replicas = shard
                .replicas
                .iter()
                .filter(|node| **node != shard.leader)
                .filter_map(|node| {
                    let replica = instance(layout.nodes.get(node)?)?;
                    Some(Instance {
                        is_up: is_known && replica.is_up && readable.contains(node),
                        ..replica
                    })
                });
            let service = Service {
                primary: leader.and_then(instance).or(last.map(|last| Instance {
                    is_up: false,
                    ..last
                })),
                replicas: replicas.collect(),
                epoch: shard.leader_epoch,
                is_known,
                is_handing_over: is_known
                    && (shard.leader == 0 || shard.recovering)
                    && !shard.isr.is_empty(),
            };
            self.services.insert(name, service);
        }
        let others = layout
            .nodes
            .iter()
            .filter(|(node, broker)| **node != self.me && broker.state() != NodeState::Removed);
        let sentinels = others.filter_map(|(_, broker)| {
            Some(Instance {
                port: broker
                    .labels
                    .as_ref()?
                    .others
                    .get(SENTINEL_PORT_LABEL)?
                    .clone(),
                ..instance(broker)?
            })
        });
        self.sentinels = sentinels.collect();
        self.sentinels.sort_by_key(|sentinel| sentinel.run);
    }
}

fn instance(broker: &Node) -> Option<Instance> {
    let (host, port) = split_address(broker.addresses.first()?);
    let is_up = matches!(broker.state(), NodeState::Serving | NodeState::Draining);
    Some(Instance {
        node: broker.id,
        host: host.to_owned(),
        port: port.to_owned(),
        run: broker.epoch,
        is_up,
    })
}
