//! Why work cannot proceed, as facts. `wording` turns them into a reason and a remedy.

use crate::load::Unknown;
use crate::targets::Obstacle;
use placement_model::entity::{BrokerId, Labels, Resource, Rules, Suspicion};
use placement_model::{Constraint, Rejection};

/// What keeps a replica or a leadership from moving, or a broker from stopping. `shard` is a name such as `orders/3`.
#[derive(Clone, Debug)]
pub enum Blocker {
    /// The shard's only in-sync replica cannot be reached.
    UnreachableLeader { shard: String, leader: BrokerId },
    /// The shard has no live leader to copy from.
    NoLeader { shard: String },
    /// The target of the shard's move is down.
    TargetDown { shard: String, broker: BrokerId },
    /// The shard's new replica fails.
    ReplicaFails { shard: String, broker: BrokerId },
    /// The shard's new replica does not catch up, and its broker or its leader is suspect.
    SuspectCopy { shard: String, suspect: Suspect },
    /// The next step of the shard's move would be rejected. `suspect` is one of its followers.
    StepRejected {
        shard: String,
        rejection: Rejection,
        suspect: Option<Suspect>,
    },
    /// No broker can take a replica of the shard. `unnamed` counts those after the first few.
    NoTarget {
        shard: String,
        rules: Box<Rules>,
        passed_over: Vec<PassedOver>,
        unnamed: usize,
        way_out: WayOut,
    },
    /// The broker does not respond, and is not fenced yet.
    Unresponsive(BrokerId),
    /// No other in-sync replica can lead the shard.
    NoSuccessor {
        shard: String,
        has_followers: bool,
        suspect: Option<Suspect>,
    },
    /// No broker has the memory to lead the shard. There is no `fix` for an obstacle that passes.
    NoMemory {
        shard: String,
        broker: BrokerId,
        obstacle: Obstacle,
        fix: Option<Fix>,
    },
    /// No broker that meets the rules can own the shard. Its owner may break a rule for a `label`.
    NoOwner {
        shard: String,
        label: Option<UnmetLabel>,
    },
    /// No in-sync replica in a preferred zone can lead the shard.
    NoPreferredLeader {
        shard: String,
        replica: Option<(BrokerId, Constraint, Option<Fix>)>,
    },
    /// The broker is full, and no move of a replica would help.
    NothingToMove { broker: BrokerId, size: Resource },
    /// The broker still counts as full, although nothing is left to move.
    NotRelieved { broker: BrokerId, cause: NoRelief },
    /// The replicas of a fenced broker cannot be replaced.
    Repair { dead: BrokerId, cause: Box<Blocker> },
    /// The broker still has time to return, or to begin serving if it is not fenced.
    GracePeriod {
        broker: BrokerId,
        seconds: u64,
        is_fenced: bool,
    },
    /// The target of a plan's next move cannot take it.
    PlanTarget {
        broker: BrokerId,
        obstacle: Obstacle,
        fix: Option<Fix>,
    },
    /// No replicas are rebalanced while this broker is in maintenance.
    Maintenance(BrokerId),
    /// The shard needs `broker` for its writes, because another one is absent.
    Needed {
        broker: BrokerId,
        shard: String,
        absent: BrokerId,
        absence: Absence,
    },
    /// A rolling restart must not stop its next broker.
    NextRestart(Box<Blocker>),
}

#[derive(Clone, Copy, Debug)]
pub struct Suspect {
    pub broker: BrokerId,
    pub suspicion: Suspicion,
}

/// A broker that cannot take a replica.
#[derive(Clone, Debug)]
pub struct PassedOver {
    pub broker: BrokerId,
    pub obstacle: Obstacle,
    pub labels: Option<Labels>,
}

/// A label that brokers must have, or must not have.
#[derive(Clone, Debug)]
pub struct UnmetLabel {
    pub label: String,
    pub is_required: bool,
}

impl From<(&String, bool)> for UnmetLabel {
    fn from((label, is_required): (&String, bool)) -> UnmetLabel {
        UnmetLabel {
            label: label.clone(),
            is_required,
        }
    }
}

/// How a replica without a target can get one.
#[derive(Clone, Debug)]
pub enum WayOut {
    /// Provide brokers that meet a rule.
    Label(UnmetLabel),
    /// The next load reports may remove the obstacle.
    Wait,
    /// Apply the `fix` to a broker, add one, or do something else.
    AddBroker {
        fix: Option<Fix>,
        otherwise: Option<Alternative>,
    },
}

/// What an administrator can do instead of providing a broker.
#[derive(Clone, Debug)]
pub enum Alternative {
    RaiseWatermarks,
    DisableLoad,
    /// Free the disk of the broker that the replica leaves.
    FreeDisk(Option<BrokerId>),
    FewerReplicas {
        group: String,
        replicas: usize,
        lowers_min_isr: bool,
    },
}

/// Why a full broker does not count as relieved.
#[derive(Clone, Copy, Debug)]
pub enum NoRelief {
    NotFreed,
    Down,
    NoReports,
}

/// Why a shard cannot count on a replica.
#[derive(Clone, Copy, Debug)]
pub enum Absence {
    Down,
    Suspect(Suspicion),
    OutOfSync,
}

/// An action that removes an obstacle of a broker.
#[derive(Clone, Copy, Debug)]
pub enum Fix {
    Free(BrokerId, Resource),
    OwnAddress(BrokerId),
    LoadReports(BrokerId, Unknown),
    Start(BrokerId),
    Undrain(BrokerId),
    Trust(BrokerId),
    Uncordon(BrokerId),
    EndMaintenance(BrokerId),
    RaiseReplicaCap(BrokerId),
    RaiseLeaderCap(BrokerId),
    Relabel(BrokerId),
    RelaxSpread,
}

impl Fix {
    pub(crate) fn of(broker: BrokerId, obstacle: Obstacle) -> Option<Fix> {
        Some(match obstacle {
            Obstacle::NoRoom(size) => Fix::Free(broker, size),
            Obstacle::SameAddress(_) => Fix::OwnAddress(broker),
            Obstacle::Unknown(unknown) => Fix::LoadReports(broker, unknown),
            Obstacle::Failing => return None,
            Obstacle::Constraint(constraint) => match constraint {
                Constraint::NotServing | Constraint::Stopping => Fix::Start(broker),
                Constraint::Draining => Fix::Undrain(broker),
                Constraint::Suspect => Fix::Trust(broker),
                Constraint::Cordoned => Fix::Uncordon(broker),
                Constraint::Maintenance => Fix::EndMaintenance(broker),
                Constraint::ReplicaCap => Fix::RaiseReplicaCap(broker),
                Constraint::LeaderCap => Fix::RaiseLeaderCap(broker),
                Constraint::LeaderZone | Constraint::Labels => Fix::Relabel(broker),
                Constraint::DiskFull => Fix::Free(broker, Resource::Disk),
                Constraint::Domain => Fix::RelaxSpread,
                _ => return None,
            },
        })
    }
}
