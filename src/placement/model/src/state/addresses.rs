//! Where clients reach shards, and which brokers have registered the same address.

use super::State;
use crate::entity::*;
use crate::{NewAddress, Session};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Where to send a shard's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardLeader<'a> {
    /// The shard's number in its group.
    pub number: u32,
    /// `None` during an election or a handover, and once the leader is fenced.
    pub broker: Option<BrokerId>,
    /// See [`Shard::leader_epoch`].
    pub epoch: u64,
    /// See [`State::address_on`].
    pub address: Option<Cow<'a, str>>,
}

pub(crate) fn split_port(address: &str) -> (&str, Option<&str>) {
    match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => (host, Some(port)),
        _ => (address, None),
    }
}

impl State {
    /// Where clients reach a replica: the address that its broker has published for it, or else the broker's first.
    pub fn address<'a>(&'a self, shard: ShardId, broker: &'a Broker) -> Option<&'a str> {
        let own = self.addresses.get(&(shard, broker.id));
        let own = own.filter(|it| it.epoch == broker.epoch && !it.address.is_empty());
        own.map(|it| &it.address)
            .or(broker.addresses.first())
            .map(String::as_str)
    }

    /// Where clients of a listener reach a replica; without a listener, its [`address`](State::address). A broker that
    /// lacks the listener has no address, because its default one is for another network.
    pub fn address_on<'a>(
        &'a self,
        listener: Option<&str>,
        shard: ShardId,
        broker: &'a Broker,
    ) -> Option<Cow<'a, str>> {
        let default = self.address(shard, broker);
        let Some(listener) = listener else {
            return default.map(Cow::from);
        };
        let address = broker.listeners.get(listener)?;
        Some(match split_port(address) {
            (_, Some(_)) => address.into(),
            (host, None) => format!("{host}:{}", split_port(default?).1?).into(),
        })
    }

    /// The broker that may serve a shard of `cluster` now.
    pub fn leader_of(
        &self,
        cluster: ClusterId,
        id: ShardId,
        shard: &Shard,
        listener: Option<&str>,
    ) -> ShardLeader<'_> {
        let broker = shard.acting_leader().and_then(|Leader { node, epoch }| {
            let broker = self.broker(BrokerKey { cluster, node })?;
            (broker.epoch == epoch && broker.liveness == Liveness::Serving).then_some(broker)
        });
        ShardLeader {
            number: id.number,
            broker: broker.map(|it| it.id),
            epoch: shard.leader_epoch,
            address: broker.and_then(|broker| self.address_on(listener, id, broker)),
        }
    }

    /// Whether publishing `new` with the report `sequence` changes anything.
    pub fn is_new_address(
        &self,
        Session { node, epoch }: Session,
        sequence: u64,
        new: &NewAddress,
    ) -> bool {
        let stored = self
            .addresses
            .get(&(new.shard, node.node))
            .filter(|it| it.epoch == epoch);
        stored.map_or(!new.address.is_empty(), |it| {
            it.sequence < sequence && it.address != new.address
        }) && self
            .group(new.shard.group)
            .is_some_and(|it| it.cluster == node.cluster)
            && self.shard(new.shard).is_some_and(|it| {
                it.leader_epoch == new.leader_epoch && it.slot(node.node).is_some()
            })
    }

    /// The live brokers that share an address with another one, each with the lowest id among those that do. A follower
    /// could not tell such a leader from itself, so no shard is placed on two of them.
    pub fn address_clashes(&self, cluster: ClusterId) -> BTreeMap<BrokerId, BrokerId> {
        let (mut owners, mut clashes) = (BTreeMap::new(), BTreeMap::new());
        let is_live = |node: &&Broker| {
            matches!(node.liveness, Liveness::Serving | Liveness::Registered) && !node.run.hidden
        };
        for node in self.brokers(cluster).filter(is_live) {
            for address in &node.addresses {
                let owner = *owners.entry(address.as_str()).or_insert(node.id);
                if owner != node.id {
                    let first = *clashes.entry(owner).or_insert(owner);
                    clashes.insert(node.id, first);
                }
            }
        }
        clashes
    }
}
