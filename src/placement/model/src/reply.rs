//! Replies to commands. A rejection is a reply, not an error: the log continues.

use crate::command::Cursor;
use crate::entity::*;
use crate::record::Key;
use crate::{counted, counted_as};
use serde::{Deserialize, Serialize};

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The reply to the caller.
    pub reply: Reply,
    /// Keys of the created, changed and removed records, sorted and distinct, to be stored and sent to watchers.
    pub changes: Vec<Key>,
    /// The replicas that the command removed, except those of deleted groups. Their brokers must be notified, although
    /// the shard no longer lists them.
    pub removed_replicas: Vec<(ShardId, BrokerId)>,
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The command was rejected and changed nothing.
    Refused(Rejection),
    /// The command succeeded.
    Done,
    /// The cluster was created.
    Cluster(ClusterId),
    /// The broker is registered.
    Registered {
        /// The broker epoch, to be sent with every later request.
        epoch: BrokerEpoch,
        /// The broker's lifecycle state.
        liveness: Liveness,
    },
    /// The broker may stop once both are zero.
    Shutdown {
        /// Shards that it still leads, including pending handovers.
        leaders: u32,
        /// Shards that still have it in their ISR.
        in_sync: u32,
    },
    /// The group was created.
    Group(GroupId),
    /// A batch was processed.
    Batch {
        /// Number of shards changed.
        changed: u32,
        /// Number of shards left leaderless for lack of a live candidate.
        unavailable: u32,
        /// The cursor to resume after; `None` at the end.
        next: Option<Cursor>,
    },
    /// The shard after the change.
    Shard {
        /// See [`Shard::leader_epoch`].
        leader_epoch: u64,
        /// See [`Shard::shard_epoch`].
        shard_epoch: u64,
    },
    /// The operator was started.
    Operator(OperatorId),
    /// The plan was stored.
    Plan(PlanId),
}

/// Why a command was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// An argument is invalid.
    #[error("invalid: {0}")]
    Invalid(String),
    /// The name is in use.
    #[error("the name {0:?} is taken")]
    NameTaken(String),
    /// The entity does not exist.
    #[error("there is no {0}")]
    Unknown(Missing),
    /// Another incarnation of the broker may be alive until its lease expires.
    #[error("broker {0} is running in another process; wait until its lease expires")]
    AlreadyAlive(BrokerId),
    /// The broker has registered again since.
    #[error("stale epoch: broker {node} is at epoch {current}")]
    StaleBrokerEpoch {
        node: BrokerId,
        current: BrokerEpoch,
    },
    /// The broker is not serving.
    #[error("broker {node} is not serving: {}", variant_name(liveness))]
    NotServing {
        node: BrokerId,
        /// The broker's lifecycle state.
        liveness: Liveness,
    },
    /// The broker cannot serve until its failover is complete.
    #[error(
        "{} not failed over from broker {node} yet",
        counted_as(shards, "shard has", "shards have")
    )]
    ElectionsPending {
        node: BrokerId,
        /// Number of shards that have not failed over.
        shards: u32,
    },
    /// The caller presented an epoch that has not been issued: it reached the wrong center, or is faulty.
    #[error("epoch {claimed} has not been issued yet; the current one is {current}")]
    EpochAhead {
        /// The epoch in the command.
        claimed: u64,
        /// The current epoch.
        current: u64,
    },
    /// The shard's leader or replica set has changed since.
    #[error("stale epoch: the shard is at leader epoch {current}")]
    StaleLeaderEpoch {
        /// The current leader epoch.
        current: u64,
    },
    /// The shard has changed since.
    #[error("stale epoch: the shard is at epoch {current}")]
    StaleShardEpoch {
        /// The current shard epoch.
        current: u64,
    },
    /// The settings have changed since.
    #[error("the settings are at version {current}, not {claimed}")]
    StaleConfig {
        /// The version in the command.
        claimed: u64,
        /// The current version.
        current: u64,
    },
    /// The caller is not the shard's leader.
    #[error("broker {0} does not lead the shard")]
    NotLeader(BrokerId),
    /// A constraint rules out the broker.
    #[error("broker {node}: {constraint}")]
    Broker {
        node: BrokerId,
        constraint: Constraint,
    },
    /// Too few brokers can take a replica.
    #[error(
        "not enough brokers for {}: {eligible} eligible",
        counted(wanted, "replica")
    )]
    TooFewBrokers {
        /// Replicas per shard.
        wanted: u32,
        /// Brokers that can take a replica.
        eligible: u32,
    },
    /// The policy is strict, and the racks, zones or hosts are too few or too small.
    #[error(
        "cannot spread {wanted} replicas evenly over {}: only {}",
        counted(domains, &variant_name(domain)),
        counted_as(possible, "fits", "fit")
    )]
    TooFewDomains {
        /// Replicas per shard.
        wanted: u32,
        /// Replicas that can be placed.
        possible: u32,
        /// Number of racks, zones or hosts.
        domains: u32,
        /// The kind of failure domain.
        domain: Domain,
    },
    /// The brokers' caps leave no room for this shard.
    #[error("the brokers' caps leave no room for a replica of shard {0}")]
    CapsReached(u32),
    /// A limit of the cluster is reached.
    #[error("limit reached: {0}")]
    Limit(String),
    /// Another operator is running on the shard.
    #[error("operator {} is already running on the shard", .0.0)]
    Busy(OperatorId),
    /// The operator or plan has ended.
    #[error("it has ended already")]
    Ended,
    /// The next step is not possible yet.
    #[error("waiting: {0}")]
    Waiting(String),
    /// Another broker of the cluster is under maintenance.
    #[error("broker {0} is under maintenance")]
    MaintenanceTaken(BrokerId),
    /// The broker has replicas or a pending handover.
    #[error("broker {node} has {}: drain it first", counted(replicas, "replica"))]
    NotEmpty {
        node: BrokerId,
        /// The number of replicas on the broker.
        replicas: u32,
    },
    /// Too few in-sync replicas would remain.
    #[error("only {left} in-sync replicas would remain; {needed} are required")]
    TooFewInSync {
        /// In-sync replicas that would remain.
        left: u32,
        /// See [`Policy::min_isr`].
        needed: u32,
    },
    /// No unclean election is needed: the shard has a leader or an eligible replica.
    #[error(
        "no unclean election is needed: the shard has a leader or an eligible replica; if that is not elected, \
         `placement-ctl shard explain` says why"
    )]
    NotLost,
    /// The policy forbids an unclean election, or requires approval.
    #[error("the group's unclean election policy is {}", variant_name(.0))]
    UncleanForbidden(Unclean),
    /// A replica of the last known ISR has not reported its log.
    #[error("broker {0} was last in sync and has not reported its log")]
    ReportMissing(BrokerId),
    /// The cluster's layout has changed since the plan was computed.
    #[error("stale plan: computed at revision {base}, but the cluster is at {layout}")]
    StalePlan {
        /// See [`Plan::base`].
        base: u64,
        /// See [`Cluster::layout`].
        layout: u64,
    },
    /// The group has changed since it was read.
    #[error("the policy of the group has changed since")]
    StalePolicy,
    /// Automatic rebalancing would undo the command.
    #[error("the cluster is rebalanced automatically: set its balance to manual first")]
    Automatic,
    /// The broker is an observer and cannot serve.
    #[error("broker {0} is hidden: it may only read and watch")]
    Hidden(BrokerId),
    /// The broker's data belongs to another cluster or broker.
    #[error(
        "{0}; check the cluster name, the node id and the data directories of broker and center, or adopt the broker \
         on purpose (docs/guides/operations.md, Broker identity)"
    )]
    IdentityMismatch(String),
    /// The cluster is still in use; the text lists its contents.
    #[error("the cluster is not empty: it has {0}")]
    ClusterNotEmpty(String),
}

impl Rejection {
    /// Whether new shards were refused because too few serving brokers can take them.
    pub fn is_lack_of_brokers(&self) -> bool {
        matches!(
            self,
            Rejection::TooFewBrokers { .. } | Rejection::CapsReached(_) | Rejection::Waiting(_)
        )
    }
}

/// Formats a unit variant as the REST API and the CLI spell it.
fn variant_name(variant: &impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

/// What was not found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Missing {
    #[error("cluster {}", .0.0)]
    Cluster(ClusterId),
    #[error("broker {0}")]
    Broker(BrokerId),
    #[error("group {}", .0.0)]
    Group(GroupId),
    #[error("shard {0}")]
    Shard(ShardId),
    #[error("operator {}", .0.0)]
    Operator(OperatorId),
    #[error("plan {}", .0.0)]
    Plan(PlanId),
}

/// A constraint that rules out a broker as a leader, ISR member or replica target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Constraint {
    /// The broker is not registered.
    #[error("unknown")]
    Unknown,
    /// Registered, fenced or removed.
    #[error("is not serving")]
    NotServing,
    /// The given broker epoch is not current.
    #[error("has a stale epoch")]
    StaleEpoch,
    /// About to shut down.
    #[error("is shutting down")]
    Stopping,
    /// Being drained.
    #[error("is being drained")]
    Draining,
    /// Gets no new replicas.
    #[error("is cordoned")]
    Cordoned,
    /// Under maintenance.
    #[error("is under maintenance")]
    Maintenance,
    /// Already has a replica.
    #[error("already has a replica")]
    HasReplica,
    /// Has no replica, or only a learner.
    #[error("has no replica, or only a learner")]
    NoReplica,
    #[error("is not in sync")]
    NotInSync,
    /// Is the leader, and is missing from its own ISR proposal.
    #[error("is the leader and must be in the ISR")]
    Leads,
    /// Is already the leader.
    #[error("is already the leader")]
    LeadsAlready,
    /// Has reached its replica cap.
    #[error("is at its replica cap")]
    ReplicaCap,
    /// Has reached its leader cap.
    #[error("is at its leader cap")]
    LeaderCap,
    /// The broker's rack, zone or host already has its share of the replicas.
    #[error("its rack, zone or host has enough replicas")]
    Domain,
    /// The leader is recovering from an unclean election, and stays the only ISR member until it is done.
    #[error("must wait until the leader has recovered")]
    Recovering,
    /// Registered as an observer.
    #[error("is hidden")]
    Hidden,
    /// The broker lacks a label that the group requires, or has one that the group forbids.
    #[error("has labels that the group's rules do not allow")]
    Labels,
    /// The broker would take the leadership out of the group's preferred zones.
    #[error("is outside the group's preferred zones")]
    LeaderZone,
    /// The broker's disk is above the low watermark, or would be.
    #[error("has no room below the low disk watermark")]
    DiskFull,
    /// The broker is suspect, so it gets only what no other broker can take.
    #[error("is suspect")]
    Suspect,
    /// The broker stores no replicas.
    #[error("is a worker without data")]
    Ephemeral,
    /// The group is elastic, and the broker cannot seal a log.
    #[error(
        "cannot seal shards: elastic groups are for brokers of the library, and not for the agent's programs"
    )]
    CannotSeal,
}
