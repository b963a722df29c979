//! What the center wants of this broker for one shard, taken from the layout. Pure.

use conventions::labels::ENFORCED_MIN_ISR;
pub use conventions::labels::FAILSAFE_LABEL;
use placement_client::cluster::{
    IsrMember, Layout, Node, NodeState, Shard, ShardId, is_assignment_group,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// More followers than any leader has. Redis counts replicas that the center does not, so only such a number stops
/// its writes for certain.
pub const UNREACHABLE_FOLLOWERS: u32 = 1_000_000;

/// The name by which the program knows a shard. Displays as `GROUP/NUMBER`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ShardName {
    pub group: String,
    pub number: u32,
}

impl fmt::Display for ShardName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.group, self.number)
    }
}

/// A shard that has a replica on this broker.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    pub record: Record,
    pub shard: Shard,
    pub min_isr: usize,
    /// The part of `min_isr` that [binds Redis](ENFORCED_MIN_ISR); 0 if none does.
    pub enforced_min_isr: u32,
    /// The replica count of its group.
    pub replicas_wanted: u32,
    /// Whether this registration is the leader. It also needs the lease.
    pub leads: bool,
    /// The other brokers that have a replica, learners included.
    pub peers: BTreeMap<u32, Peer>,
}

/// Another broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's node epoch.
    pub epoch: u64,
    /// The peer's first address, or empty.
    pub address: String,
    /// Whether it may be in an ISR.
    pub is_live: bool,
    /// Whether it is shutting down, and so may not join one.
    pub is_stopping: bool,
    /// Whether it has the [`FAILSAFE_LABEL`].
    pub is_failsafe: bool,
    /// Whether another live replica has the same address, so that the program cannot tell their positions apart.
    pub shares_address: bool,
}

impl Peer {
    /// Whether the center has given it up without its consent.
    pub fn is_fenced(&self) -> bool {
        !self.is_live && !self.is_stopping
    }

    pub fn stays(&self) -> bool {
        self.is_live && !self.is_stopping
    }
}

impl Assignment {
    /// The assignments of broker `me`, by name.
    pub fn all(layout: &Layout, me: IsrMember) -> BTreeMap<ShardName, Assignment> {
        let shards = layout.shards.values();
        let assignments = shards.filter_map(|shard| Assignment::of(layout, shard, me));
        assignments.map(|it| (it.record.name.clone(), it)).collect()
    }

    fn of(layout: &Layout, shard: &Shard, me: IsrMember) -> Option<Assignment> {
        let id = shard.id?;
        let group = layout.groups.get(&id.group)?;
        let policy = group.policy.as_ref()?;
        let hosts = || shard.replicas.iter().chain(&shard.learners);
        let is_live =
            |node: &Node| matches!(node.state(), NodeState::Serving | NodeState::Draining);
        let peer = |id: &u32| {
            let node = layout.nodes.get(id).filter(|_| *id != me.node)?;
            let mut others = hosts()
                .filter(|other| *other != id)
                .filter_map(|other| layout.nodes.get(other));
            let peer = Peer {
                epoch: node.epoch,
                address: node.addresses.first().cloned().unwrap_or_default(),
                shares_address: others.any(|other| {
                    is_live(other) && other.addresses.first() == node.addresses.first()
                }),
                is_live: is_live(node),
                is_stopping: node.stopping,
                is_failsafe: node
                    .labels
                    .as_ref()
                    .is_some_and(|labels| labels.others.contains_key(FAILSAFE_LABEL)),
            };
            Some((*id, peer))
        };
        let settings = layout.settings.get(&id.group);
        let enforced =
            settings.and_then(|settings| settings.values.get(ENFORCED_MIN_ISR)?.parse().ok());
        Some(Assignment {
            record: Record {
                name: ShardName {
                    group: group.name.clone(),
                    number: id.number,
                },
                group_id: id.group,
                is_replicated: !is_assignment_group(group),
                is_only_copy: false,
            },
            shard: shard.clone(),
            min_isr: policy.min_isr as usize,
            enforced_min_isr: policy.min_isr.min(enforced.unwrap_or_default()),
            replicas_wanted: policy.replicas,
            leads: shard.leader == me.node && shard.leader_node_epoch == me.epoch,
            peers: hosts().filter_map(peer).collect(),
        })
    }

    /// The broker to replicate from. A later run of the leader's node is not the leader, and may have no data.
    pub fn leader_to_follow(&self) -> Option<&Peer> {
        let leader = self.peers.get(&self.shard.leader)?;
        let is_current = leader.epoch == self.shard.leader_node_epoch;
        (self.record.is_replicated && is_current).then_some(leader)
    }

    /// Whether another broker leads, and is not about to stop.
    pub fn has_other_leader(&self) -> bool {
        !self.shard.recovering && self.leader_to_follow().is_some_and(Peer::stays)
    }

    /// Whether another broker is in sync, and is not about to stop.
    pub fn has_other_copy(&self) -> bool {
        self.shard
            .isr
            .iter()
            .filter_map(|node| self.peers.get(node))
            .any(Peer::stays)
    }

    /// Whether a successor has been elected, and has not started yet.
    pub fn is_in_handover(&self) -> bool {
        self.shard.leader == 0 && !self.shard.isr.is_empty()
    }

    /// Whether this is the handover from the leader of `earlier`, and that broker has not restarted since.
    pub fn is_handover_from(&self, earlier: &Assignment) -> bool {
        let old = &earlier.shard;
        self.is_in_handover()
            && self.shard.id == old.id
            && self.shard.leader_epoch == old.leader_epoch + 1
            && self
                .peers
                .get(&old.leader)
                .is_some_and(|peer| peer.epoch == old.leader_node_epoch)
    }

    /// The followers without which a Redis primary must refuse writes.
    pub fn min_followers(&self) -> u32 {
        if self.shard.isr.len() < self.enforced_min_isr as usize {
            return UNREACHABLE_FOLLOWERS;
        }
        self.enforced_min_isr.saturating_sub(1)
    }

    /// Whether the leader may acknowledge records. Below `min_isr` the center may elect a replica outside the ISR.
    pub fn may_commit(&self) -> bool {
        self.shard.isr.len() >= self.min_isr && !self.shard.recovering
    }
}

/// One shard. A group that is deleted and created again has the same name and another id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub name: ShardName,
    pub group_id: u32,
    /// Whether the program keeps data for it.
    pub is_replicated: bool,
    /// The program had the data before the center knew of it, and no other replica has been in sync since.
    #[serde(default)]
    pub is_only_copy: bool,
}

impl Record {
    pub(crate) fn file_name(&self) -> String {
        format!("{}-{}.json", self.group_id, self.name.number)
    }

    pub fn id(&self) -> ShardId {
        ShardId {
            group: self.group_id,
            number: self.name.number,
        }
    }
}
