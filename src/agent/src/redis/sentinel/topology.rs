//! The primaries, replicas and sentinels that clients see, taken from the layout. Pure.

use crate::redis::split_address;
use placement_client::cluster::{Layout, Node, NodeState};
use std::collections::BTreeMap;

/// The label in which a broker publishes the port on which it answers.
pub const PORT_LABEL: &str = "sentinel-port";

/// Why the agent believes that the primaries in its layout have not been deposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    Lease,
    /// Only for its own server, which every possible successor still follows.
    Followers,
    None,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Instance {
    pub(super) host: String,
    pub(super) port: String,
    /// The epoch of its registration.
    pub(super) run: u64,
    pub(super) is_up: bool,
}

/// What Sentinel calls a master: one data set.
#[derive(Debug, Default)]
pub(super) struct Service {
    /// The last one known. It is up only while it is known to lead.
    pub(super) primary: Option<Instance>,
    pub(super) replicas: Vec<Instance>,
    pub(super) epoch: u64,
    is_handing_over: bool,
}

impl Service {
    pub(super) fn leader(&self) -> Option<&Instance> {
        self.primary.as_ref().filter(|primary| primary.is_up)
    }
}

#[derive(Debug, Default)]
pub(super) struct Topology {
    /// By `GROUP`, or by `GROUP/NUMBER` if the group has several shards.
    pub(super) services: BTreeMap<String, Service>,
    /// The other agents that answer.
    pub(super) sentinels: Vec<Instance>,
    pub(super) is_current: bool,
}

impl Topology {
    pub(super) fn update(&mut self, layout: &Layout, me: u32, evidence: Evidence) {
        self.is_current = evidence != Evidence::None;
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
            let is_trusted = evidence == Evidence::Lease
                || evidence == Evidence::Followers && shard.leader == me;
            let leader = layout
                .nodes
                .get(&shard.leader)
                .filter(|broker| is_trusted && broker.epoch == shard.leader_node_epoch);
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
                        is_up: replica.is_up && readable.contains(node),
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
                is_handing_over: is_trusted && shard.leader == 0 && !shard.isr.is_empty(),
            };
            self.services.insert(name, service);
        }
        let others = layout.nodes.iter().filter(|(node, _)| **node != me);
        let sentinels = others.filter_map(|(_, broker)| {
            Some(Instance {
                port: broker.labels.as_ref()?.others.get(PORT_LABEL)?.clone(),
                ..instance(broker)?
            })
        });
        self.sentinels = sentinels.collect();
        self.sentinels.sort_by_key(|sentinel| sentinel.run);
    }

    /// Whether a command asks for a primary that is about to start.
    pub(super) fn is_handing_over(&self, words: &[String]) -> bool {
        let is = |at: usize, word: &str| {
            words
                .get(at)
                .is_some_and(|own| own.eq_ignore_ascii_case(word))
        };
        let is_asked = |name: &String| words.get(2).is_none_or(|asked| asked == name);
        is(0, "sentinel")
            && !["replicas", "slaves", "sentinels"]
                .iter()
                .any(|other| is(1, other))
            && self
                .services
                .iter()
                .any(|(name, service)| service.is_handing_over && is_asked(name))
    }
}

fn instance(broker: &Node) -> Option<Instance> {
    let (host, port) = split_address(broker.addresses.first()?);
    let is_up = matches!(broker.state(), NodeState::Serving | NodeState::Draining);
    Some(Instance {
        host: host.to_owned(),
        port: port.to_owned(),
        run: broker.epoch,
        is_up,
    })
}
