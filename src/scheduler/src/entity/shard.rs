//! A shard: which nodes have copies, which of these are complete, and who leads. A million of them are
//! held in memory, so one copy is eight bytes and usual numbers of copies lie within the shard.

use super::{NodeEpoch, NodeId, is_unsaid, late};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use utoipa::ToSchema;

/// The copies of a shard and their leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// One for each node with a copy, the order is that of preference.
    pub(crate) slots: SmallVec<[Slot; 4]>,
    /// See [`Leader`].
    pub leader: Option<Leader>,
    /// Grows with each change of leader and each removal of a copy: whoever acts on an older one is refused.
    pub leader_epoch: u64,
    /// Grows with each change: who changes the shard names the one that it has seen.
    pub shard_epoch: u64,
    /// Who leads when there is a choice.
    pub preferred: NodeId,
    /// The leader was chosen although records may be missing, and has not finished cutting its log.
    pub recovering: bool,
    /// Whom the leader waits for before it begins.
    #[serde(default, deserialize_with = "late", skip_serializing_if = "is_unsaid")]
    pub handover: Option<Box<Handover>>,
}

/// Who leads a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// The node.
    pub node: NodeId,
    /// Its registration: a later run of the same node does not lead.
    pub epoch: NodeEpoch,
}

/// A leader that was relieved while it may have been alive. Until it has heard of that, or its lease is over, nobody
/// leads: two would believe to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// Who led.
    pub from: Leader,
    /// The revision that says so.
    pub revision: u64,
}

/// A copy of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// Who has it.
    pub node: NodeId,
    /// What it is there for.
    pub role: Role,
    /// How complete it is.
    pub sync: InSync,
}

/// What a copy is there for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// One of the copies that the policy asks for.
    Member,
    /// A copy being made, that cannot be in sync yet.
    Learner,
    /// A copy that was made, about to take the place of another.
    Adding,
    /// A copy that goes once its successor is in sync.
    Removing,
}

/// How complete a copy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum InSync {
    /// May lack committed records.
    No,
    /// In the in-sync set: a record is committed only when this copy has it.
    Yes,
    /// Left the in-sync set when nothing could be committed without it: may lead if no member can. Kafka
    /// calls these eligible leader replicas.
    Eligible,
    /// Was in sync or eligible when the shard lost its leader, and may have lost records since. Asked
    /// first when a leader has to be chosen among incomplete copies.
    Formerly,
    /// The center was restored from a backup and does not know how complete the replica is. The shard has no leader
    /// until every replica has reported its log.
    Unverified,
}

impl Shard {
    /// Every copy, learners included, in order of preference.
    pub fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// The copy on a node.
    pub fn slot(&self, node: NodeId) -> Option<&Slot> {
        self.slots.iter().find(|slot| slot.node == node)
    }

    /// The copies that count: all but learners.
    pub fn replicas(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.having(|slot| slot.role != Role::Learner)
    }

    /// Copies that are being made or about to replace another.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.having(|slot| matches!(slot.role, Role::Learner | Role::Adding))
    }

    /// Copies about to go.
    pub fn removing(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.having(|slot| slot.role == Role::Removing)
    }

    /// Copies being made.
    pub fn learners(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.having(|slot| slot.role == Role::Learner)
    }

    /// The in-sync set.
    pub fn isr(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.having(|slot| slot.sync == InSync::Yes)
    }

    /// See [`InSync::Eligible`].
    pub fn elr(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.having(|slot| slot.sync == InSync::Eligible)
    }

    /// Who was in sync or eligible when the shard lost its leader. Empty while it has one.
    pub fn last_known_isr(&self) -> impl Iterator<Item = NodeId> + '_ {
        let lost = self.leader.is_none();
        self.having(move |slot| lost && !matches!(slot.sync, InSync::No | InSync::Yes))
    }

    /// Whether it waits for the logs of its replicas after a restore.
    pub fn is_unverified(&self) -> bool {
        let mut slots = self.slots.iter();
        self.leader.is_none() && slots.any(|slot| slot.sync == InSync::Unverified)
    }

    /// Who may lead now: none while whoever comes next waits for a handover.
    pub fn acting_leader(&self) -> Option<Leader> {
        self.leader.filter(|_| self.handover.is_none())
    }

    /// Does this node lead, or will it when the handover is over?
    pub fn is_led_by(&self, node: NodeId) -> bool {
        self.leader.is_some_and(|leader| leader.node == node)
    }

    fn having(&self, wanted: impl Fn(&Slot) -> bool) -> impl Iterator<Item = NodeId> {
        self.slots
            .iter()
            .filter(move |slot| wanted(slot))
            .map(|slot| slot.node)
    }
}
