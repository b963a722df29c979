//! What the center has decided about a shard, as far as its replica on this broker has taken that up.

use placement_client::cluster::{Lineage, Phase, Shard};

use crate::core::node::outbox::Link;

/// The center's state of a shard, and its group's policy.
#[derive(Default)]
pub(crate) struct Assignment {
    /// The state in effect: the last one from the center, with the ISR proposals that were accepted since.
    pub(crate) shard: Shard,
    pub(crate) source: Source,
    /// The key range and the phase, if the shard is elastic.
    pub(crate) lineage: Option<Box<Lineage>>,
    pub(crate) min_isr: usize,
    /// The group's number of replicas. A shard has more while one is being moved.
    pub(crate) replicas_wanted: usize,
    /// Set while the replica keeps its old role, although the center has deposed the leader.
    pub(crate) handover: Option<Box<Handover>>,
}

/// The sender of the newest state of a shard that this broker has.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Source {
    #[default]
    Center,
    /// The shard's leader, so that the layout may be older.
    Peer,
}

/// A state from the center that a replica takes up once the deposed leader has committed its last appends.
pub(crate) struct Handover {
    pub(crate) next: Shard,
    pub(crate) lineage: Option<Lineage>,
    /// When the replica first saw the shard without a leader.
    pub(crate) since_ms: u64,
}

impl Assignment {
    pub(crate) fn is_in_isr(&self, node: u32) -> bool {
        self.shard.isr.contains(&node)
    }

    /// Whether a broker is an eligible leader replica: outside the ISR, but with all committed records.
    pub(crate) fn is_eligible(&self, node: u32) -> bool {
        self.shard.elr.contains(&node)
    }

    pub(crate) fn is_learner(&self, node: u32) -> bool {
        self.shard.learners.contains(&node)
    }

    /// Whether a broker is one of the shard's replicas or learners.
    pub(crate) fn has_replica_on(&self, node: u32) -> bool {
        self.shard.replicas.contains(&node) || self.is_learner(node)
    }

    pub(crate) fn is_below_min_isr(&self) -> bool {
        self.shard.isr.len() < self.min_isr
    }

    /// Whether the shard has more replicas than its group wants, so that the center is about to remove one.
    pub(crate) fn has_surplus(&self) -> bool {
        self.shard.replicas.len() > self.replicas_wanted
    }

    /// Whether the shard takes appends, which an elastic one stops doing when it begins to seal.
    pub(crate) fn is_open(&self) -> bool {
        self.lineage
            .as_ref()
            .is_none_or(|lineage| lineage.phase == Phase::Open)
    }

    /// The final end of the log, once the center has sealed the shard.
    pub(crate) fn sealed_end(&self) -> Option<u64> {
        self.lineage
            .as_ref()
            .filter(|lineage| lineage.phase == Phase::Sealed)?
            .end
    }

    /// The link on which this replica reaches the shard's replica on broker `node`.
    pub(crate) fn link_to(&self, node: u32) -> Link {
        if node == self.shard.leader {
            Link::ToLeader(node)
        } else {
            Link::ToFollower(node)
        }
    }
}
