//! Shards: replicas, ISR and leader. A million shards are held in memory, so a replica takes eight bytes and up to four
//! are stored inline.

use super::{BrokerEpoch, BrokerId};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use utoipa::ToSchema;

/// The replicas and the leader of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// One per replica, in preference order.
    pub slots: SmallVec<Slot, 4>,
    /// See [`Leader`].
    pub leader: Option<Leader>,
    /// Increases with each leader change and each replica removal. Requests with an older one are rejected.
    pub leader_epoch: u64,
    /// Increases with every change; used for optimistic concurrency control.
    pub shard_epoch: u64,
    /// The preferred leader.
    pub preferred: BrokerId,
    /// The leader came from an unclean election and has not finished truncating its log.
    pub recovering: bool,
    /// The deposed leader that must step down before `leader` starts.
    pub handover: Option<Box<Handover>>,
    /// Set in an elastic group.
    pub lineage: Option<Box<super::Lineage>>,
}

/// The leader of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
// Without padding, the `Option` in every shard is eight bytes smaller.
#[repr(Rust, packed(4))]
pub struct Leader {
    pub node: BrokerId,
    /// The leader's broker epoch; a later incarnation does not inherit the leadership.
    pub epoch: BrokerEpoch,
}

/// A leader that was deposed while it may still hold a lease. The shard has no acting leader until the old one applies
/// the change or its lease expires, so two brokers never lead at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover {
    /// The deposed leader.
    pub from: Leader,
    /// The revision that deposed it.
    pub revision: u64,
    /// Replication is asynchronous, so the successor also waits until the replicas' log ends have been compared. Such
    /// a handover follows a fenced leader too.
    pub compares_logs: bool,
}

/// The address that a broker has published for one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaAddress {
    /// The broker epoch. A later run may use the port for another shard.
    pub epoch: BrokerEpoch,
    /// The sequence number of the report that carried the address, since a retry can overtake a report.
    pub sequence: u64,
    /// `host:port`; empty if it was withdrawn.
    pub address: String,
}

/// A replica of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// The broker that hosts it.
    pub node: BrokerId,
    /// The replica's role in the replica set.
    pub role: Role,
    /// The replica's ISR status.
    pub sync: InSync,
}

/// The role of a replica in its shard's replica set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// A regular replica, leader or follower.
    Member,
    /// A new replica that is still copying and cannot join the ISR yet.
    Learner,
    /// A new replica that has caught up and is about to become a regular one.
    Adding,
    /// A replica that is removed once its replacement is in sync.
    Removing,
}

/// The ISR status of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum InSync {
    /// May lack committed records.
    No,
    /// In the ISR: a record is committed only once this replica has it.
    Yes,
    /// An eligible leader replica (ELR), as in Kafka: it left an ISR that became too small to commit, so it has all
    /// committed records and may lead if no ISR member can.
    Eligible,
    /// In the last known ISR or ELR of a leaderless shard, but may have lost records since. An unclean election waits
    /// for its log report.
    Formerly,
    /// The center was restored from a backup and does not know how complete the replica is. The shard has no leader
    /// until every replica has reported its log.
    Unverified,
}

impl Shard {
    /// Who may write on its behalf, and in which leader epoch. Until a successor has started, the old leader may still
    /// store where it has stopped.
    pub fn holder(&self) -> Option<(Leader, u64)> {
        match &self.handover {
            Some(handover) => Some((handover.from, self.leader_epoch.checked_sub(1)?)),
            None => Some((self.leader?, self.leader_epoch)),
        }
    }

    /// All replicas including learners, in preference order.
    pub fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// The replica on a broker.
    pub fn slot(&self, node: BrokerId) -> Option<&Slot> {
        self.slots.iter().find(|slot| slot.node == node)
    }

    /// All replicas except learners.
    pub fn replicas(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.brokers_where(|slot| slot.role != Role::Learner)
    }

    /// Replicas that are being added.
    pub fn adding(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.brokers_where(|slot| matches!(slot.role, Role::Learner | Role::Adding))
    }

    /// Replicas that are being removed.
    pub fn removing(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.brokers_where(|slot| slot.role == Role::Removing)
    }

    /// New replicas that have not caught up yet.
    pub fn learners(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.brokers_where(|slot| slot.role == Role::Learner)
    }

    /// The in-sync replicas.
    pub fn isr(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.brokers_where(|slot| slot.sync == InSync::Yes)
    }

    /// The eligible leader replicas; see [`InSync::Eligible`].
    pub fn elr(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.brokers_where(|slot| slot.sync == InSync::Eligible)
    }

    /// The replicas that were in sync or eligible when the shard lost its leader. Empty while it has one.
    pub fn last_known_isr(&self) -> impl Iterator<Item = BrokerId> + '_ {
        let lost = self.leader.is_none();
        self.brokers_where(move |slot| lost && !matches!(slot.sync, InSync::No | InSync::Yes))
    }

    /// Whether it waits for the logs of its replicas after a restore.
    pub fn is_unverified(&self) -> bool {
        let mut slots = self.slots.iter();
        self.leader.is_none() && slots.any(|slot| slot.sync == InSync::Unverified)
    }

    /// The leader that may act now; `None` during a handover.
    pub fn acting_leader(&self) -> Option<Leader> {
        self.leader.filter(|_| self.handover.is_none())
    }

    /// Whether it is in a handover that [compares logs](Handover::compares_logs).
    pub fn compares_logs(&self) -> bool {
        self.handover
            .as_ref()
            .is_some_and(|handover| handover.compares_logs)
    }

    /// Whether the replica on this broker has every committed record.
    pub fn is_complete_on(&self, node: BrokerId) -> bool {
        self.slot(node)
            .is_some_and(|slot| matches!(slot.sync, InSync::Yes | InSync::Eligible))
    }

    /// Whether this broker is the leader, possibly pending a handover.
    pub fn is_led_by(&self, node: BrokerId) -> bool {
        self.leader.is_some_and(|leader| leader.node == node)
    }

    fn brokers_where(&self, wanted: impl Fn(&Slot) -> bool) -> impl Iterator<Item = BrokerId> {
        self.slots
            .iter()
            .filter(move |slot| wanted(slot))
            .map(|slot| slot.node)
    }
}
